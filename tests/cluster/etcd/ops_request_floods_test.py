#!/usr/bin/python3
"""Large and compressed requests stay within --memory, and end no calls of other clients."""

import collections
import importlib
import os
import queue
import socket
import struct
import unittest

import grpc
import hpack
from etcd3 import etcdrpc as pb

import harness
from memory_rig import LARGE, PREFACE, TOO_MANY, Memory, frame, request_headers


class Etcd(Memory):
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
        refusals, decoder = 0, hpack.Decoder()
        for stream in range(1, 1400, 2):
            flood.sendall(request_headers(stream, "etcdserverpb.KV/Put"))
            chunk = struct.pack(">BI", 0, 1_500_000).ljust(16_384)
            for _ in range(60):
                while min(windows[0], windows[stream]) < len(chunk):
                    head, _, number = struct.unpack(">IBI", received.read(9))
                    body = received.read(head >> 8)
                    if head & 255 == 1:
                        refusals += dict(decoder.decode(body)).get("grpc-message") == TOO_MANY
                    elif head & 255 == 8:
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
        for method in "KV/Put", "KV/Range", "Watch/Watch":
            call = self.channel().unary_unary(f"/etcdserverpb.{method}")
            self.assertEqual(call.future(bytes(600 << 20), 60).code(),
                             grpc.StatusCode.RESOURCE_EXHAUSTED)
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


class Native(Memory):
    def setUp(self):
        super().setUp()
        self.api = importlib.import_module("flotilla.v1.kv_pb2")
        self.bystanders = [self.open_pipeline() for _ in range(5)]
        self.check_bystanders()

    def tearDown(self):
        self.check_bystanders()
        super().tearDown()

    def call(self, method, requests, **options):
        channel = self.channel(self.node.address)
        return channel.stream_stream(f"/flotilla.v1.{method}")(iter(requests), 120, **options)

    def pipelined(self, **request):
        return self.api.PipelineRequest(requests=[request]).SerializeToString()

    def open_pipeline(self):
        requests = queue.Queue()
        self.addCleanup(requests.put, None)
        return requests, self.call("KV/Pipeline", iter(requests.get, None))

    def check_bystanders(self):
        for requests, responses in self.bystanders:
            requests.put(self.pipelined(get={"key": b"small"}))
            response = self.api.PipelineResponse.FromString(next(responses))
            self.assertEqual(len(response.responses), 1)

    def flood(self, method, request, count):
        """Returns the status codes."""
        self.require_memory_monitor()
        channels = [self.channel(self.node.address) for _ in range(4)]
        calls = [channels[n % 4].unary_unary(f"/flotilla.v1.{method}").future(request, 120)
                 for n in range(count)]
        self.check_bystanders()
        return [call.code() for call in calls]

    def test_the_puts_that_a_flood_loses_have_no_effect(self):
        put = self.api.PutRequest(header={"keyspace": "etcd"}, key=b"k", value=os.urandom(LARGE))
        self.kv.Put(pb.PutRequest(key=b"k"), timeout=30)
        codes = self.flood("KV/Put", put.SerializeToString(), 120)
        self.assertEqual(set(codes) - {grpc.StatusCode.RESOURCE_EXHAUSTED}, {grpc.StatusCode.OK})
        stored = self.kv.Range(pb.RangeRequest(key=b"k"), timeout=30).kvs[0]
        self.assertEqual(stored.version, 1 + codes.count(grpc.StatusCode.OK))

    def test_a_sequential_writer_passes_a_lasting_flood(self):
        self.require_memory_monitor()
        put = {"key": b"k", "value": os.urandom(1 << 20)}
        request = self.pipelined(put=put)
        floods = [self.call("KV/Pipeline", 10_000 * [request]) for _ in range(2)]
        self.assertTrue(any(b"too many large writes" in one for one in floods[0]))
        requests, responses = self.open_pipeline()
        refusals = 0
        for _ in range(20):
            requests.put(request)
            refusals += b"too many large writes" in next(responses)
        for flood in floods:
            flood.cancel()
        self.assertLessEqual(refusals, 2)

    def test_a_flood_on_streams(self):
        put = {"key": b"k", "value": os.urandom(LARGE)}
        transaction = importlib.import_module("flotilla.v1.transactions_pb2").TransactRequest(
            requests=[{"execute": {"success": [{"put": put}]}}])
        for method, request in (("KV/Pipeline", self.pipelined(put=put)),
                                ("Transactions/Transact", transaction.SerializeToString())):
            codes = self.flood(method, request, 120)
            self.assertEqual(set(codes) - {grpc.StatusCode.UNAVAILABLE}, {grpc.StatusCode.OK})

    def test_messages_that_are_far_too_large(self):
        request = bytes(600 << 20)
        self.assertEqual(self.flood("KV/Scan", request, 1), [grpc.StatusCode.RESOURCE_EXHAUSTED])
        self.assertEqual(self.flood("Watches/Watch", request, 1), [grpc.StatusCode.UNAVAILABLE])

    def test_compressed_requests_expand_within_a_bound(self):
        gzip = {"compression": grpc.Compression.Gzip}
        for size in 1000, LARGE:
            value = os.urandom(size // 10) + bytes(size)
            put = self.api.PutRequest(key=b"unary", value=value)
            list(self.call("KV/Put", [put.SerializeToString()], **gzip))
            puts = [self.pipelined(put={"key": key, "value": value}) for key in (b"a", b"b")]
            list(self.call("KV/Pipeline", puts, **gzip))
            for key in b"unary", b"a", b"b":
                get = self.api.GetRequest(key=key).SerializeToString()
                self.assertTrue(value in next(self.call("KV/Get", [get])))
        for method, mib in ("KV/Put", 600), ("Transactions/Transact", 100):
            self.assertEqual(self.call(method, [bytes(mib << 20)], **gzip).code(),
                             grpc.StatusCode.RESOURCE_EXHAUSTED)

    def test_many_tiny_elements_are_refused_before_they_are_parsed(self):
        key = self.api.BatchGetRequest(keys=[b"k"]).SerializeToString()
        nested = self.pipelined(batch_get={"keys": 1000 * [b"k"]})
        for method, request in (("BatchGet", key * 20_000_000), ("Get", b"\x7a\0" * 3_000_000),
                                ("Pipeline", self.pipelined() * 3_000_000),
                                ("Pipeline", nested * 300)):
            call = self.call(f"KV/{method}", [request])
            self.assertRaisesRegex(grpc.RpcError, "more than 300000 keys", list, call)
        largest = self.api.BatchGetRequest(keys=100_000 * [b"long enough"]).SerializeToString()
        self.assertTrue(next(self.call("KV/BatchGet", [largest])))

    def test_streams_may_end_while_their_requests_expand(self):
        request = self.pipelined(get={"key": bytes(1 << 20)})
        for _ in range(20):
            stream = self.call("KV/Pipeline", 50 * [request], compression=grpc.Compression.Gzip)
            self.assertTrue(next(stream))
            stream.cancel()


if __name__ == "__main__":
    harness.start()
    unittest.main(verbosity=2)
