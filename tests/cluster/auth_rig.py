"""A cluster with TLS and users, and gRPC calls to it with no client library in between.

Methods are named like "KV.Get", and messages are given as keyword arguments and dictionaries.
"""

import base64
import http.client
import importlib
import itertools
import json
import os
import pathlib
import queue
import ssl
import subprocess
import tempfile
import threading

import grpc
import grpc_stubs
import harness
from google.protobuf import descriptor_pb2, descriptor_pool, symbol_database
from harness import wait_for

OK, DENIED, UNAUTHENTICATED = "OK", "PERMISSION_DENIED", "UNAUTHENTICATED"
READ, WRITE, ADMIN = "PERMISSION_READ", "PERMISSION_WRITE", "PERMISSION_ADMIN"
TIMEOUT = 20  # seconds

REFLECTION = """
syntax = "proto3";
package grpc.reflection.v1alpha;
message Request { oneof request { string file_containing_symbol = 4; string list_services = 7; } }
message Files { repeated bytes file = 1; }
message Service { string name = 1; }
message Services { repeated Service service = 1; }
message Response { Files files = 4; Services services = 6; }
"""


def _load_messages():
    names = [path.stem for path in (harness.REPOSITORY / "proto/flotilla/v1").glob("*.proto")]
    with tempfile.TemporaryDirectory(prefix="flotilla-stubs-") as directory:
        pathlib.Path(directory, "reflection.proto").write_text(REFLECTION)
        grpc_stubs.generate(directory, "reflection.proto", "google/rpc/error_details.proto",
                            *(f"flotilla/v1/{name}.proto" for name in names))
        for module in ("reflection", "google.rpc.error_details",
                       *(f"flotilla.v1.{name}" for name in names)):
            importlib.import_module(f"{module}_pb2")


_load_messages()
message_class = symbol_database.Default().GetSymbol


class Refusal(Exception):
    """A call, or a request on a stream, has failed. `status` is a google.rpc.Status."""

    def __init__(self, status, code="UNKNOWN"):
        info = message_class("google.rpc.ErrorInfo")()
        for detail in status.details:
            detail.Unpack(info)
        self.reason = info.reason or code
        self.text = f"{self.reason}: {status.message} {dict(info.metadata)}"
        super().__init__(self.text)

    @classmethod
    def of_call(cls, error):
        status = message_class("google.rpc.Status")(message=error.details())
        status.MergeFromString(
            dict(error.trailing_metadata() or ()).get("grpc-status-details-bin", b""))
        return cls(status, error.code().name)


def outcome(function, *arguments, **fields):
    """OK, or the reason of the refusal."""
    try:
        function(*arguments, **fields)
        return OK
    except Refusal as refusal:
        return refusal.reason


class Stream:
    """An open Pipeline or Transact stream."""

    def __init__(self, caller, method):
        self.outgoing = queue.SimpleQueue()
        self.call = caller.start(method, iter(self.outgoing.get, None), timeout=None)
        self.ids = itertools.count(1)
        self.responses = {}
        self.end = None  # a Refusal, once the stream has ended
        self.changed = threading.Condition()
        threading.Thread(target=self.read, daemon=True).start()

    def read(self):
        end = Refusal(message_class("google.rpc.Status")(), "ENDED")
        try:
            for batch in self.call:
                with self.changed:
                    self.responses.update((one.id, one) for one in batch.responses)
                    self.changed.notify_all()
        except grpc.RpcError as error:
            end = Refusal.of_call(error)
        with self.changed:
            self.end = end
            self.changed.notify_all()

    def send(self, *requests):
        """Sends the requests in one message, and returns their ids."""
        numbered = [{"id": next(self.ids), **request} for request in requests]
        self.outgoing.put({"requests": numbered})
        return [request["id"] for request in numbered]

    def receive(self, number):
        with self.changed:
            if not self.changed.wait_for(lambda: number in self.responses or self.end, TIMEOUT):
                raise AssertionError(f"request {number} got no response")
            if number not in self.responses:
                raise self.end
            response = self.responses.pop(number)
        if response.HasField("error"):
            raise Refusal(response.error)
        return getattr(response, response.WhichOneof("response"))

    def request(self, **request):
        return self.receive(*self.send(request))

    def begin(self, **options):
        """Begins a transaction, and returns the function that runs a step of it."""
        number = next(self.ids)
        self.request(transaction=number, begin=options)

        def step(wait=True, **request):
            sent, = self.send({"transaction": number, **request})
            return self.receive(sent) if wait else sent

        return step

    def close(self):
        self.call.cancel()
        self.outgoing.put(None)


