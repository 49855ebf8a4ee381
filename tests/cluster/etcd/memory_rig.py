"""Nodes with a small --memory, whose peak is checked after each test."""

import concurrent.futures
import importlib
import os
import queue
import struct
import tempfile
import unittest

import grpc
from etcd3 import etcdrpc as pb

import etcd_rig
import grpc_stubs

MEMORY_MIB = 512
LARGE = 6 << 20
ALL = {"key": b"k", "range_end": b"l"}
TOO_MANY = "etcdserver: too many requests"
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"


def frame(kind, flags, stream, body):
    return struct.pack(">IBI", len(body) << 8 | kind, flags, stream) + body


def request_headers(stream, method):
    headers = {":method": "POST", ":scheme": "http", ":path": f"/{method}",
               ":authority": "node", "content-type": "application/grpc", "te": "trailers"}
    block = "".join(f"\0{len(k):c}{k}{len(v):c}{v}" for k, v in headers.items())
    return frame(1, 4, stream, block.encode())


class Memory(unittest.TestCase):
    NODES = 1

    @classmethod
    def setUpClass(cls):
        grpc_stubs.generate(cls.enterClassContext(tempfile.TemporaryDirectory()),
                            "flotilla/v1/kv.proto", "flotilla/v1/transactions.proto",
                            "flotilla/v1/watch.proto")

    def setUp(self):
        self.cluster = etcd_rig.start_flotilla(self.addCleanup, self.NODES,
                                               flags=[f"--memory={MEMORY_MIB}MiB"])
        self.node = self.cluster.nodes[0]
        self.kv = pb.KVStub(self.channel())

    def is_sanitized(self):
        with open(f"/proc/{self.node.process.pid}/smaps") as maps:
            # A sanitizer maps terabytes, and multiplies the memory in use.
            return any(int(x.split()[1]) > 1 << 30 for x in maps if x.startswith("Size:"))

    def require_memory_monitor(self):
        if self.is_sanitized():
            self.skipTest("without jemalloc, a node does not notice that its memory is short")

    def tearDown(self):
        for node in () if self.is_sanitized() else self.cluster.nodes:
            self.assertLess(node.process_status("VmHWM") >> 10, MEMORY_MIB)

    def channel(self, address=None):
        return self.enterContext(grpc.insecure_channel(address or self.node.etcd, [
            ("grpc.max_receive_message_length", -1), ("grpc.enable_http_proxy", 0),
            ("grpc.use_local_subchannel_pool", 1), ("grpc.http2.bdp_probe", 0)]))

    def fill(self, keys):
        """Returns the first revision."""
        return [self.kv.Txn(pb.TxnRequest(success=[
            {"request_put": {"key": b"k%d" % n, "value": os.urandom(16_000)}}
            for n in range(first, first + 10)]), timeout=30).header.revision
            for first in range(0, keys, 10)][0]

    def watch(self, revision, **more):
        requests = queue.Queue()
        requests.put(pb.WatchRequest(create_request={**ALL, "start_revision": revision, **more}))
        self.addCleanup(requests.put, None)
        stream = pb.WatchStub(self.channel()).Watch(iter(requests.get, None), timeout=120)
        next(stream)
        return stream

    def native(self, method, request):
        """Starts a call on a connection of its own. Its responses are their sizes."""
        service, name = method.split("/")
        module = importlib.import_module(f"flotilla.v1.{service.lower().removesuffix('es')}_pb2")
        message = getattr(module, f"{name}Request")(**request).SerializeToString()
        return self.channel(self.node.address).stream_stream(
            f"/flotilla.v1.{method}", None, len)(iter([message]), timeout=120)

    def start_native_reads(self, rounds):
        """Each call returns one value."""
        get, slow = {"key": b"large"}, {"timeout_ms": 120_000}
        list(self.native("KV/Put", {**get, "value": os.urandom(LARGE)}))
        return [self.native(*call) for call in rounds * [
            ("KV/Get", get), ("KV/Scan", {}), ("KV/Pipeline", {"requests": [{"get": get, **slow}]}),
            ("Transactions/Transact", {"requests": [{"transaction": 1, "begin": {}},
                                                    {"transaction": 1, "get": get, **slow}]}),
            ("Transactions/Execute", {"success": [{"get": get}]}),
            ("Transactions/Transact",
             {"requests": [{"execute": {"success": [{"get": get}]}, **slow}]})]]

    def finish_native_reads(self, calls):
        with concurrent.futures.ThreadPoolExecutor(len(calls)) as pool:
            self.assertGreater(min(pool.map(sum, calls)), LARGE)
