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

    def test_many_nested_transactions_report_their_branches(self):
        def toggle(key, **span):
            return {"request_txn": {"compare": [{"key": key, **span}], "success": [put(key)],
                                    "failure": [{"request_delete_range": {"key": key}}]}}

        for last in b"b", b"z":
            nested = [toggle(b"a%s%d" % (last, n)) for n in range(99)]
            nested += [toggle(last, range_end=last + b"~"), get(last)]
            clients = self.start_clients(
                lambda etcd: [etcd.call("kv/txn", success=nested) for _ in range(3)])
            responses = sorted((one for client in clients for one in client.result()),
                               key=lambda one: int(one["header"]["revision"]))
            for n, response in enumerate(responses):
                *toggled, read = response["responses"]
                self.assertEqual([one["response_txn"].get("succeeded", False) for one in toggled],
                                 [n % 2 == 0] * 100)
                self.assertEqual("kvs" in read["response_range"], n % 2 == 0)

    def test_nodes_share_commits_of_transactions_that_delete_what_they_put(self):
        def replace(etcd):
            everything = {"request_delete_range": {"key": b"a", "range_end": b"\0"}}
            return [etcd.call("kv/txn", success=[put(b"b"), everything, put(b"a"), get(b"b")])
                    for _ in range(20)]

        self.etcd.put(b"a")
        members = {}
        for client in self.start_clients(replace):
            for one in client.result():
                members[int(one["header"]["revision"])] = one["header"]["member_id"]
                self.assertEqual(one["responses"][1]["response_delete_range"]["deleted"], "2")
                self.assertNotIn("kvs", one["responses"][3]["response_range"])
        self.assertEqual([int(one["version"]) for one in self.etcd.everything().values()],
                         [20 * CLIENTS + 1])
        self.assertGreater(sum(members.get(revision + 1, member) != member
                               for revision, member in members.items()), CLIENTS)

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