class Caller:
    """One connection to one node."""

    def __init__(self, channel, token=None):
        self.channel = channel
        self.metadata = [] if token is None else [("authorization", f"Bearer {token}")]

    def start(self, method, requests, timeout=TIMEOUT):
        """Starts a call of any kind, and returns the iterator of its responses."""
        found = descriptor_pool.Default().FindMethodByName(f"flotilla.v1.{method}")
        request, response = (message_class(one.full_name)
                             for one in (found.input_type, found.output_type))
        return self.channel.stream_stream(
            f"/{found.containing_service.full_name}/{found.name}",
            lambda fields: request(**fields).SerializeToString(), response.FromString,
        )(requests, timeout, self.metadata)

    def responses(self, method, **fields):
        try:
            return list(self.start(method, iter([fields])))
        except grpc.RpcError as error:
            raise Refusal.of_call(error) from None

    def call(self, method, **fields):
        return self.responses(method, **fields)[0]

    def probe(self, path, request=b""):
        """Sends one serialized message to any RPC. Returns the Refusal if that comes first."""
        call = self.channel.stream_stream(path)(iter([request]), TIMEOUT, self.metadata)
        try:
            next(call, None)
            return None
        except grpc.RpcError as error:
            return Refusal.of_call(error)
        finally:
            call.cancel()

    def reflect(self):
        """The paths of all RPCs that the node serves."""
        request, response = (message_class(f"grpc.reflection.v1alpha.{name}")
                             for name in ("Request", "Response"))
        ask = self.channel.stream_stream(
            "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
            request.SerializeToString, response.FromString)
        listed, = ask(iter([request(list_services="")]), TIMEOUT)
        paths = []
        for name in (service.name for service in listed.services.service):
            found, = ask(iter([request(file_containing_symbol=name)]), TIMEOUT)
            methods = [method.name
                       for file in map(descriptor_pb2.FileDescriptorProto.FromString,
                                       found.files.file)
                       for service in file.service if f"{file.package}.{service.name}" == name
                       for method in service.method]
            if not methods:
                raise AssertionError(f"reflection does not describe {name}")
            paths += [f"/{name}/{method}" for method in methods]
        return paths


def basic(user, password):
    return "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()


