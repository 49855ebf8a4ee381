#!/usr/bin/env python3
"""`kvctl watch` against real nodes, and with it the C++ client's watches.

usage: ops_watch_test.py BIN_DIRECTORY [TEST...]
"""

import itertools
import json
import pathlib
import re
import select
import signal
import subprocess
import unittest

import harness
from harness import wait_for

harness.start()
USAGE = 2  # kvctl's exit code
_numbers = itertools.count()


class Watcher:
    """A `kvctl watch -o json` that has been accepted by a node."""

    def __init__(self, test, cluster, *arguments, nodes=None):
        self.out = cluster.directory / f"watch-{next(_numbers)}.out"
        self.err = self.out.with_suffix(".err")
        with self.out.open("w") as out, self.err.open("w") as err:
            self.process = subprocess.Popen(
                [harness.program("kvctl"), "--endpoints", cluster.endpoints(nodes), "watch", "-v",
                 "-o", "json", *arguments], stdout=out, stderr=err)
        test.addCleanup(self.process.wait)
        test.addCleanup(self.process.kill)
        wait_for("the watch to begin", self.err.read_text)
        test.assertIn("watching after", self.err.read_text())

    def events(self):
        return [json.loads(line) for line in self.out.read_text().split("\n")[:-1]]

    def wait_for(self, count):
        wait_for(f"{count} events", lambda: len(self.events()) >= count, seconds=30)
        return self.events()

    def interrupt(self):
        self.process.send_signal(signal.SIGINT)
        return self.process.wait(timeout=30), self.err.read_text()


def summary(events):
    return [(event["kind"], event["key_text"], event.get("value_text")) for event in events]


