#!/usr/bin/python3
"""A node stays within --memory, and slow clients stop no others."""

import os
import queue
import socket
import struct
import unittest

import grpc
from etcd3 import etcdrpc as pb

import etcd_rig
import harness

MEMORY_MIB = 512
ALL = {"key": b"k", "range_end": b"l"}


def frame(kind, flags, stream, body):
    return struct.pack(">IBI", len(body) << 8 | kind, flags, stream) + body


class Memory(unittest.TestCase):
    def setUp(self):
        self.cluster = etcd_rig.start_flotilla(self.addCleanup, 1,
                                               flags=[f"--memory={MEMORY_MIB}MiB"])
        [self.node] = self.cluster.nodes
        self.kv = pb.KVStub(self.channel())

    def tearDown(self):
        with open(f"/proc/{self.node.process.pid}/smaps") as maps:
            # A sanitizer maps terabytes, and multiplies the memory in use.
            sanitized = any(int(x.split()[1]) > 1 << 30 for x in maps if x.startswith("Size:"))
        if not sanitized:
            self.assertLess(self.node.process_status("VmHWM") >> 10, MEMORY_MIB)

    def channel(self):
        return self.enterContext(grpc.insecure_channel(self.node.etcd, [
            ("grpc.max_receive_message_length", -1), ("grpc.enable_http_proxy", 0),
            ("grpc.use_local_subchannel_pool", 1), ("grpc.http2.bdp_probe", 0)]))

    def fill(self, keys):
        """Returns the first revision."""
        return [self.kv.Txn(pb.TxnRequest(success=[
            {"request_put": {"key": b"k%d" % n, "value": os.urandom(16_000)}}
            for n in range(first, first + 10)]), timeout=30).header.revision
            for first in range(0, keys, 10)][0]

    def watch(self, revision):
        requests = queue.Queue()
        requests.put(pb.WatchRequest(create_request={**ALL, "start_revision": revision}))
        self.addCleanup(requests.put, None)
        stream = pb.WatchStub(self.channel()).Watch(iter(requests.get, None), timeout=120)
        next(stream)
        return stream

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
        headers = {":method": "POST", ":scheme": "http", ":path": "/etcdserverpb.KV/Range",
                   ":authority": "node", "content-type": "application/grpc", "te": "trailers"}
        block = "".join(f"\0{len(k):c}{k}{len(v):c}{v}" for k, v in headers.items()).encode()
        request = pb.RangeRequest(**ALL).SerializeToString()
        # With such windows, it is the socket that blocks.
        window = struct.pack(">I", 1 << 30)
        self.check_that_a_stalled_response_gives_way(
            4500, b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(4, 0, 0, b"\0\4" + window)
            + frame(8, 0, 0, window) + frame(1, 4, 1, block)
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
        puts = [stub.Put.future(request, timeout=120) for stub in stubs * 40]
        self.kv.Put(pb.PutRequest(key=b"small"), timeout=30)
        self.assertEqual({put.code() for put in puts} - {grpc.StatusCode.RESOURCE_EXHAUSTED},
                         {grpc.StatusCode.OK})


if __name__ == "__main__":
    harness.start()
    unittest.main(verbosity=2)
