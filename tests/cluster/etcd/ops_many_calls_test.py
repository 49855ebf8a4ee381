#!/usr/bin/python3
"""Thousands of calls, each with a moderate response, stay within --memory."""

import importlib
import os
import signal
import socket
import struct
import time
import unittest

from etcd3 import etcdrpc as pb

import harness
from memory_rig import ALL, PREFACE, Memory, frame, request_headers


class ManyCalls(Memory):
    def check_thousands_of_stalled_streams(self, address, method, request, event_bytes=100_000):
        for _ in range(10 if self.is_sanitized() else 60):
            stalled = self.enterContext(socket.create_connection(address.split(":"), 60))
            stalled.sendall(PREFACE + frame(4, 0, 0, b"") + b"".join(
                request_headers(stream, method)
                + frame(0, 0, stream, struct.pack(">BI", 0, len(request)) + request)
                for stream in range(1, 200, 2)))
        healthy = self.watch(0)
        for n in range(40):
            self.kv.Put(pb.PutRequest(key=b"k%d" % n, value=os.urandom(event_bytes)), timeout=30)
            self.assertEqual([event.kv.key for event in next(healthy).events], [b"k%d" % n])
            time.sleep(0.1)

    def test_thousands_of_stalled_live_watches(self):
        self.fill(10)
        self.check_thousands_of_stalled_streams(
            self.node.etcd, "etcdserverpb.Watch/Watch",
            pb.WatchRequest(create_request=ALL).SerializeToString())

    def test_thousands_of_stalled_watches_that_catch_up(self):
        request = pb.WatchRequest(create_request={**ALL, "start_revision": self.fill(100)})
        self.check_thousands_of_stalled_streams(self.node.etcd, "etcdserverpb.Watch/Watch",
                                                request.SerializeToString())

    def test_thousands_of_stalled_native_watches(self):
        self.fill(10)
        request = importlib.import_module("flotilla.v1.watch_pb2").WatchRequest(
            create=[{"keyspace": "etcd", "prefix": b"k"}])
        self.check_thousands_of_stalled_streams(self.node.address, "flotilla.v1.Watches/Watch",
                                                request.SerializeToString())

    def test_thousands_of_unread_responses(self):
        self.kv.Put(pb.PutRequest(key=b"a", value=os.urandom(120_000)), timeout=30)
        request = pb.RangeRequest(key=b"a")
        self.check_thousands_of_stalled_streams(self.node.etcd, "etcdserverpb.KV/Range",
                                                request.SerializeToString(), 100)

    def test_thousands_of_unread_native_responses(self):
        list(self.native("KV/Put", {"key": b"a", "value": os.urandom(120_000)}))
        request = importlib.import_module("flotilla.v1.kv_pb2").GetRequest(key=b"a")
        self.check_thousands_of_stalled_streams(self.node.address, "flotilla.v1.KV/Get",
                                                request.SerializeToString(), 100)

    def test_a_burst_of_small_requests_that_read_much(self):
        self.require_memory_monitor()
        self.fill(150)
        self.kv.Put(pb.PutRequest(key=b"a", value=os.urandom(1 << 20)), timeout=30)
        channel = self.channel()
        for count, method, request in (
                (1500, "Range", pb.RangeRequest(key=b"a")), (500, "Range", pb.RangeRequest(**ALL)),
                (1500, "Range", pb.RangeRequest(key=b"a", count_only=True)),
                (1500, "Txn", pb.TxnRequest(compare=[{"key": b"a", "version": 1}]))):
            read = channel.unary_unary(f"/etcdserverpb.KV/{method}", None, len)
            expected = read(request.SerializeToString(), 30)
            self.node.process.send_signal(signal.SIGSTOP)
            calls = [read.future(request.SerializeToString(), 120) for _ in range(count)]
            time.sleep(0.2)
            self.node.process.send_signal(signal.SIGCONT)
            self.assertEqual({call.result() for call in calls}, {expected})


if __name__ == "__main__":
    harness.start()
    unittest.main(verbosity=2)
