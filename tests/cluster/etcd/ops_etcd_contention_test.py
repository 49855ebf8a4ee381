#!/usr/bin/env python3
"""Many clients of the etcd API on the same keys, with no fault: every request must succeed."""

import concurrent.futures
import threading
import unittest

import etcd_rig
import harness
from etcd_json import Gateway, Refused, text_of

CLIENTS = 16


def put(key, value=b"", **fields):
    return {"request_put": {"key": key, "value": value, **fields}}


def get(key):
    return {"request_range": {"key": key}}


class Contention(unittest.TestCase):
    def setUp(self):
        self.cluster = etcd_rig.start_flotilla(self.addCleanup, 3, split_at=["m"])
        self.gateways = [Gateway(node.etcd) for node in self.cluster.nodes]
        self.etcd = self.gateways[0]
        self.pool = self.enterContext(concurrent.futures.ThreadPoolExecutor(CLIENTS))

    def start_clients(self, work):
        return [self.pool.submit(work, self.gateways[n % 3]) for n in range(CLIENTS)]

    def count_together(self, other_key, each):
        """Each client adds to a counter by compare-and-swap, and copies it to another key."""
        def add(etcd):
            revision, count, left = 0, 0, each
            while left:
                value = str(count + 1).encode()
                response = etcd.call(
                    "kv/txn", compare=[{"key": b"a", "target": "MOD", "mod_revision": revision}],
                    success=[put(b"a", value), put(other_key, value), get(b"a")],
                    failure=[get(b"a")])
                found = response["responses"][-1]["response_range"]["kvs"][0]
                # The failure branch shows the state that made the comparison fail.
                self.assertNotEqual(found["mod_revision"], revision)
                revision, count = found["mod_revision"], int(text_of(found["value"]))
                left -= response.get("succeeded", False)

        for client in self.start_clients(add):
            client.result()
        self.assertEqual({text_of(one["value"]) for one in self.etcd.everything().values()},
                         {str(CLIENTS * each)})

    def test_a_counter_in_one_shard(self):
        self.count_together(b"b", 10)

    def test_a_counter_across_shards(self):
        self.count_together(b"z", 10)

    def test_transactions_across_shards_share_commits_but_not_revisions(self):
        lease = self.etcd.call("lease/grant", TTL=600)["ID"]

        def swap(etcd):
            return [etcd.call("kv/txn", compare=[{"key": b"absent"}],
                              success=[put(b"a", prev_kv=True), put(b"z", lease=lease), get(b"z")])
                    for _ in range(20)]

        responses = {int(one["header"]["revision"]): one["responses"]
                     for client in self.start_clients(swap) for one in client.result()}
        revisions = sorted(responses)
        self.assertEqual(len(revisions), 20 * CLIENTS)
        for version, (before, revision) in enumerate(zip(revisions, revisions[1:]), 2):
            written, _, read = responses[revision]
            self.assertEqual(int(written["response_put"]["prev_kv"]["mod_revision"]), before)
            found = read["response_range"]["kvs"][0]
            self.assertEqual([int(found[field]) for field in ("create_revision", "version")],
                             [revisions[0], version])
        self.assertGreater(sum(revision + 1 in responses for revision in revisions), CLIENTS)
        self.etcd.call("lease/revoke", ID=lease)
        self.assertEqual(len(self.etcd.everything()), 1)

    def test_a_counter_while_its_shard_splits_and_merges(self):
        def split_and_merge():
            shard = self.cluster.json("shard", "list", "--keyspace", "etcd")["shards"][0]
            while not counted.is_set():
                self.cluster.kvctl("shard", "split", shard["group_id"], "--at", "b")
                self.cluster.kvctl("shard", "merge", shard["group_id"])

        counted = threading.Event()
        with concurrent.futures.ThreadPoolExecutor(1) as operator:
            changes = operator.submit(split_and_merge)
            try:
                self.count_together(b"c", 10)
            finally:
                counted.set()
            changes.result()

    def test_a_lease_is_revoked_while_keys_are_put_with_it(self):
        lease = self.etcd.call("lease/grant", TTL=600)["ID"]

        def attach(etcd):
            with self.assertRaisesRegex(Refused, "lease not found"):
                for n in range(5_000):
                    etcd.put(f"{threading.get_ident()}/{n % 10}".encode(), lease=lease)

        clients = self.start_clients(attach)
        harness.wait_for("leased keys", lambda: len(self.etcd.everything()) > CLIENTS)
        self.etcd.call("lease/revoke", ID=lease)
        for client in clients:
            client.result()
        self.assertEqual(self.etcd.everything(), {})


if __name__ == "__main__":
    harness.start()
    unittest.main(verbosity=2)