class OneNode(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = harness.start_cluster(cls.addClassCleanup, 1)
        cls.kvctl = cls.cluster.kvctl

    def now(self):
        return self.kvctl("timestamp").stdout.strip()

    def watch(self, *arguments):
        return [json.loads(line)
                for line in self.kvctl("watch", "-o", "json", *arguments).stdout.splitlines()]

    def test_a_key_a_prefix_and_a_range_in_every_format(self):
        since = self.now()
        first = self.cluster.json("put", "f/a", "007")["version"]
        self.kvctl("put", "f/ab", "x\ty")
        self.kvctl("delete", "f/a")
        put, deleted = self.watch("f/a", "--from", since, "--count", "2", "--previous")
        self.assertEqual((put["timestamp"], put["value_text"]), (first, "007"))
        self.assertEqual((deleted["kind"], deleted["previous_value_text"],
                          deleted["previous_version"]), ("deleted", "007", first))
        self.assertEqual(summary(self.watch("--prefix", "f/", "--from", first, "--count", "2")),
                         [("put", "f/ab", "x\ty"), ("deleted", "f/a", None)])
        ranged = ("watch", "--start", "f/aa", "--end", "f/b", "--from", since, "--count", "1")
        self.assertRegex(self.kvctl(*ranged).stdout, r"^\d{18}\tput\tf/ab\tx\\ty\n$")
        self.assertRegex(self.kvctl(*ranged, "-o", "table").stdout,
                         r"^TIMESTAMP +EVENT +KEY +VALUE\n\d{18} +put +f/ab +x\\ty\n$")

    def test_a_snapshot_an_expiry_and_resuming_after_ctrl_c(self):
        self.kvctl("put", "s/old", "1")
        watcher = Watcher(self, self.cluster, "--prefix", "s/", "--snapshot")
        self.kvctl("put", "s/brief", "2", "--ttl", "1s")
        self.assertEqual(summary(watcher.wait_for(3)), [
            ("snapshot", "s/old", "1"), ("put", "s/brief", "2"), ("expired", "s/brief", None)])
        code, said = watcher.interrupt()
        self.assertEqual(code, 0, said)
        self.kvctl("put", "s/missed", "3")
        position = re.search(r"resume with --from (\d+)", said)[1]
        self.assertEqual(summary(self.watch("--prefix", "s/", "--from", position, "--count", "1")),
                         [("put", "s/missed", "3")])

    def test_ctrl_c_loses_no_output_when_the_pipe_is_full(self):
        since = self.now()
        rows = [[f"pipe/{i:03}", "x" * 1000] for i in range(300)]
        batch = self.cluster.directory / "batch"
        batch.write_text("".join(f"put {key} {value}\n" for key, value in rows))
        self.kvctl("batch", "-f", batch)
        process = subprocess.Popen(
            [harness.program("kvctl"), "--endpoints", self.cluster.endpoints(), "watch", "--prefix",
             "pipe/", "--from", since], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        self.addCleanup(process.kill)
        status = pathlib.Path(f"/proc/{process.pid}/status")
        self.assertTrue(select.select([process.stdout], [], [], 30)[0])
        wait_for("a blocked write", lambda: "State:\tS" in status.read_text())
        process.send_signal(signal.SIGINT)
        wait_for("the signal's delivery", lambda: re.search(r"ShdPnd:\t0+\n", status.read_text()))
        out, said = process.communicate(timeout=30)
        self.assertIn("resume with --from", said)
        self.assertEqual([line.split("\t")[2:] for line in out.splitlines()], rows)

    def test_a_transaction_in_fragments_arrives_whole(self):
        since = self.now()
        batch = self.cluster.directory / "batch"
        batch.write_text("".join(f"put big/{i:02} {'x' * 200_000}\n" for i in range(25)))
        version = self.cluster.json("batch", "-f", batch)["version"]
        events = self.watch("--prefix", "big/", "--from", since, "--count", "1")
        self.assertEqual([(one["key_text"], one["timestamp"], len(one["value_text"]))
                          for one in events],
                         [(f"big/{i:02}", version, 200_000) for i in range(25)])

    def test_each_shard_has_its_own_checkpoints(self):
        self.kvctl("keyspace", "create", "parts")
        shard = self.cluster.json("shard", "list", "--keyspace", "parts")["shards"][0]["group_id"]
        self.kvctl("shard", "split", shard, "--at", "m")
        watcher = Watcher(self, self.cluster, "--keyspace", "parts", "--per-shard", "--checkpoints")
        version = int(self.cluster.json("--keyspace", "parts", "put", "z", "1")["version"])
        wait_for("a checkpoint of each part", lambda: {0, 1} == {
            one["part"] for one in watcher.events()
            if one["kind"] == "checkpoint" and int(one["timestamp"]) >= version})
        self.assertEqual([one["part"] for one in watcher.events() if one["kind"] == "put"], [1])

        self.kvctl("keyspace", "drop", "parts", "--yes")
        self.assertEqual(watcher.process.wait(timeout=30), 1)
        self.assertIn("KEYSPACE_NOT_FOUND", watcher.err.read_text())

    def test_a_start_that_is_too_old(self):
        result = self.kvctl("watch", "k", "--from", "2020-01-01T00:00:00Z", "-v", check=False)
        self.assertEqual((result.returncode, result.stdout), (1, ""))
        self.assertIn("TIMESTAMP_TOO_OLD", result.stderr)
        self.assertIn("--snapshot", result.stderr)

    def test_mistakes(self):
        for words, code, expected in (
                (["k", "--prefix", "p"], USAGE, "only one of"),
                ([""], USAGE, "KEY is empty"),
                (["k", "--from", "0"], USAGE, "--snapshot"),
                (["k", "--from", "yesterday"], USAGE, "yesterday"),
                (["k", "--from", "2200-01-01T00:00:00Z"], USAGE, "future"),
                (["k", "--at", self.now()], USAGE, "--from"),
                (["--start", "b", "--end", "a"], USAGE, "error:"),
                (["--keyspace", "missing"], 1, "kvctl keyspace list")):
            with self.subTest(words):
                result = self.kvctl("watch", *words, check=False)
                self.assertEqual((result.returncode, result.stdout), (code, ""), result.stderr)
                self.assertIn(expected, result.stderr)
        nobody = [f"127.0.0.1:{harness.free_ports(1)[0]}"]
        self.assertEqual(self.kvctl("watch", "k", endpoints=nobody, check=False).returncode, 5)


class Failover(harness.Cluster):
    FLAGS = harness.TOLERATE_SLOW_DISK

    def test_a_part_whose_shard_is_down_is_reported(self):
        self.form(3)
        self.kvctl("keyspace", "create", "lone", "--replicas", "1", "--partitioning", "hash",
                   "--shards", "3")
        watcher = Watcher(self, self, "--keyspace", "lone", "--per-shard", nodes=self.nodes[:1])
        self.nodes[2].end()

        def is_reported():
            self.kvctl("timestamp", nodes=self.nodes[:1], check=False)
            return "is more than 5 s behind the others" in watcher.err.read_text()

        wait_for("the warning", is_reported, pause=0.5)
        self.assertEqual(watcher.err.read_text().count("behind the others"), 1)

    def test_a_watch_continues_through_a_split_a_paused_node_and_a_killed_node(self):
        self.form(3)
        watcher = Watcher(self, self, "--prefix", "w/")
        writer = harness.Writer(self.shell("--timeout", "30s"))
        self.addCleanup(writer.stop)
        writer.wait_for_more(20)
        self.kvctl("shard", "split", str(harness.GROUP), "--at", writer.key(10))
        writer.wait_for_more(20)

        self.nodes[0].send(signal.SIGSTOP)
        writer.wait_for_more(20)
        watcher.wait_for(len(writer.acknowledged))
        self.assertIn("did not respond", watcher.err.read_text())
        self.nodes[0].send(signal.SIGCONT)
        self.nodes[1].end()
        writer.wait_for_more(20)
        writer.stop()

        rows = self.rows("w/")
        events = watcher.wait_for(len(rows))
        self.assertEqual(summary(events), [("put", key, value) for key, value in rows.items()])
        timestamps = [int(event["timestamp"]) for event in events]
        self.assertEqual(timestamps, sorted(set(timestamps)))
        self.assertEqual(watcher.interrupt()[0], 0)

    def test_a_watch_does_not_resume_in_a_later_keyspace_of_the_same_name(self):
        self.form(1)
        self.kvctl("keyspace", "create", "again")
        watcher = Watcher(self, self, "--keyspace", "again")
        watcher.process.send_signal(signal.SIGSTOP)
        self.nodes[0].end()
        self.start(self.nodes[0])
        self.healthy_status()
        self.kvctl("keyspace", "drop", "again", "--yes")
        self.kvctl("keyspace", "create", "again")
        watcher.process.send_signal(signal.SIGCONT)
        self.assertNotEqual(watcher.process.wait(timeout=30), 0)
        self.assertIn("a keyspace that was dropped", watcher.err.read_text())


if __name__ == "__main__":
    unittest.main()