class SecureCluster(harness.Measurement):
    """Nodes that require TLS and write audit logs. Authentication is off until `enable`."""

    def form_secure(self, count, flags, audit_file):
        self.certs = self.directory / "certs"
        self.cert("--hosts", "127.0.0.1")
        self.FLAGS = ("--tls-dir", self.certs, *harness.TOLERATE_SLOW_DISK, *flags)
        self.form(count, prepare=lambda node: node.flags.extend(
            ("--audit-log", node.directory / "audit.log") if audit_file else ()))
        self.root = self.connect("root")

    def cert(self, *flags):
        harness.run(harness.program("kvctl"), "cert", "create", "--dir", self.certs, *flags)

    def wait_ready(self, nodes=None, seconds=60.0):
        def ready(node):
            self.assertTrue(node.running(), node.log())
            try:
                return self.https("/readyz", node=node)[0] == 200
            except OSError:
                return False

        for node in nodes or self.nodes:
            wait_for(f"node {node.number} to be ready", lambda node=node: ready(node), seconds)

    def kvctl(self, *arguments, check=True, nodes=None, env=None, stdin="", client=None):
        """Runs kvctl without a terminal. `client` replaces the option --tls-dir."""
        inherited = {name: value for name, value in os.environ.items()
                     if not name.startswith("KVCTL_")}
        result = subprocess.run(
            [harness.program("kvctl"), "--endpoints", self.endpoints(nodes),
             *(("--tls-dir", self.certs) if client is None else client), *arguments],
            input=stdin, capture_output=True, text=True, timeout=60, start_new_session=True,
            env={**inherited, **(env or {})})
        if check:
            self.assertEqual(result.returncode, 0, f"{arguments}: {result.stderr}")
        return result

    def enable(self):
        self.change("SetAuthEnabled", enabled=True)

    def change(self, method, **fields):
        """Changes the policy as root. All nodes have the change afterwards."""
        self.assertEqual(list(self.root.call(f"Auth.{method}", **fields).unsettled), [])

    def add_user(self, name, *grants, roles=(), password=""):
        """Adds a user with a certificate or else a password, and a role of the same name for the
        grants, which are (permission, keyspace, prefix)."""
        if grants:
            self.change("CreateRole", name=name)
            self.change("AlterRole", name=name, grant=[grant(*one) for one in grants])
        self.change("CreateUser", name=name, password=password.encode(),
                    roles=[*roles, *([name] if grants else [])])
        if not password:
            self.cert("--user", name)

    def connect(self, user=None, token=None, node=None):
        """A new connection, with the certificate of `user` if one is given."""
        pair = [(self.certs / f"{user}.{kind}").read_bytes() for kind in ("key", "crt") if user]
        channel = grpc.secure_channel(
            (node or self.nodes[0]).address,
            grpc.ssl_channel_credentials((self.certs / "ca.crt").read_bytes(), *pair),
            [("grpc.enable_http_proxy", 0), ("grpc.use_local_subchannel_pool", 1)])
        self.addCleanup(channel.close)
        return Caller(channel, token)

    def connect_plaintext(self, token=None):
        channel = grpc.insecure_channel(self.nodes[0].address, [("grpc.enable_http_proxy", 0)])
        self.addCleanup(channel.close)
        return Caller(channel, token)

    def login(self, user, password):
        return self.connect().call("Auth.Login", user=user, password=password.encode()).token

    def https(self, path, user=None, authorization=None, node=None, certs=None):
        """The status and the body of a page. `certs` is where the certificate of `user` is."""
        context = ssl.create_default_context(cafile=self.certs / "ca.crt")
        if user:
            context.load_cert_chain(*((certs or self.certs) / f"{user}.{kind}"
                                      for kind in ("crt", "key")))
        connection = http.client.HTTPSConnection((node or self.nodes[0]).http, context=context,
                                                 timeout=TIMEOUT)
        try:
            connection.request("GET", path,
                               headers={"Authorization": authorization} if authorization else {})
            page = connection.getresponse()
            return page.status, page.read().decode()
        finally:
            connection.close()

    def audit_text(self):
        return (self.nodes[0].directory / "audit.log").read_bytes()

    def wait_for_audit(self, **fields):
        """The first line of the first node's audit log that has these fields."""
        def find():
            lines = map(json.loads, self.audit_text().split(b"\n")[:-1])
            return next((line for line in lines if fields.items() <= line.items()), None)

        return wait_for(f"an audit line with {fields}", find, 10)


def start_cluster(add_cleanup, count, *flags, audit_file=True):
    """Forms a SecureCluster. `add_cleanup` registers its removal."""
    cluster = SecureCluster()
    cluster.setUp()
    add_cleanup(cluster.doCleanups)
    cluster.form_secure(count, flags, audit_file)
    return cluster


def grant(permission, keyspace, prefix=b""):
    return {"permission": permission, "keyspace": keyspace, "prefix": prefix}


def open_stream(test, caller, method):
    """A stream that is closed at the end of the test."""
    stream = Stream(caller, method)
    test.addCleanup(stream.close)
    return stream
