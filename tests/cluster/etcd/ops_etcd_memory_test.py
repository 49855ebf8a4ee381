#!/usr/bin/python3
"""A node stays within --memory, and slow clients stop no others."""

import collections
import concurrent.futures
import importlib
import itertools
import os
import queue
import socket
import struct
import tempfile
import time
import unittest

import grpc
from etcd3 import etcdrpc as pb

import etcd_rig
import grpc_stubs
import harness

MEMORY_MIB = 512
LARGE = 6 << 20
ALL = {"key": b"k", "range_end": b"l"}
TOO_MANY = "etcdserver: too many requests"
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"


def frame(kind, flags, stream, body):
    return struct.pack(">IBI", len(body) << 8 | kind, flags, stream) + body


def request_headers(stream, method):
    headers = {":method": "POST", ":scheme": "http", ":path": f"/etcdserverpb.KV/{method}",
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


class OneNode(Memory):
    def test_large_lists_wait_for_each_other_and_small_requests_pass_them(self):
        self.fill(3000)
        lists = [self.channel().unary_unary("/etcdserverpb.KV/Range", None, len).future(
            pb.RangeRequest(**ALL).SerializeToString(), timeout=120) for _ in range(20)]
        lists[0].result()
        self.assertEqual(len(self.kv.Range(pb.RangeRequest(**ALL, limit=3), timeout=30).kvs), 3)
        self.assertFalse(all(one.done() for one in lists))
        self.assertGreater(min(one.result() for one in lists), 3000 * 16_000)

    def check_that_a_stalled_response_gives_way(self, keys, request):
        self.fill(keys)
        stalled = self.enterContext(socket.create_connection(self.node.etcd.split(":"), 60))
        stalled.sendall(request)
        with stalled.makefile("rb") as response:
            self.assertEqual(len(response.read(30_000)), 30_000)
        whole = self.kv.Range.future(pb.RangeRequest(**ALL), timeout=60)
        self.assertEqual(len(self.kv.Range(pb.RangeRequest(**ALL, limit=50), timeout=30).kvs), 50)
        self.assertRaises(grpc.FutureTimeoutError, whole.result, 1)
        self.assertEqual(len(whole.result().kvs), keys)

    def test_a_grpc_response_that_is_not_read_gives_way(self):
        request = pb.RangeRequest(**ALL).SerializeToString()
        # With such windows, it is the socket that blocks.
        window = struct.pack(">I", 1 << 30)
        self.check_that_a_stalled_response_gives_way(
            4500, PREFACE + frame(4, 0, 0, b"\0\4" + window)
            + frame(8, 0, 0, window) + request_headers(1, "Range")
            + frame(0, 1, 1, struct.pack(">BI", 0, len(request)) + request))

    def test_a_json_response_that_is_not_read_gives_way(self):
        body = b'{"key": "aw==", "range_end": "bA=="}'
        self.check_that_a_stalled_response_gives_way(
            750, b"POST /v3/kv/range HTTP/1.1\r\nHost: node\r\nContent-Length: %d\r\n\r\n%s"
            % (len(body), body))

    def test_a_watch_catches_up_beside_stalled_ones(self):
        first = self.fill(1000)
        stalled = [self.watch(first) for _ in range(100)]
        self.fill(1000)
        for stream in self.watch(first), stalled[0]:
            keys = []
            while len(keys) < 2000:
                keys += [event.kv.key for event in next(stream).events]
            self.assertEqual(keys, 2 * [b"k%d" % n for n in range(1000)])

    def test_a_flood_of_large_requests_waits_up_to_a_bound(self):
        request = pb.PutRequest(key=b"k", value=os.urandom(1 << 20))
        stubs = [pb.KVStub(self.channel()) for _ in range(20)]
        puts = [stub.Put.future(request, timeout=120) for stub in stubs * 4]
        self.assertEqual({put.code() for put in puts}, {grpc.StatusCode.OK})
        self.require_memory_monitor()
        watches = [self.watch(0, key=b"small", range_end=b"") for _ in range(5)]
        puts = [stub.Put.future(request, timeout=120) for stub in stubs * 40]
        self.kv.Put(pb.PutRequest(key=b"small"), timeout=30)
        outcomes = [put.details() or "ok" for put in puts]
        self.assertEqual(set(outcomes) - {TOO_MANY}, {"ok"})
        stored = self.kv.Range(pb.RangeRequest(key=b"k"), timeout=30).kvs[0]
        self.assertEqual(stored.version, 80 + outcomes.count("ok"))
        self.kv.Put(pb.PutRequest(key=b"small"), timeout=30)
        for watch in watches:
            self.assertTrue(any(one.events[-1].kv.version == 2 for one in watch))

    def test_requests_that_never_arrive_whole_end_no_other_call(self):
        self.require_memory_monitor()
        watch = self.watch(0)
        flood = self.enterContext(socket.create_connection(self.node.etcd.split(":"), 60))
        flood.sendall(PREFACE + frame(4, 0, 0, b""))
        received = self.enterContext(flood.makefile("rb"))
        # Stream 0 stands for the connection. The settings, never acknowledged, do not apply.
        windows = collections.defaultdict(lambda: 65_535)
        refusals = 0
        for stream in range(1, 1400, 2):
            flood.sendall(request_headers(stream, "Put"))
            chunk = struct.pack(">BI", 0, 1_500_000).ljust(16_384)
            for _ in range(60):
                while min(windows[0], windows[stream]) < len(chunk):
                    head, _, number = struct.unpack(">IBI", received.read(9))
                    body = received.read(head >> 8)
                    refusals += b"too many requests" in body
                    if head & 255 == 8:
                        windows[number] += int.from_bytes(body)
                    elif head & 255 == 3:
                        windows[number] = 1 << 30
                flood.sendall(frame(0, 0, stream, chunk))
                windows[0] -= len(chunk)
                windows[stream] -= len(chunk)
        self.kv.Put(pb.PutRequest(key=b"k", value=bytes(1 << 20)), timeout=30)
        self.assertTrue(next(watch).events)
        self.assertGreater(refusals, 0)

    def test_a_request_that_is_far_too_large_ends_no_other_call(self):
        self.require_memory_monitor()
        watch = self.watch(0)
        put = self.channel().unary_unary("/etcdserverpb.KV/Put").future(bytes(600 << 20), 60)
        self.assertEqual(put.code(), grpc.StatusCode.RESOURCE_EXHAUSTED)
        self.kv.Put(pb.PutRequest(key=b"k"), timeout=30)
        self.assertTrue(next(watch).events)

    def test_compressed_requests_expand_within_a_bound(self):
        for compression in grpc.Compression.Gzip, grpc.Compression.Deflate:
            for value in bytes(1000), bytes(1 << 20):
                self.kv.Put(pb.PutRequest(key=b"k", value=value), 30, compression=compression)
                self.assertEqual(self.kv.Range(pb.RangeRequest(key=b"k"), 30).kvs[0].value, value)
        channel = self.channel()

        def call(method, *requests):
            return channel.stream_stream(method)(iter(requests), 60, compression=compression)

        for method, mib in ("KV/Put", 600), ("Watch/Watch", 3):
            self.assertEqual(call(f"/etcdserverpb.{method}", bytes(mib << 20)).code(),
                             grpc.StatusCode.RESOURCE_EXHAUSTED)
        # gRPC compresses only what gets smaller, as this unknown field does.
        padding = b"\x7a\x64" + bytes(100)
        health = "/grpc.health.v1.Health/"
        self.assertEqual(list(call(health + "Check", padding)), [b"\x08\x01"])
        self.assertEqual(next(call(health + "Watch", padding)), b"\x08\x01")
        self.assertEqual(next(call(health + "Watch", b"\x0a\x01x")), b"\x08\x03")
        lists = call("/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
                     *(2 * [b"\x3a\0" + padding]))
        self.assertEqual([b"etcdserverpb." in one for one in lists], [True, True])

    def test_native_reads_wait_for_memory(self):
        calls = self.start_native_reads(30)
        self.assertLess(sum(self.native("KV/Get", {"key": b"small"})), 100)
        time.sleep(1)
        self.finish_native_reads(calls)

    def test_contended_transactions_wait_for_room_and_take_effect_once(self):
        self.fill(400)
        hot = {"key": b"hot"}
        request = {"keyspace": "etcd", "success": [
            {"get": hot}, {"put": hot}, *({"get": {"key": b"k%d" % n}} for n in range(400))]}
        self.finish_native_reads([self.native("Transactions/Execute", request) for _ in range(120)])
        self.assertEqual(self.kv.Range(pb.RangeRequest(**hot), timeout=30).kvs[0].version, 120)

    def open_transactions(self):
        """Returns a function that takes one step of a transaction, and returns its error."""
        api = importlib.import_module("flotilla.v1.transactions_pb2")
        requests = queue.Queue()
        self.addCleanup(requests.put, None)
        stream = self.channel(self.node.address).stream_stream(
            "/flotilla.v1.Transactions/Transact", api.TransactRequest.SerializeToString,
            api.TransactResponse.FromString)(iter(requests.get, None), timeout=120)

        def error_of(number, **step):
            requests.put(api.TransactRequest(requests=[{"transaction": number, **step}]))
            return next(stream).responses[0].error.message

        return error_of

    def test_a_lock_holder_reads_before_the_transactions_that_wait_for_it(self):
        large, hot = {"key": b"large"}, {"key": b"hot"}
        list(self.native("KV/Put", {**large, "value": os.urandom(LARGE)}))
        error_of = self.open_transactions()
        self.assertEqual(error_of(1, begin={}), "")
        self.assertEqual(error_of(1, get={**hot, "lock": {"strength": "LOCK_STRENGTH_UPDATE"}}), "")
        request = {"success": [{"put": {**hot, "value": bytes(160_000)}}, *(40 * [{"get": hot}])]}
        waiters = [self.native("Transactions/Execute", request) for _ in range(60)]
        time.sleep(1)
        self.assertEqual(error_of(1, get=large, timeout_ms=12_000), "")
        self.assertEqual(error_of(1, commit={}), "")
        self.finish_native_reads(waiters)

    def test_uncommitted_writes_have_a_bound(self):
        error_of = self.open_transactions()

        def write(number, size, count):
            self.assertEqual(error_of(number, begin={}), "")
            return max(error_of(number, put={"key": b"%d" % n, "value": bytes(size)})
                       for n in range(count))

        self.assertEqual(write(1, LARGE, 6), "")
        self.assertIn("retry the transaction", write(2, LARGE, 1))
        self.assertNotEqual(error_of(2, commit={}), "")
        self.assertEqual(write(3, 1000, 1), "")
        self.assertEqual(error_of(1, commit={}), "")
        self.assertEqual(write(2, LARGE, 6), "")

    def test_native_responses_that_are_not_read_give_way(self):
        stalled = self.start_native_reads(1)
        time.sleep(1)
        self.assertGreater(sum(self.native("KV/Get", {"key": b"large"})), LARGE)
        self.assertRaises(grpc.RpcError, lambda: [sum(call) for call in stalled])

    def test_watchers_of_one_large_revision_take_turns(self):
        self.fill(1000)
        streams = [self.watch(0, prev_kv=True) for _ in range(50)]
        self.kv.DeleteRange(pb.DeleteRangeRequest(**ALL), timeout=30)
        self.read_large_revision(streams)

    def read_large_revision(self, streams):
        time.sleep(2)
        with concurrent.futures.ThreadPoolExecutor(len(streams)) as pool:
            self.assertEqual(set(pool.map(lambda one: len(next(one).events), streams)), {1000})

    def test_stalled_watchers_that_catch_up_share_one_large_revision(self):
        self.fill(1000)
        deleted = self.kv.DeleteRange(pb.DeleteRangeRequest(**ALL), timeout=30).header.revision
        self.read_large_revision([self.watch(deleted, prev_kv=True) for _ in range(50)])

    def test_stalled_native_watchers_share_one_large_timestamp(self):
        self.fill(1000)
        create = {"keyspace": "etcd", "prefix": b"k", "previous_values": True}
        streams = [self.native("Watches/Watch", {"create": [create]}) for _ in range(50)]
        self.assertTrue(all(map(next, streams)))
        self.kv.DeleteRange(pb.DeleteRangeRequest(**ALL), timeout=30)
        time.sleep(3)
        for stream in streams:
            self.assertTrue(any(size > 1000 * 16_000 for size in itertools.accumulate(stream)))

    def test_floods_of_all_kinds_at_once(self):
        first = self.fill(6000)
        stalled = [self.watch(first) for _ in range(50)]
        lists = [self.channel().unary_unary("/etcdserverpb.KV/Range", None, len).future(
            pb.RangeRequest(**ALL).SerializeToString(), timeout=120) for _ in range(6)]
        request = pb.PutRequest(key=b"p", value=os.urandom(1 << 20))
        puts = [self.kv.Put.future(request, timeout=120) for _ in range(300)]
        self.finish_native_reads(self.start_native_reads(10))
        self.assertGreater(min(one.result() for one in lists), 6000 * 16_000)
        self.assertEqual({put.details() or "ok" for put in puts} - {TOO_MANY}, {"ok"})
        self.assertTrue(next(stalled[0]).events)


class ThreeNodes(Memory):
    NODES = 3

    def test_forwarded_reads_wait_before_the_leader_reads_them(self):
        list(self.native("KV/Put", {"key": b"large", "value": os.urandom(LARGE // 2)}))
        calls = []
        for self.node in 25 * self.cluster.nodes:
            calls.append(self.native("KV/BatchGet", {"keys": 6 * [b"large"]}))
        self.finish_native_reads(calls)

    def test_reads_of_transactions_wait_before_the_leader_reads_them(self):
        list(self.native("KV/Put", {"key": b"large", "value": os.urandom(LARGE // 2)}))
        calls = []
        for self.node in 8 * self.cluster.nodes:
            calls.append(self.native("Transactions/Execute",
                                     {"success": 6 * [{"get": {"key": b"large"}}]}))
            for lock in None, {"strength": "LOCK_STRENGTH_SHARE"}:
                calls.append(self.native("Transactions/Transact", {"requests": [
                    {"transaction": 1, "begin": {}},
                    {"transaction": 1, "batch_get": {"keys": 6 * [b"large"], "lock": lock},
                     "timeout_ms": 120_000}]}))
        self.finish_native_reads(calls)


if __name__ == "__main__":
    harness.start()
    unittest.main(verbosity=2)
