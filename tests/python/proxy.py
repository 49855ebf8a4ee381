"""A gRPC proxy in front of one test node, which loses, changes or refuses messages on demand."""

import concurrent.futures
import itertools
import threading

import grpc

from flotilla._proto import message_class

OPTIONS = [("grpc.enable_http_proxy", 0)]


def error_status(reason, code, retry, **metadata):
    """Returns the fields of a google.rpc.Status as a node sends it."""
    info = message_class("ErrorInfo", "google.rpc")(
        reason=reason, domain="flotilla", metadata={"retry": retry, **metadata})
    return {"code": code, "message": "injected", "details": [
        {"type_url": "type.googleapis.com/google.rpc.ErrorInfo",
         "value": info.SerializeToString()}]}


class Proxy(grpc.GenericRpcHandler):
    """Faults are keyed by kind of request: "put", "commit", "CreateKeyspace" and so on."""

    def __init__(self, target):
        self.lose = {}  # How many responses to replace with a broken stream.
        self.hold = {}  # How many responses to withhold until the client gives up.
        self.refuse = {}  # Statuses to respond with instead of forwarding. None forwards.
        self.strip_request_ids = False
        self.seen = []  # (kind, request)
        self.holding = threading.Event()
        self._lock = threading.Lock()
        self._channel = grpc.insecure_channel(target, OPTIONS)
        self._server = grpc.server(concurrent.futures.ThreadPoolExecutor(32), handlers=[self])
        self.address = f"127.0.0.1:{self._server.add_insecure_port('127.0.0.1:0')}"
        self._server.start()

    def close(self):
        self._server.stop(None).wait()
        self._channel.close()

    def requests(self, kind):
        return [request for seen, request in self.seen if seen == kind]

    def service(self, details):
        return grpc.stream_stream_rpc_method_handler(
            lambda requests, context: self._relay(details.method, requests, context))

    def _take(self, faults, kind):
        with self._lock:
            left = faults.get(kind, 0)
            faults[kind] = max(left - 1, 0)
            return left > 0

    def _inspect(self, name, payload):
        """Returns the kind of the message's last request, and the message to forward."""
        if name not in ("Pipeline", "Transact") or not payload:
            self.seen.append((name, payload))
            return name, payload
        batch = message_class(f"{name}Request").FromString(payload)
        for request in batch.requests:
            kind = request.WhichOneof("request")
            body = getattr(request, kind)
            if self.strip_request_ids and name == "Pipeline":
                for field in ("client_id", "sequence", "acknowledged_below", "since"):
                    body.header.ClearField(field)
            self.seen.append((kind, body))
        return kind, batch.SerializeToString()

    def _relay(self, method, requests, context):
        name = method.rpartition("/")[2]
        kinds = [name]

        def inspected():
            try:
                for payload in requests:
                    kind, payload = self._inspect(name, payload)
                    kinds.append(kind)
                    yield payload
            except grpc.RpcError:
                return

        forwarded = inspected()
        if name == "Pipeline":
            first = next(forwarded, None)
            if first is None:
                return
            status = self.refuse[kinds[-1]].pop(0) if self.refuse.get(kinds[-1]) else None
            if status:
                response = message_class("PipelineResponse")(responses=[{"error": status}])
                yield response.SerializeToString()
                return
            forwarded = itertools.chain([first], forwarded)
        upstream = self._channel.stream_stream(method)(forwarded)
        ended = threading.Event()
        context.add_callback(lambda: (upstream.cancel(), ended.set()))
        try:
            for response in upstream:
                if self._take(self.hold, kinds[-1]):
                    self.holding.set()
                    ended.wait(60)
                    return
                if self._take(self.lose, kinds[-1]):
                    context.abort(grpc.StatusCode.UNAVAILABLE, "the proxy lost the response")
                yield response
        except grpc.RpcError as error:
            context.set_trailing_metadata(error.trailing_metadata() or ())
            context.abort(error.code(), error.details() or "")
