#!/usr/bin/python3
"""A node stays within --memory, and slow clients stop no others."""

import concurrent.futures
import importlib
import itertools
import os
import queue
import socket
import struct
import time
import unittest

import grpc
from etcd3 import etcdrpc as pb

import harness
from memory_rig import ALL, LARGE, PREFACE, TOO_MANY, Memory, frame, request_headers


class OneNode(Memory):
    def lists_answered_before_a_small_request(self):
        lists = [self.channel().unary_unary("/etcdserverpb.KV/Range", None, len).future(
            pb.RangeRequest(**ALL).SerializeToString(), timeout=120) for _ in range(20)]
        answered = queue.SimpleQueue()
        for one in lists:
            one.add_done_callback(answered.put)
        answered.get(timeout=120)
        self.assertEqual(len(self.kv.Range(pb.RangeRequest(**ALL, limit=3), timeout=30).kvs), 3)
        count = sum(one.done() for one in lists)
        self.assertGreater(min(one.result() for one in lists), 3000 * 16_000)
        return count

    def test_large_lists_wait_for_each_other_and_small_requests_pass_them(self):
        self.fill(3000)
        # In one queue with the lists it would follow most of them in every round. One round is not
        # enough, because the threads that copy the lists can delay this one by seconds.
        self.assertTrue(any(self.lists_answered_before_a_small_request() <= 10 for _ in range(5)))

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
            + frame(8, 0, 0, window) + request_headers(1, "etcdserverpb.KV/Range")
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

    def test_a_watched_deletion_of_a_quarter_of_the_memory(self):
        self.fill(9400)
        streams = [self.watch(0, prev_kv=True) for _ in range(3)]
        deletion = self.kv.DeleteRange(pb.DeleteRangeRequest(**ALL, prev_kv=True), 120)
        expected = sorted(b"k%d" % n for n in range(9400))
        self.assertTrue([one.key for one in deletion.prev_kvs] == expected)
        self.assertEqual(deletion.deleted, 9400)
        # This one reads the revision again, while the node holds it and a response of it.
        streams.append(self.watch(deletion.header.revision, prev_kv=True))
        time.sleep(2)

        def keys_of(stream):
            return [event.prev_kv.key for event in next(stream).events]

        with concurrent.futures.ThreadPoolExecutor(len(streams)) as pool:
            for keys in pool.map(keys_of, streams):
                self.assertTrue(keys == expected)

    def test_a_large_transaction_response_is_not_held_twice(self):
        self.fill(12_300)
        txn = pb.TxnRequest(success=[{"request_range": ALL}]).SerializeToString()
        call = self.channel().unary_unary("/etcdserverpb.KV/Txn", None, len)
        self.assertGreater(call(txn, timeout=60), 12_300 * 16_000)

    def test_a_list_and_a_watch_end_if_they_would_not_fit(self):
        self.fill(14_000)
        self.assertIn("3/8 of the node's --memory",
                      self.kv.Range.future(pb.RangeRequest(**ALL), timeout=60).details())
        txn = pb.TxnRequest(success=[{"request_put": {"key": b"written"}}, {"request_range": ALL}])
        self.assertIn("the transaction was committed",
                      self.kv.Txn.future(txn, timeout=60).details())
        self.assertEqual(self.kv.DeleteRange(pb.DeleteRangeRequest(key=b"written")).deleted, 1)
        with_values, without = self.watch(0, prev_kv=True), self.watch(0)
        self.kv.DeleteRange(pb.DeleteRangeRequest(**ALL), timeout=60)
        self.assertTrue(next(with_values).canceled)
        self.assertEqual(len(next(without).events), 14_000)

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


class FiveNodes(Memory):
    NODES = 5

    def test_the_largest_reads_through_all_nodes(self):
        list(self.native("KV/Put", {"key": b"large", "value": os.urandom(LARGE)}))
        calls = []
        for self.node in 4 * self.cluster.nodes:
            calls.append(self.native("KV/BatchGet", {"keys": 9 * [b"large"]}))
        self.finish_native_reads(calls)


if __name__ == "__main__":
    harness.start()
    unittest.main(verbosity=2)
