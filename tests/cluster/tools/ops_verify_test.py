#!/usr/bin/env python3
"""kvctl verify and the automatic check on real clusters, with the runbook of docs/verify.md.

usage: ops_verify_test.py BIN_DIRECTORY [TEST...]
"""

import json
import re
import shlex
import signal
import subprocess
import time
import unittest

import harness
from harness import Writer, wait_for

harness.start()
FAILED, USAGE, INCOMPLETE, DIFFERS = 1, 2, 5, 9  # exit codes
MANUAL = (harness.REPOSITORY / "docs/verify.md").read_text()


class VerifyCase(harness.Cluster):
    def verify(self, *words, code=0, **options):
        done = self.kvctl("verify", *words, check=False, **options)
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        return done

    def results(self, *words, code=0):
        """The rows of the plain output, without shard, keyspace and index."""
        lines = self.verify(*words, code=code).stdout.splitlines()
        return [tuple(line.split("\t")[3:]) for line in lines]

    def fill(self, keyspace, count, value="v"):
        rows = "".join(f"key{number:04},{value}\n" for number in range(count))
        harness.run(harness.program("kvctl"), "--endpoints", self.endpoints(), "import",
                    "--keyspace", keyspace, input="key,value\n" + rows)

    def node_with_id(self, number):
        members = self.json("member", "list")["members"]
        address = next(one["address"] for one in members if one["node_id"] == str(number))
        return next(node for node in self.nodes if node.address == address)

    def wait_until_healthy(self):
        self.healthy_status()

    def flush_and_stop(self, number, *groups):
        node = self.node_with_id(number)
        for group in groups:
            # A check that finds the replica equal shows that it has applied everything.
            wait_for("the replica to catch up",
                     lambda: self.kvctl("verify", "--shard", group, check=False).returncode == 0)
            self.kvctl("group", "snapshot", group, f"n{number}")
        node.end(signal.SIGTERM)
        self.assertEqual(node.process.returncode, 0)
        return node

    def alter(self, node, group, keyspace_id, *keys):
        harness.run(harness.program("../tests/alter_replica"), node.data / "groups" / group,
                    keyspace_id, *keys)

    def restart(self, node):
        self.start(node)
        self.wait_ready([node])


