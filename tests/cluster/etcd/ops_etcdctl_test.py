#!/usr/bin/env python3
"""Debian's etcdctl and python3-etcd3 against three nodes, with keys in eight shards.

usage: ops_etcdctl_test.py BIN_DIRECTORY [--etcd] [TEST...]
"""

import base64
import json
import queue
import signal
import subprocess
import sys
import unittest

import etcd3

from harness import REPOSITORY, wait_for

sys.path.insert(0, str(REPOSITORY / "tests/etcd"))
import store  # noqa: E402

KEYS = [f"k/{number}" for number in range(8)]  # one in each shard


def setUpModule():
    Case.store = store.Store(unittest.addModuleCleanup, KEYS[1:])


class Case(unittest.TestCase):
    def setUp(self):
        self.store.etcdctl("del", "--prefix", "k/")


class Etcdctl(Case):
    def words(self, *arguments, **options):
        return self.store.etcdctl(*arguments, **options).split()

    def json(self, *arguments, **options):
        return json.loads(self.store.etcdctl("-w", "json", *arguments, **options))

    def keys(self, *options):
        return self.words("get", "--prefix", "--keys-only", "k/", *options)

    def values(self, *options):
        return self.words("get", "--prefix", "--print-value-only", "k/", *options)

    def put_all(self, arguments):
        """Writes all keys in one transaction, and returns its revision."""
        puts = "".join(f"put {key} {arguments}\n" for key in KEYS)
        return self.json("txn", input=f"\n{puts}\n\n")["header"]["revision"]

    def background(self, *arguments):
        return store.Background(self.addCleanup, self.store.directory,
                                self.store.etcdctl_command(*arguments))

    def refused(self, pattern, *arguments, input=""):
        # `snapshot save` accepts only one endpoint.
        done = subprocess.run(
            ["etcdctl", "--endpoints", self.store.endpoints[0], *map(str, arguments)], input=input,
            env=store.environment(), capture_output=True, text=True, timeout=60)
        self.assertNotEqual(done.returncode, 0, done.stdout)
        self.assertRegex(done.stderr, pattern)

    def test_put_get_and_del(self):
        for key in reversed(KEYS):
            self.assertEqual(self.words("put", key, "old"), ["OK"])
        self.store.check_spread("k/")
        self.assertEqual(self.keys(), KEYS)
        self.assertEqual(self.keys("--sort-by", "MODIFY"), KEYS[::-1])
        self.assertEqual(self.keys("--order", "DESCEND", "--limit", 2), ["k/7", "k/6"])
        page = self.json("get", "k/1", "k/7", "--limit", 2)
        self.assertEqual((len(page["kvs"]), page["count"], page["more"]), (2, 6, True))

        self.assertEqual(self.words("put", "k/1", "new", "--prev-kv"), ["OK", "k/1", "old"])
        [row] = self.json("get", "k/1")["kvs"]
        self.assertEqual(row["version"], 2)
        self.assertEqual(row["create_revision"], page["kvs"][0]["mod_revision"])
        self.assertTrue(page["header"]["revision"] < row["mod_revision"] < 2**53)

        self.assertEqual(self.words("del", "k/0", "k/2", "--prev-kv"),
                         ["2", "k/0", "old", "k/1", "new"])
        self.assertEqual(self.words("del", "--prefix", "k/"), ["6"])
        self.assertEqual(self.keys(), [])
        self.assertEqual(self.values("--rev", page["header"]["revision"]), ["old"] * 8)

    def test_txn(self):
        revision = self.put_all("old")
        script = (f'mod("k/0") = "{revision}"\nvalue("k/7") = "old"\ncreate("k/none") = "0"\n\n'
                  "put k/7 new\ndel k/1 k/4\nget k/7\n\nget k/0 k/5\n\n")
        self.assertEqual(self.words("txn", input=script), ["SUCCESS", "OK", "3", "k/7", "new"])
        self.assertEqual(self.words("txn", input=script), ["FAILURE", "k/0", "old", "k/4", "old"])

    def test_watch_replays_history_and_continues(self):
        watch = self.background("watch", "--prefix", "k/", "--prev-kv", "--rev", self.put_all("a"))
        watch.wait_for_output("k/7")
        self.words("del", "k/6")
        self.words("put", "k/2", "last")
        watch.wait_for_output("last")
        self.assertEqual(" ".join(watch.output().split()),
                         "".join(f"PUT {key} a " for key in KEYS)
                         + "DELETE k/6 a k/6 PUT k/2 a k/2 last")

    def test_lease(self):
        lease = self.words("lease", "grant", 600)[1]
        self.put_all(f"leased --lease={lease}")
        self.assertIn(lease, self.words("lease", "list"))
        self.assertIn("TTL(600)", self.words("lease", "keep-alive", "--once", lease))
        state = self.json("lease", "timetolive", "--keys", lease)
        self.assertEqual(state["granted-ttl"], 600)
        self.assertCountEqual([base64.b64decode(key).decode() for key in state["keys"]], KEYS)
        self.assertIn("revoked", self.words("lease", "revoke", lease))
        self.assertEqual(self.keys(), [])
        self.assertIn("expired", self.words("lease", "timetolive", lease))

    def test_keys_expire_when_keep_alive_ends(self):
        lease = self.words("lease", "grant", 3)[1]
        keeper = self.background("lease", "keep-alive", lease)
        self.put_all(f"leased --lease={lease}")
        # Renewals are a third of the TTL apart.
        keeper.wait_for("the TTL to pass", lambda: keeper.output().count("TTL(3)") >= 5)
        self.assertEqual(self.keys(), KEYS)
        keeper.end()
        wait_for("the lease to expire", lambda: self.keys() != KEYS)
        self.assertEqual(self.keys(), [])

    def test_lock(self):
        holder = self.background("lock", "k/3")
        holder.wait_for_output("k/3/")
        waiter = self.background("lock", "k/3", "echo", "acquired")
        waiter.wait_for("two contenders", lambda: len(self.keys()) == 2)
        self.assertEqual(waiter.output(), "")
        self.assertEqual(holder.end(signal.SIGINT), 0)
        self.assertEqual((waiter.process.wait(timeout=30), waiter.output()), (0, "acquired\n"))
        self.assertEqual(self.keys(), [])

    def test_elect(self):
        observer = self.background("elect", "--listen", "k/5")
        first = self.background("elect", "k/5", "first")
        first.wait_for_output("first")
        observer.wait_for_output("first")
        second = self.background("elect", "k/5", "second")
        second.wait_for("two candidates", lambda: len(self.keys()) == 2)
        self.assertEqual(second.output(), "")
        self.assertEqual(first.end(signal.SIGINT), 0)
        second.wait_for_output("second")
        observer.wait_for_output("second")
        self.assertEqual(observer.output(), first.output() + second.output())

    def test_compaction(self):
        old, new = self.put_all("old"), self.put_all("new")
        self.assertEqual(self.words("compaction", new), ["compacted", "revision", str(new)])
        self.assertEqual(self.values("--rev", new), ["new"] * 8)
        compacted = "required revision has been compacted"
        self.refused(compacted, "get", "--prefix", "k/", "--rev", old)
        self.refused(compacted, "watch", "--prefix", "k/", "--rev", old)
        self.refused(compacted, "compaction", old)

    def test_members_health_status_and_alarms(self):
        members = {member["clientURLs"][0]: member["ID"]
                   for member in self.json("member", "list")["members"]}
        self.assertCountEqual(members, self.store.urls)
        self.assertEqual(self.words("member", "list").count("started,"), len(members))
        health = self.words("endpoint", "health", "--cluster", stderr=subprocess.STDOUT)
        self.assertEqual(health.count("healthy:"), len(members))
        statuses = self.json("endpoint", "status", "--cluster")
        self.assertEqual({one["Endpoint"]: one["Status"]["header"]["member_id"]
                          for one in statuses}, members)
        for one in statuses:
            self.assertIn(one["Status"]["leader"], members.values())
        self.assertEqual(self.words("alarm", "list"), [])

    def test_mistakes_get_the_messages_of_etcd(self):
        self.refused("Error: etcdserver: key is not provided", "put", "", "v")
        self.refused("Error: etcdserver: key not found", "put", "k/0", "--ignore-value")
        self.refused("Error: etcdserver: requested lease not found", "put", "k/0", "v", "--lease=7")
        self.refused("Error: etcdserver: request is too large", "put", "k/0", input="x" * 1_700_000)
        self.refused("Error: etcdserver: duplicate key", "txn", input="\nput k a\nput k b\n\n\n")
        self.refused("Error: etcdserver: mvcc: .* future revision", "get", "k/0", "--rev", 2**52)

    @store.flotilla_only
    def test_kvctl_shares_the_keys(self):
        self.put_all("etcdctl")
        cluster = self.store.cluster
        self.assertEqual(cluster.rows("k/", keyspace="etcd"), dict.fromkeys(KEYS, "etcdctl"))
        cluster.kvctl("--keyspace", "etcd", "put", "k/7", "kvctl")
        self.assertEqual(self.values(), ["etcdctl"] * 7 + ["kvctl"])


