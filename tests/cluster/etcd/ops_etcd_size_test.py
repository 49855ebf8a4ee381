#!/usr/bin/env python3
"""Deletions and leases with very many keys. `./dev etcd-sizes` runs it with over a million."""

import concurrent.futures
import os
import queue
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
        self.channel = self.enterContext(grpc.insecure_channel(self.cluster.nodes[0].etcd, [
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

    def test_a_deletion_beyond_the_memory_is_refused_at_once(self):
        self.start("--memory=256MiB")
        self.fill(101_000, lambda n: b"a/%0300d" % n)
        begun = time.monotonic()
        with self.assertRaisesRegex(grpc.RpcError, "at most 100000 keys with this node's --memory"):
            self.kv.DeleteRange(pb.DeleteRangeRequest(**ALL), SECONDS_MAX)
        self.assertLess(time.monotonic() - begun, 10)
        self.assertEqual(self.count(), 101_000)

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
