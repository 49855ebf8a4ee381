"""A client of the etcd API over gRPC and the JSON gateway, built from Debian's .proto files.

Requests and responses are dicts of field names to integers, bytes, lists and dicts. Responses omit
fields that have their default value. A failed call returns a dict with "error" and "code".
"""

import collections
import contextlib
import functools
import http.client
import itertools
import json
import queue
import ssl
import tempfile

import grpc
from google.protobuf import descriptor_pb2, json_format, message_factory

import harness

TIMEOUT_S = 20
STREAM_TIMEOUT_S = 60
GO_SOURCES = "/usr/share/gocode/src"  # golang-etcd-server-dev and its dependencies
INCLUDES = ("go.etcd.io", "github.com/gogo/protobuf",
            "github.com/grpc-ecosystem/grpc-gateway/third_party/googleapis")
PROTOS = ("etcd/etcdserver/api/v3lock/v3lockpb/v3lock.proto",
          "etcd/etcdserver/api/v3election/v3electionpb/v3election.proto")

Method = collections.namedtuple("Method", "grpc_path http_paths request response streams")


@functools.cache
def methods():
    """Returns every Method by name. The gateway's paths come from the files' annotations."""
    with tempfile.NamedTemporaryFile() as output:
        harness.run("protoc", *(f"-I{GO_SOURCES}/{path}" for path in INCLUDES), "--include_imports",
                    f"--descriptor_set_out={output.name}", *PROTOS)
        files = descriptor_pb2.FileDescriptorSet.FromString(output.read()).file
    types = message_factory.GetMessages(files)
    found = {}
    for file in files:
        for service in file.service:
            for method in service.method:
                options = types["google.protobuf.MethodOptions"].FromString(
                    method.options.SerializeToString())
                (_, rule), = options.ListFields()
                found[method.name] = Method(
                    f"/{file.package}.{service.name}/{method.name}",
                    [binding.post for binding in (rule, *rule.additional_bindings)],
                    types[method.input_type[1:]], types[method.output_type[1:]],
                    method.server_streaming)
    return found


def to_dict(message):
    fields = {}
    for field, value in message.ListFields():
        convert = to_dict if field.message_type else lambda scalar: scalar
        repeated = (field.is_repeated if hasattr(field, "is_repeated")  # protobuf 7 has no label.
                    else field.label == field.LABEL_REPEATED)
        fields[field.name] = list(map(convert, value)) if repeated else convert(value)
    return fields


def to_json(message):
    return json_format.MessageToDict(message, preserving_proto_field_name=True)


def from_json(method, body):
    """Accepts only one spelling of a response, so that equal dicts imply equal JSON."""
    if "error" in body:
        return body
    message = json_format.ParseDict(body["result"] if method.streams else body, method.response())
    if body != ({"result": to_json(message)} if method.streams else to_json(message)):
        raise AssertionError(f"the JSON is not in etcd's form: {body}")
    return to_dict(message)


class GrpcCall:
    """A call in flight. On the wire, a unary call is a stream of one message in each direction."""

    def __init__(self, channel, method, timeout_s):
        self.method = method
        self.requests = queue.SimpleQueue()
        self.responses = channel.stream_stream(method.grpc_path)(
            iter(self.requests.get, None), timeout=timeout_s)

    def send(self, request):
        self.requests.put(self.method.request(**request).SerializeToString())

    def finish_sending(self):
        self.requests.put(None)

    def receive(self):
        try:
            # Reading a unary call to its end checks its status.
            data, = itertools.islice(self.responses, 1 if self.method.streams else 2)
            return to_dict(self.method.response.FromString(data))
        except grpc.RpcError as error:
            return {"error": error.details(), "code": error.code().value[0]}

    def close(self):
        self.finish_sending()
        self.responses.cancel()


class HttpCall:
    """A call to the gateway. Its responses also hold the HTTP status and the content type."""

    def __init__(self, endpoint, tls, method, verb, path, body):
        self.method = method
        self.connection = (http.client.HTTPSConnection(endpoint, context=tls, timeout=TIMEOUT_S)
                           if tls else http.client.HTTPConnection(endpoint, timeout=TIMEOUT_S))
        # A server may refuse a large body before it has read all of it.
        with contextlib.suppress(BrokenPipeError, ConnectionResetError):
            self.connection.request(verb, path, body)
        self.response = None

    def receive(self):
        self.response = self.response or self.connection.getresponse()
        head = {"http": self.response.status, "content": self.response.getheader("Content-Type")}
        text = self.response.readline() if self.method.streams else self.response.read()
        if head["content"] != "application/json":
            return {**head, "error": text.decode()}
        return {**head, **from_json(self.method, json.loads(text))}

    def close(self):
        if self.response:
            self.response.close()
        self.connection.close()


class Client:
    """Sends each call to the next endpoint in turn. `files` are the paths of the authority, the key
    and the certificate for TLS. `table` takes the place of methods()."""

    def __init__(self, endpoints, is_etcd, files=None, table=None):
        self.endpoints = endpoints
        self.is_etcd = is_etcd
        self.table = table or methods()
        options = [("grpc.max_receive_message_length", -1), ("grpc.enable_http_proxy", 0)]
        self.tls = files and ssl.create_default_context(cafile=files[0])
        if files:
            self.tls.load_cert_chain(files[2], files[1])
            credentials = grpc.ssl_channel_credentials(*(path.read_bytes() for path in files))
        self.channels = [grpc.secure_channel(endpoint, credentials, options) if files
                         else grpc.insecure_channel(endpoint, options) for endpoint in endpoints]
        self.turns = itertools.cycle(range(len(endpoints)))

    def stream(self, name, timeout_s=STREAM_TIMEOUT_S):
        return GrpcCall(self.channels[next(self.turns)], self.table[name], timeout_s)

    def start(self, name, request, gateway=False, verb="POST", path=None):
        """Starts a call of one request. A string is sent to the gateway as it is."""
        method = self.table[name]
        if not gateway:
            call = self.stream(name, TIMEOUT_S)
            call.send(request)
            call.finish_sending()
            return call
        if not isinstance(request, str):
            request = json.dumps(to_json(method.request(**request)))
        return HttpCall(self.endpoints[next(self.turns)], self.tls, method, verb,
                        path or method.http_paths[0], request)

    def call(self, name, request, **options):
        """Returns the first response. `options` are those of start()."""
        with contextlib.closing(self.start(name, request, **options)) as call:
            return call.receive()

    def require(self, name, request):
        response = self.call(name, request)
        if "error" in response:
            raise AssertionError(f"{name} {request} failed: {response}")
        return response

    def close(self):
        for channel in self.channels:
            channel.close()
