#!/usr/bin/python3
"""Large ranges of the etcd API: counts, pages and streams, through any node."""

import contextlib
import itertools
import os
import signal
import time
import unittest

import grpc
from etcd3 import etcdrpc as pb

import etcd_rig
import harness

KEYS = 5000
ALL = {"key": b"k", "range_end": b"l"}


def key_of(number):
    return b"k%05d" % number


class Lists(unittest.TestCase):
    def setUp(self):
        self.cluster = etcd_rig.start_flotilla(self.addCleanup, 3, split_at=["k01000"],
                                               flags=["--threads=6"])
        options = [("grpc.max_receive_message_length", -1), ("grpc.enable_http_proxy", 0)]
        self.channels = itertools.cycle(
            [self.enterContext(grpc.insecure_channel(node.etcd, options))
             for node in self.cluster.nodes])
        for first in range(0, KEYS, 100):
            self.filled = self.kv().Txn(pb.TxnRequest(success=[
                {"request_put": {"key": key_of(n), "value": key_of(n) * 300}}
                for n in range(first, first + 100)]), timeout=30).header.revision

    def kv(self):
        return pb.KVStub(next(self.channels))

    def range(self, **fields):
        return self.kv().Range(pb.RangeRequest(**{**ALL, **fields}), timeout=30)

    def stream(self, **fields):
        # Debian's stubs lack RangeStreamResponse. ResponseOp has the same first field.
        call = next(self.channels).unary_stream(
            "/etcdserverpb.KV/RangeStream", pb.RangeRequest.SerializeToString,
            pb.ResponseOp.FromString)
        request = pb.RangeRequest(**{**ALL, **fields})
        return [one.response_range for one in call(request, timeout=30)]

    def test_pages_and_counts_stay_exact_while_keys_and_shards_change(self):
        shard = self.cluster.json("shard", "list", "--keyspace", "etcd")["shards"][0]["group_id"]
        start = ALL["key"]
        for deleted, first in enumerate(range(0, KEYS, 250)):
            if first == 1500:
                self.cluster.kvctl("shard", "merge", shard)
            if first == 3000:
                self.cluster.kvctl("shard", "split", shard, "--at", "k04000")
            page = self.range(key=start, limit=250, revision=self.filled, keys_only=deleted % 2)
            self.assertEqual([one.key for one in page.kvs],
                             [key_of(n) for n in range(first, first + 250)])
            self.assertEqual(page.count, KEYS - first)
            self.assertEqual(self.range(count_only=True).count, KEYS - deleted)
            self.kv().DeleteRange(pb.DeleteRangeRequest(key=key_of(KEYS - 1 - first)), timeout=30)
            start = page.kvs[-1].key + b"\0"

    def test_the_list_of_shards_counts_the_reads_of_followers_once(self):
        def shard():
            return self.cluster.json("shard", "list", "--keyspace", "etcd")["shards"][0]

        leader = harness.wait_for("a leader", lambda: int(shard().get("leader_id", 0)))
        stubs = [self.kv() for _ in self.cluster.nodes]
        follower = next(one for one in stubs if one.Range(
            pb.RangeRequest(key=b"k"), timeout=30).header.member_id != leader)
        reads, began = 0, time.monotonic()
        while time.monotonic() < began + 10:
            # Only the first of these asks the leader.
            for revision in 0, self.filled:
                follower.Range(pb.RangeRequest(key=key_of(0), revision=revision), timeout=30)
                reads += 1
            time.sleep(max(0, began + reads / 40 - time.monotonic()))
        self.assertAlmostEqual(shard()["reads_per_second"], reads / 10, delta=12)

    def test_a_stream_has_the_response_of_a_range_in_chunks(self):
        self.assertEqual([one.value for one in self.range().kvs],
                         [key_of(n) * 300 for n in range(KEYS)])
        self.assertLess(max(one.ByteSize() for one in self.stream()), 4 << 20)
        page = self.range(limit=1000)
        self.assertEqual((len(page.kvs), page.more, page.count), (1000, True, KEYS))
        for fields in ({}, {"limit": 1000}, {"limit": 4000}, {"limit": KEYS}, {"keys_only": True},
                       {"count_only": True}, {"revision": self.filled - 1}, {"range_end": b""},
                       {"min_mod_revision": self.filled}, {"sort_order": 2, "limit": 3}):
            merged, whole = pb.RangeResponse(), self.range(**fields)
            for chunk in self.stream(**fields):
                self.assertFalse(merged.HasField("header") or merged.more or merged.count)
                merged.MergeFrom(chunk)
            self.assertGreater(merged.header.revision, whole.header.revision)
            merged.header.CopyFrom(whole.header)
            self.assertTrue(merged == whole, fields)
        self.kv().Compact(pb.CompactionRequest(revision=self.filled), timeout=30)
        for fields, error in (({"revision": self.filled - 1}, "compacted"),
                              ({"key": b""}, "key is not provided")):
            with self.assertRaisesRegex(grpc.RpcError, error):
                self.stream(**fields)

    def test_serializable_reads_need_no_quorum_even_after_a_restart(self):
        survivor = self.cluster.nodes[0]
        self.channels = itertools.repeat(self.enterContext(grpc.insecure_channel(
            survivor.etcd, [("grpc.max_receive_message_length", -1), ("grpc.enable_http_proxy", 0),
                            ("grpc.max_reconnect_backoff_ms", 200)])))
        whole = self.range()
        # It is the last entry of its shard, so no later one carries its commit to the disk.
        self.kv().Put(pb.PutRequest(key=b"z"), timeout=30)
        harness.wait_for("the replica", lambda: self.cluster.kvctl(
            "--keyspace=etcd", "--consistency=eventual", "get", "z",
            nodes=[survivor], check=False).returncode == 0)

        def count():
            with contextlib.suppress(grpc.RpcError):
                return self.range(serializable=True, count_only=True, range_end=b"{")

        for node in self.cluster.others(survivor):
            node.end()
        for restart in False, True:
            if restart:
                survivor.end(signal.SIGTERM)
                self.cluster.start(survivor)
                self.assertEqual(harness.wait_for("a response", count).count, KEYS + 1)
            self.assertTrue(self.range(serializable=True).kvs == whole.kvs)
            self.assertEqual(self.range(serializable=True, limit=1).count, KEYS)
            txn = pb.TxnRequest(
                success=[{"request_range": {"key": key_of(7), "serializable": True}}])
            self.assertEqual(self.kv().Txn(txn, timeout=30).responses[0].response_range.count, 1)
            self.assertEqual(
                harness.fetch(f"http://{survivor.etcd}/health?serializable=true", 10)[0], 200)
        with self.assertRaisesRegex(grpc.RpcError, "no leader|timed out"):
            self.range()

    def test_an_idle_node_that_crashes_without_a_quorum_keeps_its_last_changes(self):
        survivor = self.cluster.nodes[0]
        self.cluster.kvctl("keyspace", "create", "last")
        self.cluster.kvctl("--keyspace=last", "put", "key", "value")

        def has_it():
            return self.cluster.kvctl("--keyspace=last", "--consistency=eventual", "--timeout=1s",
                                      "get", "key", nodes=[survivor], check=False).returncode == 0

        harness.wait_for("the replica", has_it)
        for node in self.cluster.others(survivor):
            node.end()
        time.sleep(6)  # The longest that a commit index stays in memory is 4 s.
        survivor.end()
        self.cluster.start(survivor)
        harness.wait_for("the replay of the log", has_it, 20)

    def test_calls_use_all_lanes(self):
        for _ in range(9):
            self.range()
        page = harness.fetch(f"http://{self.cluster.nodes[0].http}/debug/strands", 10)[1]
        seconds = [float(line.split()[0]) for line in page.splitlines() if "etcd lists" in line]
        self.assertEqual([one > 0 for one in seconds], [True] * 3, page)


class Space(unittest.TestCase):
    def test_similar_objects_are_compressed_together(self):
        [node] = etcd_rig.start_flotilla(self.addCleanup, 1, flags=["--memtable=16MiB"]).nodes
        kv = pb.KVStub(self.enterContext(
            grpc.insecure_channel(node.etcd, [("grpc.enable_http_proxy", 0)])))
        template = os.urandom(4000)
        for first in range(0, KEYS, 100):
            kv.Txn(pb.TxnRequest(success=[{"request_put": {"key": key_of(n), "value": template}}
                                          for n in range(first, first + 100)]), timeout=30)

        def table_mib():
            return sum(path.stat().st_size for path in node.data.rglob("*.sst")) >> 20

        harness.wait_for("a flush", table_mib)
        node.end(signal.SIGTERM)
        self.assertLess(table_mib(), 10)


if __name__ == "__main__":
    harness.start()
    unittest.main(verbosity=2)
