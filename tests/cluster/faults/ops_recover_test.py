#!/usr/bin/env python3
"""`kvctl recover` on real clusters: the runbooks of docs/recovery.md, and an operator's mistakes.

usage: ops_recover_test.py BIN_DIRECTORY [TEST...]
"""

import json
import signal
import socket
import subprocess
import unittest

import harness
from harness import Writer, wait_for

harness.start()
FAILED, USAGE, UNAVAILABLE = 1, 2, 5  # exit codes


class Recover(harness.Cluster):
    def recover(self, dead, *flags, **options):
        return self.kvctl("recover", "--dead", self.endpoints(dead), *flags, **options)

    def refusal(self, code, *words):
        result = self.kvctl(*words, check=False)
        self.assertEqual((result.returncode, result.stdout), (code, ""), result.stderr)
        return result.stderr

    def wait_until_replicated(self):
        wait_for("all replicas", lambda: harness.caught_up(self.json("group", "list"), lag_max=0))

    def test_a_lost_majority_is_recovered_and_replaced(self):
        self.form(3)
        self.kvctl("keyspace", "create", "orders", "--partitioning", "hash", "--shards", "4")
        self.kvctl("keyspace", "create", "events", "--replication", "async")
        writer = Writer(self.shell("--keyspace", "orders"), keyspace="orders")
        self.addCleanup(writer.stop)
        writer.wait_for_more(200)
        writer.stop()
        self.wait_until_replicated()
        survivor, *dead = self.nodes
        for node in dead:
            node.end()
        self.assertIn("kvctl recover", self.refusal(UNAVAILABLE, "--timeout", "3s", "get", "k"))

        preview = json.loads(self.recover(dead, "--dry-run", "-o", "json").stdout)
        self.assertEqual((len(preview["shards"]), preview["async_keyspaces"]), (6, ["events"]))
        self.assertFalse(any(one["lost"] for one in [preview["directory"], *preview["shards"]]))
        self.refusal(UNAVAILABLE, "--timeout", "1s", "get", "k")
        report = json.loads(self.recover(dead, "--yes", "-o", "json").stdout)
        self.assertEqual(report["shards"], preview["shards"])
        self.check_writers(writer)
        self.kvctl("put", "after", "1")
        self.assertIn("nothing to do", self.recover(dead, "--yes").stderr)

        self.start(dead[0])
        self.assertNotEqual(dead[0].process.wait(timeout=30), 0)
        self.assertRegex(dead[0].log(), "cannot return: .*declared it dead")

        for node in dead:
            node.data.rename(node.directory / "old")
            node.start(self.join, 0)
        self.wait_ready()
        wait_for("three voters in every group", lambda: all(
            sum(replica["role"] != "learner" for replica in group["replicas"]) == 3
            for group in self.json("group", "list")["groups"]), 90)
        wait_for("the jobs to end", lambda: not self.json("job", "list")["jobs"])
        self.healthy_status()
        survivor.end()
        self.assertEqual(self.kvctl("--timeout", "20s", "get", "after").stdout.strip(), "1")
        self.check_writers(writer)

    def test_a_shard_without_a_survivor_is_filled_from_a_backup(self):
        self.form(3)
        self.kvctl("keyspace", "create", "solo", "--partitioning", "hash", "--shards", "6",
                   "--replicas", "1")
        expected = {f"k{i:03}": "old" for i in range(100)}
        rows = self.directory / "rows.csv"
        rows.write_text("key,value\n" + "".join(f"{key},old\n" for key in expected))
        self.kvctl("import", "--keyspace", "solo", rows)
        backups = self.directory / "backups"
        self.kvctl("backup", "create", backups)
        self.assertIn("no lost range", self.refusal(USAGE, "restore", backups, "--lost"))
        dead = self.nodes[1:]
        for node in dead:
            node.end()
        recovered = self.recover(dead, "--yes")
        self.assertIn("everything", recovered.stdout)
        self.assertIn("--lost", recovered.stderr)

        overwritten, deleted, *_ = sorted(expected.keys() - self.rows(keyspace="solo").keys())
        self.kvctl("--keyspace", "solo", "put", overwritten, "new")
        self.kvctl("--keyspace", "solo", "put", deleted, "new")
        self.kvctl("--keyspace", "solo", "delete", deleted)
        expected[overwritten] = "new"
        del expected[deleted]
        self.assertFalse(self.json("backup", "create", backups)["incremental"])
        self.assertEqual(self.json("backup", "prune", backups, "--keep", "0")["kept"], "2")
        self.kvctl("restore", backups, "--lost")
        self.assertEqual(self.rows(keyspace="solo"), expected)
        self.assertIn("no lost range", self.refusal(USAGE, "restore", backups, "--lost"))
        self.kvctl("backup", "create", backups)
        self.assertEqual(self.json("backup", "prune", backups, "--keep", "0")["kept"], "1")

    def test_a_survivor_is_exported_first_and_the_loss_is_reported_until_accepted(self):
        self.form(3)
        hashed = ("--partitioning", "hash", "--shards", "3")
        self.kvctl("keyspace", "create", "solo", *hashed, "--replicas", "1")
        self.kvctl("keyspace", "create", "hashed", *hashed)
        self.kvctl("keyspace", "create", "ranged", "--split-at", "k5")
        rows = self.directory / "rows.csv"
        rows.write_text("key,value\n" + "".join(f"k{i},v\n" for i in range(11_000)))
        for name in ("hashed", "ranged"):
            self.kvctl("import", "--keyspace", name, rows)
        self.kvctl("verify")  # All replicas have applied the rows.
        survivor, *dead = self.nodes
        for node in dead:
            node.end()
        for name in ("hashed", "ranged"):
            exported = self.kvctl("export", "--keyspace", name, "--consistency", "eventual")
            self.assertEqual(len(set(exported.stdout.splitlines())), 11_000)
            self.assertIn("no snapshot", exported.stderr)
        self.recover(dead, "--yes")

        def says(command):
            return "solo has lost ranges" in self.kvctl(command, nodes=[survivor],
                                                        check=False).stdout

        wait_for("the reports", lambda: says("status") and says("doctor"))
        self.assertGreater(survivor.metric("flotilla_ranges_lost"), 0)
        self.kvctl("keyspace", "alter", "solo", "--accept-loss")
        self.assertFalse(says("doctor"))
        self.assertEqual(survivor.metric("flotilla_ranges_lost"), 0)

    def test_a_keyspace_that_was_dropped_during_the_loss_is_filled_from_its_last_backup(self):
        self.form(2)
        self.kvctl("keyspace", "create", "solo", "--partitioning", "hash", "--shards", "4",
                   "--replicas", "1")
        for number in range(20):
            self.kvctl("--keyspace", "solo", "put", f"k{number}", "v")
        backups = self.directory / "backups"
        self.kvctl("backup", "create", backups)
        self.kvctl("keyspace", "drop", "solo", "--yes")
        for _ in range(5):
            self.kvctl("backup", "create", backups, "--full")
        dead = self.nodes.pop()
        dead.end()
        self.recover([dead], "--yes")
        self.kvctl("keyspace", "undrop", "solo")
        self.assertIn("lacks the lost ranges", self.kvctl("backup", "create", backups).stderr)
        restore = ("restore", backups, "--keyspace", "solo")
        self.assertIn("lacks ranges", self.kvctl(*restore, "--into", "copy").stderr)
        self.assertIn("use --lost", self.refusal(USAGE, *restore, "--replace"))
        self.kvctl("restore", backups, "--lost")
        self.assertEqual(len(self.rows(keyspace="solo")), 20)

    def test_one_restore_fills_the_ranges_of_two_recoveries(self):
        self.form(3)
        self.kvctl("keyspace", "create", "solo", "--partitioning", "hash", "--shards", "6",
                   "--replicas", "1")
        expected = {f"k{i:02}": "v" for i in range(40)}
        for key in expected:
            self.kvctl("--keyspace", "solo", "put", key, "v")
        backups = self.directory / "backups"
        for node in self.nodes[1:]:
            self.kvctl("backup", "create", backups)
            node.end()
            self.assertIn("everything", self.recover([node], "--yes").stdout)
        self.kvctl("restore", backups, "--lost")
        self.assertEqual(self.rows(keyspace="solo"), expected)

    def test_an_interruption_says_what_to_do(self):
        silent = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        silent.settimeout(30)
        command = self.enterContext(subprocess.Popen(
            [harness.program("kvctl"), "--endpoints", f"127.0.0.1:{silent.getsockname()[1]}",
             "--timeout", "30s", "recover", "--dead", "2", "--yes"],
            stderr=subprocess.PIPE, text=True))
        self.enterContext(silent.accept()[0])
        command.send_signal(signal.SIGINT)
        self.assertIn("run the command again", command.communicate(timeout=30)[1])
        self.assertEqual(command.returncode, -signal.SIGINT)

    def test_mistakes_change_nothing(self):
        self.form(3)
        self.kvctl("put", "k", "v")
        first, second, third = self.nodes
        third.end()
        for code, expected, *words in (
                (USAGE, "--dry-run", "--dead", third.address),
                (USAGE, "--dry-run", "--dead", third.address, "--yes", "--dry-run"),
                (USAGE, "neither a node ID nor an address", "--dead", "two", "--yes"),
                (FAILED, "there is no node 9", "--dead", "9", "--yes"),
                (FAILED, "is alive", "--dead", self.endpoints([second, third]), "--yes"),
                (FAILED, "is alive", "--dead", "1,2,3", "--yes")):
            with self.subTest(words):
                self.assertIn(expected, self.refusal(code, "recover", *words))
        second.send(signal.SIGSTOP)
        self.assertIn(f"at {second.address}", self.recover([third], "--yes", check=False).stderr)
        second.send(signal.SIGCONT)
        self.start(third)
        self.wait_ready()
        first.end()
        self.assertEqual(self.kvctl("--timeout", "20s", "get", "k").stdout.strip(), "v")


if __name__ == "__main__":
    unittest.main()
