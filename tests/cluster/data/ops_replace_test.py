#!/usr/bin/env python3
"""Going back in time under clients: `restore --replace`, `keyspace undrop` and cold copies."""

import shutil
import signal
import unittest

import etcd_rig
import harness
from etcd_json import Gateway, Refused

harness.start()


class Case(unittest.TestCase):
    def start(self, count):
        self.cluster = etcd_rig.start_flotilla(self.addCleanup, count)
        self.kvctl = self.cluster.kvctl
        self.etcd = Gateway(self.cluster.nodes[0].etcd)
        self.backups = self.cluster.directory / "backups"

    def refusal(self, *words):
        done = self.kvctl(*words, check=False)
        self.assertNotEqual(done.returncode, 0)
        return done.stderr

    def names(self, *options):
        return [one["name"] for one in self.cluster.json("keyspace", "list", *options)["keyspaces"]]

    def restart(self, while_down=lambda: None):
        for node in self.cluster.nodes:
            node.end(signal.SIGTERM)
        while_down()
        for node in self.cluster.nodes:
            self.cluster.start(node)
        self.cluster.wait_ready()

    def check_compacted(self, seen):
        """A watch from after `seen` is cancelled, and names a revision that works."""
        with self.etcd.watch(key=b"k", start_revision=seen + 1) as results:
            compacted = int(next(results)["compact_revision"])
        self.assertGreater(compacted, seen + 1)
        with self.etcd.watch(key=b"k", start_revision=compacted) as results:
            self.etcd.put(b"k")
            self.assertIn("events", next(results))


class Replace(Case):
    def test_clients_go_on_and_lose_no_write_that_came_afterwards(self):
        self.start(3)
        self.kvctl("put", "k", "good")
        self.etcd.put(b"k", b"good")
        saved = self.etcd.everything()
        self.kvctl("backup", "create", self.backups)
        self.kvctl("put", "k", "bad")
        last = self.etcd.put(b"k", b"bad")
        self.assertIn("--replace", self.refusal("restore", self.backups))
        self.assertIn("cannot be combined",
                      self.refusal("restore", self.backups, "--replace", "--lost"))
        self.assertIn("has revisions", self.refusal(
            "restore", self.backups, "--replace", "--keyspace", "default", "--into", "etcd"))
        writer = harness.Writer(self.cluster.shell())
        self.addCleanup(writer.stop)
        writer.wait_for_more(20)
        with self.etcd.watch(key=b"k") as results:
            self.kvctl("restore", self.backups, "--replace")
            self.assertGreater(int(next(results)["compact_revision"]), last)
        writer.wait_for_more(20)
        writer.stop()
        self.assertEqual(writer.errors, [])
        self.assertEqual(self.etcd.everything(), saved)
        self.check_compacted(last)
        self.assertEqual(self.cluster.rows("k"), {"k": "good"})
        self.kvctl("keyspace", "undrop", "default", "--into", "old")
        self.assertEqual([*self.cluster.rows("w/", keyspace="old"), *self.cluster.rows("w/")],
                         [writer.key(number) for number in writer.acknowledged])

        # The cluster does not need the shard that it was founded with.
        self.assertIn("cannot be dropped", self.refusal("keyspace", "drop", "default", "--yes"))
        self.kvctl("keyspace", "drop", "old", "--yes", "--purge")
        self.restart()
        self.cluster.healthy_status()
        self.kvctl("member", "list")
        self.kvctl("leader", "transfer")
        self.kvctl("backup", "create", self.backups)
        self.assertNotIn("left out", self.kvctl("restore", self.backups, "--replace").stderr)
        self.assertEqual(self.cluster.rows("k"), {"k": "good"})


class Undrop(Case):
    def test_the_etcd_keyspace_comes_back_although_a_probe_has_taken_its_name(self):
        self.start(1)
        last = self.etcd.put(b"k", b"v")
        saved = self.etcd.everything()
        self.kvctl("keyspace", "drop", "etcd", "--yes")
        self.assertEqual((self.names(), self.names("--dropped")), (["default"], ["etcd@2"]))
        self.assertIn("no keyspace", self.refusal("--keyspace", "etcd@2", "get", "k"))
        self.restart()
        self.cluster.healthy_status()
        self.assertEqual(self.etcd.everything(), {})
        self.assertIn("--replace", self.refusal("keyspace", "undrop", "etcd"))
        self.kvctl("keyspace", "undrop", "etcd", "--replace")
        self.assertEqual(self.etcd.everything(), saved)
        self.check_compacted(last)
        self.kvctl("keyspace", "drop", "etcd@3", "--yes", "--purge")
        self.assertIn("--dropped", self.refusal("keyspace", "undrop", "etcd", "--into", "gone"))


class Rollback(Case):
    def test_a_watch_from_an_abandoned_history_is_told(self):
        self.start(3)
        shared = self.etcd.put(b"k")
        data = [node.data for node in self.cluster.nodes]
        self.restart(lambda: [shutil.copytree(one, one.with_name("cold")) for one in data])
        abandoned = self.etcd.put(b"k")
        position = self.kvctl("timestamp").stdout.split()[0]

        def put_back():
            for one in data:
                shutil.rmtree(one)
                one.with_name("cold").rename(one)

        self.restart(put_back)
        later = self.etcd.put(b"k")
        self.assertIn("abandoned", self.refusal("watch", "--from", position))
        self.assertIn("abandoned", self.refusal("get", "k", "--at", position))
        with self.assertRaisesRegex(Refused, "compacted"):
            self.etcd.everything(revision=abandoned)
        self.assertIn("k", self.etcd.everything(revision=later - 1))
        self.check_compacted(abandoned)
        with self.etcd.watch(key=b"k", start_revision=shared + 1) as results:
            self.assertEqual(int(next(results)["events"][0]["kv"]["mod_revision"]), later)


if __name__ == "__main__":
    unittest.main()