class Python(Case):
    @classmethod
    def setUpClass(cls):
        cls.client, cls.other = (etcd3.client(*cls.store.endpoints[index].split(":"), timeout=30)
                                 for index in (0, -1))

    def test_keys_and_transactions(self):
        for key in KEYS:
            self.assertTrue(self.client.put_if_not_exists(key, b"\0\xff"))
        self.assertFalse(self.client.put_if_not_exists("k/0", "again"))
        rows = self.other.get_prefix("k/", sort_order="descend")
        self.assertEqual([(meta.key.decode(), value) for value, meta in rows],
                         [(key, b"\0\xff") for key in KEYS[::-1]])
        self.assertTrue(self.client.replace("k/0", b"\0\xff", "new"))
        op = self.client.transactions
        for expected in (True, False):
            succeeded, responses = self.client.transaction(
                [op.value("k/0") == "new", op.version("k/7") == 1],
                [op.delete("k/7"), op.put("k/4", "moved"), op.get("k/4")], [op.get("k/4")])
            self.assertEqual((succeeded, responses[-1][0][0]), (expected, b"moved"))
        self.assertEqual(self.client.delete_prefix("k/").deleted, 7)

    def test_watch_sees_leased_keys_come_and_go(self):
        responses = queue.Queue()
        watch = self.other.add_watch_prefix_callback("k/", responses.put)
        self.addCleanup(self.other.cancel_watch, watch)
        lease = self.client.lease(600)
        revisions = [self.client.put(key, "v", lease).header.revision for key in KEYS[::-1]]
        self.assertEqual(lease.refresh()[0].TTL, 600)
        self.assertCountEqual([key.decode() for key in lease.keys], KEYS)
        lease.revoke()
        events = []
        while len(events) < 16:
            events += responses.get(timeout=30).events
        self.assertEqual([(type(event), event.key.decode()) for event in events],
                         [(etcd3.events.PutEvent, key) for key in KEYS[::-1]]
                         + [(etcd3.events.DeleteEvent, key) for key in KEYS])
        self.assertEqual([event.mod_revision for event in events],
                         revisions + [events[-1].mod_revision] * 8)

    def test_lock(self):
        first, second = self.client.lock("name"), self.other.lock("name")
        # Waiting for a lock raises TypeError with Debian 12's python3-tenacity, on etcd too.
        with first:
            self.assertFalse(second.acquire(timeout=0))
            self.assertTrue(first.is_acquired())
        self.assertTrue(second.acquire(timeout=0))
        self.assertFalse(first.is_acquired())
        self.assertTrue(second.release())

    def test_members_status_and_alarms(self):
        self.assertCountEqual([one.client_urls[0] for one in self.client.members], self.store.urls)
        self.assertIn(self.client.status().leader.client_urls[0], self.store.urls)
        self.assertEqual(list(self.client.list_alarms()), [])


if __name__ == "__main__":
    store.main()
