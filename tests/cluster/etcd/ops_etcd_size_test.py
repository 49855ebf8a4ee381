#!/usr/bin/env python3
"""Deletions and leases with very many keys. `./dev etcd-sizes` runs it with over a million."""

import concurrent.futures
import contextlib
import os
import queue
import statistics
import time
import unittest

import grpc
from etcd3 import etcdrpc as pb

import etcd_rig
import harness

KEYS = int(os.environ.get("SIZE_TEST_KEYS", "110000"))
ALL = {"key": b"a", "range_end": b"{"}
SECONDS_MAX = 600


class Sizes(unittest.TestCase):
    def start(self, *flags):
        self.cluster = etcd_rig.start_flotilla(self.addCleanup, 1, split_at=["m"], flags=flags)
        self.connect(self.cluster.nodes[0].etcd)

    def connect(self, address):
        self.channel = self.enterContext(grpc.insecure_channel(address, [
            ("grpc.max_receive_message_length", -1), ("grpc.enable_http_proxy", 0)]))
        self.kv = pb.KVStub(self.channel)

    def timed(self, what, call, request):
        begun = time.monotonic()
        response = call(request, SECONDS_MAX)
        print(f"{what}: {time.monotonic() - begun:.1f} s", end=" ... ", flush=True)
        return response

    def fill(self, count, name, lease=0):
        def put(first):
            self.kv.Txn(pb.TxnRequest(success=[
                pb.RequestOp(request_put=pb.PutRequest(key=name(n), lease=lease))
                for n in range(first, min(first + 128, count))]), SECONDS_MAX)

        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            list(pool.map(put, range(0, count, 128)))

    def count(self, revision=0):
        request = pb.RangeRequest(**ALL, count_only=True, revision=revision)
        return self.kv.Range(request, SECONDS_MAX).count

    def watch(self, key):
        requests = queue.SimpleQueue()
        self.addCleanup(requests.put, None)
        requests.put(pb.WatchRequest(create_request=pb.WatchCreateRequest(key=key)))
        responses = pb.WatchStub(self.channel).Watch(iter(requests.get, None), SECONDS_MAX)
        self.assertTrue(next(responses).created)
        return responses

    def check_deletion_beside_a_writer(self, name):
        def write():
            while not deletion.done():
                try:
                    self.kv.Put(pb.PutRequest(key=b"a"), SECONDS_MAX)
                except grpc.RpcError as error:
                    self.assertIn("timed out", error.details())

        self.start()
        self.fill(KEYS, name)
        self.kv.Put(pb.PutRequest(key=b"a"))
        events = self.watch(b"a/0000007")
        with concurrent.futures.ThreadPoolExecutor() as pool:
            deletion = pool.submit(self.timed, "deletion", self.kv.DeleteRange,
                                   pb.DeleteRangeRequest(key=b"a", range_end=name(KEYS)))
            write()
        revision = deletion.result().header.revision
        self.assertEqual(deletion.result().deleted, KEYS + 1)
        self.assertEqual((self.count(revision - 1), self.count(revision)), (KEYS + 1, 0))
        self.assertEqual(next(events).events[0].kv.mod_revision, revision)

    def test_a_deletion_in_one_shard(self):
        self.check_deletion_beside_a_writer(lambda n: b"a/%07d" % n)

    def test_a_deletion_across_shards(self):
        self.check_deletion_beside_a_writer(lambda n: b"%c/%07d" % (b"az"[2 * n > KEYS], n))

    def longest_wait_in_a_deletion(self, last):
        """Of a reader in the range. The second half of the keys begins with `last`."""
        self.fill(KEYS, lambda n: b"%c/%07d" % (last if 2 * n > KEYS else b"a", n))
        deletion = self.kv.DeleteRange.future(pb.DeleteRangeRequest(**ALL), SECONDS_MAX)
        longest, answered = 0, time.monotonic()
        while not deletion.done():
            with contextlib.suppress(grpc.RpcError):
                for key in b"a", last:
                    self.kv.Range(pb.RangeRequest(key=key), SECONDS_MAX)
                longest = max(longest, time.monotonic() - answered)
                answered = time.monotonic()
            time.sleep(0.02)
        self.assertEqual(deletion.result().deleted, KEYS)
        self.doCleanups()
        return max(longest, time.monotonic() - answered)

    if KEYS >= 1_000_000:
        def test_a_deletion_delays_readers_about_as_long_as_in_etcd(self):
            ratios = {b"b": [], b"z": []}
            for _ in range(3):
                # etcd gives up on a request after 5 s and two election timeouts.
                etcd = etcd_rig.start_etcd(self.addCleanup, ["--election-timeout", "30000"])
                self.connect(etcd.address)
                control = self.longest_wait_in_a_deletion(b"z")
                print(f"etcd: {control:.1f} s", end=" ... ")
                for last, found in ratios.items():
                    self.start()
                    found.append(round(self.longest_wait_in_a_deletion(last) / control, 2))
            print(f"one shard: {ratios[b'b']}, two: {ratios[b'z']}", end=" ... ", flush=True)
            self.assertLess(max(map(statistics.median, ratios.values())), 1.5)

    def test_a_deletion_needs_no_memory_for_its_keys(self):
        self.start("--memory=256MiB")
        self.fill(101_000, lambda n: b"%c/%0300d" % (b"az"[n % 2], n))
        deletion = self.kv.DeleteRange(pb.DeleteRangeRequest(**ALL), SECONDS_MAX)
        self.assertEqual((deletion.deleted, self.count()), (101_000, 0))

    def test_a_deletion_that_would_fit_one_batch_does_not_log_its_keys(self):
        self.start()
        self.fill(20_000, lambda n: b"%c/%0300d" % (b"az"[n % 2], n))
        node, logged = self.cluster.nodes[0], "flotilla_log_appended_bytes_total"
        before = node.metric(logged)
        deletion = self.kv.DeleteRange(pb.DeleteRangeRequest(**ALL), SECONDS_MAX)
        self.assertEqual((deletion.deleted, self.count()), (20_000, 0))
        self.assertLess(node.metric(logged) - before, 20_000 * 300 / 10)

    def test_large_deletions_in_a_transaction_with_other_operations(self):
        def delete(start, end):
            return {"request_delete_range": {"key": start, "range_end": end}}

        self.start()
        self.fill(30_000, lambda n: b"%c/%07d" % (b"az"[n % 2], n))
        response = self.kv.Txn(pb.TxnRequest(
            compare=[{"key": b"a/0000000", "target": "VERSION", "version": 1}],
            success=[{"request_put": {"key": b"n"}}, delete(b"a", b"a0"),
                     delete(b"a/001", b"m"), delete(b"z/001", b"\0"),
                     {"request_put": {"key": b"z/0020001", "value": b"kept"}}]), SECONDS_MAX)
        self.assertEqual([one.response_delete_range.deleted for one in response.responses[1:4]],
                         [15_000, 0, 10_000])
        self.assertEqual(self.count(), 5_002)
        [kept] = self.kv.Range(pb.RangeRequest(key=b"z/0020001"), SECONDS_MAX).kvs
        self.assertEqual((kept.value, kept.mod_revision), (b"kept", response.header.revision))

    def check_lease(self, count, name):
        self.start()
        leases = pb.LeaseStub(self.channel)
        lease = leases.LeaseGrant(pb.LeaseGrantRequest(TTL=3600)).ID
        self.timed("puts", lambda *_: self.fill(count, name, lease), None)
        self.kv.Txn(pb.TxnRequest(success=[
            pb.RequestOp(request_delete_range=pb.DeleteRangeRequest(key=b"b", range_end=b"c")),
            pb.RequestOp(request_put=pb.PutRequest(key=b"c", lease=lease))]))
        self.kv.Put(pb.PutRequest(key=name(1)))
        listed = self.timed("list", leases.LeaseTimeToLive,
                            pb.LeaseTimeToLiveRequest(ID=lease, keys=True))
        self.assertEqual(len(listed.keys), count)
        self.timed("revocation", leases.LeaseRevoke, pb.LeaseRevokeRequest(ID=lease))
        self.assertEqual(self.count(), 1)

    def test_a_lease_in_one_shard(self):
        self.check_lease(KEYS, lambda n: b"a/%07d" % n)

    def test_a_lease_whose_writes_span_shards(self):
        self.check_lease(KEYS if KEYS >= 1_000_000 else 45_000,
                         lambda n: b"%c/%07d" % (b"az"[n % 2], n))


if __name__ == "__main__":
    harness.start()
    unittest.main(verbosity=2)