class Manual(VerifyCase):
    FLAGS = ("--verify-interval", "0")

    def test_a_healthy_cluster_mistakes_and_missing_nodes(self):
        self.form(3)
        self.kvctl("keyspace", "create", "users", "--partitioning", "hash", "--shards", "2")
        self.fill("users", 500)
        self.wait_until_healthy()
        writer = Writer(self.shell())
        self.addCleanup(writer.stop)
        writer.wait_for_more(20)
        report = json.loads(self.verify("-o", "json").stdout)
        writer.stop()
        self.check_writers(writer)
        self.assertEqual(report["result"], "equal")
        self.assertEqual([shard["keyspace"] for shard in report["shards"]],
                         ["", "default", "users", "users"])
        for shard in report["shards"]:
            self.assertGreater(int(shard["bytes_read"]), 0)
            self.assertEqual([one["result"] for one in shard["replicas"]], ["equal"] * 3)
        self.assertEqual(len(self.results("--keyspace", "users")), 2)

        for words, code, message in [
                (["--shard", "99"], FAILED, "no shard 99"), (["--shard", "0"], USAGE, "no shard 0"),
                (["--shard", "x"], USAGE, "--shard"), (["--rate", "1KiB"], USAGE, "at least 1MiB"),
                (["--keyspace", "nope"], FAILED, "no keyspace nope"),
                (["--keyspace", "users", "--shard", "2"], FAILED, "no shard 2"),
                (["--keyspace", "users", "--shard", "1"], FAILED, "no shard 1"),
                (["backups"], USAGE, "backups")]:
            with self.subTest(words):
                done = self.verify(*words, code=code)
                self.assertIn(message, done.stderr)
                self.assertEqual(done.stdout, "")

        # An interrupted check frees its captures long before they would time out.
        self.fill("default", 100, "x" * 100_000)
        with subprocess.Popen([harness.program("kvctl"), "--endpoints", self.endpoints(), "verify",
                               "--shard", "2", "--rate", "1MiB"]) as slow:
            wait_for("a capture", lambda: self.nodes[1].metric("flotilla_verify_captures") == 1)
            slow.kill()
        wait_for("its release", lambda: self.nodes[1].metric("flotilla_verify_captures") == 0, 6)

        self.node_with_id(3).end()
        done = self.verify("--shard", "2", code=INCOMPLETE)
        self.assertIn("incomplete: no difference was found", done.stderr)
        self.assertRegex(done.stdout, r"n1,n2\tequal\t.*\n.*n3\tnot-checked\t.*does not respond\n")

    def test_the_runbook_replaces_a_leader_that_differs(self):
        self.form(3)
        self.kvctl("keyspace", "create", "users", "--partitioning", "hash")
        users = next(one for one in self.json("keyspace", "list")["keyspaces"]
                     if one["name"] == "users")
        for keyspace in ("default", "users"):
            self.fill(keyspace, 300)
        node = self.flush_and_stop(3, "2", "3")
        self.alter(node, "2", "1", "key0100", "key0101", "key0102", "key0250")
        self.alter(node, "3", users["id"], "key0007")
        self.restart(node)
        self.wait_until_healthy()
        self.assertEqual(self.results("--shard", "2", code=DIFFERS)[1:],
                         [("n3", "differs", "3 keys from key0100 to key0102"),
                          ("n3", "differs", "key key0250")])
        report = json.loads(self.verify("--keyspace", "users", "-o", "json", code=DIFFERS).stdout)
        [difference] = report["shards"][0]["replicas"][2]["differences"]
        self.assertEqual((report["result"], difference["first_key_text"], difference["count"]),
                         ("differs", "key0007", "1"))
        self.assertEqual(difference["first_slot"], difference["last_slot"])
        self.assertEqual([self.kvctl("get", "key0250", "--consistency", "eventual",
                                     nodes=[one]).stdout for one in (node, *self.others(node))],
                         ["altered", "v", "v"])
        self.kvctl("keyspace", "drop", "users", "--yes", "--purge")

        wait_for("the bad replica to lead", lambda: self.kvctl(
            "leader", "transfer", "n3", "--group", "2", check=False).returncode == 0)
        self.kvctl(*shlex.split(re.search(r"`kvctl (replica remove [^`]*)`", MANUAL)[1]))
        wait_for("a new replica", lambda: len(self.json(
            "shard", "list", "--keyspace", "default")["shards"][0]["voters"]) == 3)
        self.assertEqual(self.results("--shard", "2")[0][:2], ("n1,n2,n3", "equal"))
        self.wait_until_healthy()
        self.assertEqual(set(self.rows().values()), {"v"})

    def test_shards_that_merge_during_a_check_are_listed_once(self):
        self.form(1)
        self.fill("default", 50, "x" * 100_000)
        self.kvctl("shard", "split", "2", "--at", "key0045")
        with subprocess.Popen([harness.program("kvctl"), "--endpoints", self.endpoints(), "verify",
                               "--keyspace", "default", "--rate", "1MiB"],
                              stdout=subprocess.PIPE, text=True) as slow:
            wait_for("a capture", lambda: self.nodes[0].metric("flotilla_verify_captures") == 1)
            self.kvctl("shard", "merge", "2")
            listed = slow.communicate(timeout=60)[0]
        self.assertRegex(listed, r"\A2\tdefault\t\d+\tn1\tequal\t.*\n\Z")
        self.assertEqual(slow.returncode, 0)

    def test_an_index_that_contradicts_its_versions(self):
        self.form(1)
        self.kvctl("keyspace", "create", "objects", "--revisions")
        self.fill("objects", 300)
        keyspace = next(one for one in self.json("keyspace", "list")["keyspaces"]
                        if one["name"] == "objects")
        # The index is built in the background, and copies an alteration that precedes it.
        for number in range(100, 110):
            node = self.flush_and_stop(1, "3")
            self.alter(node, "3", keyspace["id"], f"key{number:04}")
            self.restart(node)
            if self.kvctl("verify", "--shard", "3", check=False).returncode == DIFFERS:
                break
            time.sleep(1)
        self.assertRegex(self.verify("--shard", "3", code=DIFFERS).stdout, "corrupt.*version index")


class Automatic(VerifyCase):
    FLAGS = ("--verify-interval", "2s")

    def test_it_reports_a_corrupt_replica_until_the_node_is_replaced(self):
        self.form(3)
        self.fill("default", 3000, "value" * 10)
        node = self.flush_and_stop(2, "2")
        table = max((node.data / "groups/2/db").glob("*.sst"), key=lambda one: one.stat().st_size)
        with open(table, "r+b") as file:
            file.seek(table.stat().st_size // 3)
            file.write(b"damage")
        self.restart(node)
        witness = self.others(node)[0]
        wait_for("the alert's metric",
                 lambda: witness.metric("flotilla_verify_differing_replicas") == 1)
        problem = "the replica of shard 2 on node 2 is corrupt"
        self.assertIn(problem, self.kvctl("status", check=False).stdout)
        wait_for("the log line", lambda: problem in witness.log())
        report = self.verify(code=DIFFERS).stdout
        self.assertRegex(report, rf"n2\tcorrupt\t.*{table.name}")
        self.assertNotIn("empty its data directory", report)

        node.end()
        self.kvctl("member", "remove", "2")
        wait_for("the alert to end",
                 lambda: witness.metric("flotilla_verify_differing_replicas") == 0)
        self.assertGreater(sum(one.metric("flotilla_verify_checks_total")
                               for one in self.others(node)), 0)

    def test_bad_options_are_refused(self):
        for flag, value in [("--verify-interval", "10ms"), ("--verify-rate", "0")]:
            done = subprocess.run([harness.program("kvd"), "--data-dir", self.directory,
                                   "--bootstrap-expect", "1", "--check-config", flag, value],
                                  capture_output=True, text=True, timeout=60)
            self.assertEqual(done.returncode, USAGE)
            self.assertRegex(done.stderr, f"{flag}.*at least 1")


if __name__ == "__main__":
    unittest.main()
