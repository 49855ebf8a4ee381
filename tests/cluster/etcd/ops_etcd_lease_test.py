#!/usr/bin/env python3
"""Leases, locks and quiet watches through both APIs of one keyspace."""

import concurrent.futures
import signal
import subprocess
import time
import unittest

import etcd_rig
import harness
from etcd_json import Gateway, Refused, text_of


class Case(unittest.TestCase):
    def setUp(self):
        self.cluster = etcd_rig.start_flotilla(self.addCleanup, 1, split_at=["m"],
                                               flags=["--vacuum-hold", "1s"])
        self.etcd = Gateway(self.cluster.nodes[0].etcd)
        self.pool = concurrent.futures.ThreadPoolExecutor()
        self.addCleanup(self.pool.shutdown, wait=False)

    def kvctl(self, *arguments, **options):
        return self.cluster.kvctl("--keyspace", "etcd", *arguments, **options)

    def grant(self, **fields):
        return self.etcd.call("lease/grant", TTL=600, **fields)["ID"]

    def put_all(self, keys, lease):
        self.etcd.call("kv/txn", success=[{"request_put": {"key": key, "lease": lease}}
                                          for key in keys])

    def keys_of(self, lease):
        found = self.etcd.call("lease/timetolive", ID=lease, keys=True)
        return sorted(map(text_of, found.get("keys", [])))

    def count(self):
        found = self.etcd.call("kv/range", key=b"\0", range_end=b"\0", count_only=True)
        return int(found.get("count", 0))


class Leases(Case):
    def test_writes_within_a_shard_are_one_log_entry_each(self):
        def entries():
            groups = self.cluster.json("group", "list")["groups"]
            return sum(int(group["commit_index"]) for group in groups if group["group_id"] != "1")

        lease = self.grant()
        first = self.etcd.put(b"a/first", lease=lease)
        before = entries()
        for n in range(25):
            key = b"a/%d" % n
            self.etcd.put(key, lease=lease)
            self.etcd.put(key, b"new", ignore_lease=True)
            self.etcd.put(key, lease=lease, ignore_value=True)
            self.etcd.call("kv/txn", compare=[{"key": key, "target": "LEASE", "lease": lease}],
                           success=[{"request_put": {"key": key, "lease": lease}},
                                    {"request_range": {"key": b"a/first", "revision": first}}])
        self.assertLess(entries() - before, 115)
        self.assertEqual(len(self.keys_of(lease)), 26)

    def test_keys_end_together_after_splits_merges_and_a_restart(self):
        lease = self.grant()
        self.put_all([b"a", b"e", b"f"], lease)
        self.put_all([b"b", b"z"], lease)
        self.etcd.put(b"z", b"kept", ignore_lease=True)
        self.etcd.put(b"b", lease=lease)
        self.etcd.put(b"f", ignore_value=True)
        first = self.cluster.json("shard", "list", "--keyspace", "etcd")["shards"][0]["group_id"]
        self.cluster.kvctl("shard", "split", first, "--at", "d")
        self.etcd.put(b"g", lease=lease)
        self.cluster.kvctl("shard", "merge", first)
        self.cluster.kvctl("shard", "split", first, "--at", "b")
        self.cluster.nodes[0].end()
        self.cluster.start(self.cluster.nodes[0])
        self.cluster.wait_ready()
        self.assertEqual(self.keys_of(lease), list("abegz"))
        with self.etcd.watch(key=b"a", range_end=b"{") as results:
            self.etcd.call("lease/revoke", ID=lease)
            self.assertEqual([text_of(one["kv"]["key"]) for one in next(results)["events"]],
                             list("abegz"))
        self.assertEqual(list(self.etcd.everything()), ["f"])

    def test_an_id_is_granted_again_at_once(self):
        for _ in range(3):
            self.grant(ID=5)
            self.etcd.put(b"a", lease=5)
            self.etcd.call("lease/revoke", ID=5)
            with self.assertRaisesRegex(Refused, "lease not found"):
                self.etcd.put(b"a", lease=5)
            self.assertEqual(self.count(), 0)


class Locks(Case):
    def holders(self):
        shown = self.cluster.json("--keyspace", "etcd", "lock", "show", "job")
        return [one["value_text"] for one in shown["contenders"]]

    def wait_for_holders(self, *values):
        harness.wait_for(f"the contenders {values}", lambda: self.holders() == list(values), 20)

    def test_contenders_of_both_apis_take_turns_in_order(self):
        def campaign(lease, value):
            return self.etcd.call("election/campaign", name=b"job", lease=self.grant(ID=lease),
                                  value=value)["leader"]

        # The key of a small id has no leading zeros.
        first = campaign(0xa, b"first")
        native = subprocess.Popen(
            [harness.program("kvctl"), "--endpoints", self.cluster.endpoints(),
             "--keyspace", "etcd", "elect", "job", "native"], stdout=subprocess.PIPE, text=True)
        self.addCleanup(native.communicate)
        self.addCleanup(native.kill)
        elected = self.pool.submit(native.stdout.readline)
        self.wait_for_holders("first", "native")
        third = self.pool.submit(campaign, -7, b"third")
        self.wait_for_holders("first", "native", "third")
        # A new value does not cost the leader its place.
        self.etcd.call("election/proclaim", leader=first, value=b"still first")
        self.wait_for_holders("still first", "native", "third")
        self.assertFalse(concurrent.futures.wait([elected, third], timeout=0.5).done)
        self.etcd.call("election/resign", leader=first)
        self.assertTrue(elected.result(timeout=20))
        self.assertEqual(text_of(self.etcd.call("election/leader", name=b"job")["kv"]["value"]),
                         "native")
        self.assertFalse(concurrent.futures.wait([third], timeout=0.5).done)
        native.send_signal(signal.SIGINT)
        third.result(timeout=20)
        self.assertEqual(self.holders(), ["third"])


class QuietWatches(Case):
    def test_a_watch_resumes_beyond_the_retention_unless_it_has_missed_a_change(self):
        def first_response(prefix):
            with self.etcd.watch(key=prefix, range_end=prefix + b"~",
                                 start_revision=seen + 1) as results:
                self.etcd.put(prefix + b"new")
                return next(results)

        def is_too_old():
            self.etcd.put(b"busy/%f" % time.time())
            read = self.etcd.fetch("/v3/kv/range", {"key": b"busy/", "revision": changed})
            return "compacted" in read[1]

        self.kvctl("keyspace", "alter", "etcd", "--retention", "1s")
        for key in (b"deleted/a", b"config/b", b"config/a"):
            self.etcd.put(key)
        seen = int(self.etcd.call("kv/deleterange", key=b"config/b")["header"]["revision"])
        self.etcd.call("kv/deleterange", key=b"deleted/a")
        changed = self.etcd.put(b"busy/last")
        harness.wait_for("the retention to pass", is_too_old, pause=0.5)
        self.cluster.kvctl("vacuum", "run")
        self.cluster.nodes[0].end()
        self.cluster.start(self.cluster.nodes[0])
        self.cluster.wait_ready()
        for prefix in ("config/", "never/"):
            self.assertEqual(text_of(first_response(prefix.encode())["events"][0]["kv"]["key"]),
                             prefix + "new")
        self.assertIn("compact_revision", first_response(b"deleted/"))


if __name__ == "__main__":
    harness.start()
    unittest.main(verbosity=2)
