#!/usr/bin/env python3
"""`kvctl lease`, `lock` and `elect` against real nodes, and with them the C++ client's.

usage: ops_lease_test.py BIN_DIRECTORY [TEST...]
"""

import itertools
import json
import pathlib
import re
import signal
import subprocess
import unittest

import harness
from harness import wait_for

harness.start()
USAGE, NOT_FOUND, CONFLICT, UNAVAILABLE = 2, 3, 4, 5  # kvctl's exit codes
_numbers = itertools.count()


class Background:
    """A kvctl that runs beside the test, without a terminal."""

    def __init__(self, test, cluster, *arguments):
        self.out = cluster.directory / f"kvctl-{next(_numbers)}.out"
        self.err = self.out.with_suffix(".err")
        with self.out.open("w") as out, self.err.open("w") as err:
            self.process = subprocess.Popen(
                [harness.program("kvctl"), "--endpoints", cluster.endpoints(), *arguments],
                stdin=subprocess.DEVNULL, stdout=out, stderr=err, start_new_session=True)
        test.addCleanup(self.process.wait)
        test.addCleanup(self.process.kill)

    def lines(self, count=1):
        wait_for(f"{count} lines of {self.process.args}",
                 lambda: self.out.read_text().count("\n") >= count, seconds=30)
        return self.out.read_text().splitlines()

    def end(self, how=None):
        if how:
            self.process.send_signal(how)
        return self.process.wait(timeout=30)


def contenders(cluster, name):
    return [one["value_text"] for one in cluster.json("lock", "show", name)["contenders"]]


def wait_for_contenders(cluster, name, values):
    wait_for(f"the contenders {values}", lambda: contenders(cluster, name) == values, seconds=30)


def is_running(pid):
    try:
        return pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[0] != "Z"
    except OSError:
        return False


class OneNode(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = harness.start_cluster(cls.addClassCleanup, 1)
        cls.kvctl = cls.cluster.kvctl

    def background(self, *arguments):
        return Background(self, self.cluster, *arguments)

    def grant(self, ttl):
        return self.kvctl("lease", "grant", ttl).stdout.strip()

    def assert_fails(self, words, code, expected):
        result = self.kvctl("-v", *words, check=False)
        self.assertEqual((result.returncode, result.stdout), (code, ""), (words, result.stderr))
        self.assertIn(expected, result.stderr)

    def test_revoking_deletes_the_attached_keys(self):
        lease = self.grant("1h")
        self.kvctl("put", "r/a", "1", "--lease", lease)
        self.kvctl("cas", "r/b", "2", "--if-absent", "--lease", lease)
        # Without a letter, it would be decimal.
        hexadecimal = re.sub(r"^(?=\d+$)", "0x", f"{int(lease):016x}")
        self.kvctl("put", "r/a", "1", "--lease", hexadecimal)
        shown = self.cluster.json("lease", "show", hexadecimal)
        self.assertEqual((shown["lease_id"], shown["ttl_ms"]), (lease, "3600000"))
        self.assertEqual([one["key_text"] for one in shown["keys"]], ["r/a", "r/b"])
        for output in ("json", "plain", "table"):
            self.assertIn(lease, self.kvctl("lease", "list", "-o", output).stdout)
        self.kvctl("lease", "revoke", lease)
        self.assertEqual(self.cluster.rows("r/"), {})
        for words in (["lease", "show"], ["lease", "revoke"], ["lease", "keep-alive"],
                      ["put", "r/a", "1", "--lease"]):
            self.assert_fails([*words, lease], 1, "LEASE_NOT_FOUND")

    def test_only_a_lease_that_is_kept_alive_outlasts_its_ttl(self):
        kept = self.grant("2s")
        keeper = self.background("lease", "keep-alive", kept)
        self.kvctl("put", "e/kept", "1", "--lease", kept)
        self.kvctl("put", "e/left", "1", "--lease", self.grant("2500ms"))
        wait_for("the expiry", lambda: "e/left" not in self.cluster.rows("e/"))
        self.assertEqual(self.cluster.rows("e/"), {"e/kept": "1"})
        self.kvctl("lease", "revoke", kept)
        self.assertEqual(keeper.end(), 1)

    def test_the_command_passes_on_its_arguments_and_exit_code(self):
        result = self.kvctl("lock", "run", "code", "--", "sh", "-c", 'printf "%s|" "$@"; exit 42',
                            "sh", "-o", "", "[a,b]", "--", "--x=", "get", check=False)
        self.assertEqual((result.returncode, result.stdout), (42, "-o||[a,b]|--|--x=|get|"))
        self.assert_fails(["lock", "run", "code", "--", "no-such-program"], 127, "cannot run")
        self.assertEqual(contenders(self.cluster, "code"), [])

    def test_waiters_are_served_in_order(self):
        queue, started = [], {}
        for name in "abcd":
            script = "echo $FLOTILLA_LOCK_TOKEN" + ("; sleep 60" if name == "a" else "")
            started[name] = self.background("lock", "run", "queue", "--value", name, "--",
                                            "sh", "-c", script)
            queue.append(name)
            wait_for_contenders(self.cluster, "queue", queue)
        for wait in ("0", "100ms"):
            self.assert_fails(["lock", "run", "queue", "--wait", wait, "--", "echo", "ran"],
                              CONFLICT, "is held by lease")
        self.assertEqual(started["c"].end(signal.SIGINT), 1)
        self.assertEqual(contenders(self.cluster, "queue"), ["a", "b", "d"])
        self.assertEqual([started[name].out.read_text() for name in "bcd"], ["", "", ""])

        observer = self.background("elect", "queue", "--observe", "--count", "3")
        observer.lines()
        self.assertEqual(started["a"].end(signal.SIGTERM), 128 + signal.SIGTERM)
        self.assertEqual([started["b"].end(), started["d"].end(), observer.end()], [0, 0, 0])
        self.assertEqual(observer.lines(), ["a", "b", "d"])
        tokens = [int(started[name].lines()[0]) for name in "abd"]
        self.assertEqual(tokens, sorted(set(tokens)))

    def test_other_keys_under_a_locks_name_are_no_contenders_and_stay(self):
        alive = f"{int(self.grant('1h')):016x}"
        strays = {f"strays/{suffix}": "stray"
                  for suffix in (alive, "3fa9c2d47b10e865", "000000000000000A", "0" * 16, "x")}
        versions = {key: self.cluster.json("put", key, "stray")["version"] for key in strays}
        self.assertEqual(contenders(self.cluster, "strays"), [])
        leader = self.background("elect", "strays", "real")
        leader.lines()
        observed = self.kvctl("elect", "strays", "--observe", "--count", "1").stdout
        self.assertEqual((observed, leader.end(signal.SIGINT)), ("real\n", 0))
        self.assertEqual(self.cluster.rows("strays/"), strays)
        key = f"strays/{alive}"
        self.assert_fails(["put", "k", "v", "--fence", f"default:{key}:{versions[key]}"],
                          CONFLICT, "LOCK_LOST")

    def test_a_holder_stops_when_its_key_is_deleted(self):
        for words in (["lock", "run", "broken", "--ttl", "1h", "--", "sh", "-c", "echo; sleep 60"],
                      ["elect", "broken", "--ttl", "1h"]):
            holder = self.background(*words)
            holder.lines()
            self.kvctl("delete", "--prefix", "broken/")
            self.assertEqual(holder.end(), CONFLICT)
            self.assertIn("its key was deleted", holder.err.read_text())

    def test_a_restored_lock_is_free_and_its_leased_keys_stay(self):
        self.kvctl("keyspace", "create", "source")
        self.kvctl("--keyspace", "source", "put", "k", "v", "--lease", lease := self.grant("1h"))
        self.background("--keyspace", "source", "elect", "held", "original").lines()
        backup = self.cluster.directory / "backup"
        self.kvctl("backup", "create", backup)
        self.kvctl("restore", backup, "--keyspace", "source", "--into", "copy")
        self.kvctl("--keyspace", "copy", "lock", "run", "held", "--wait", "0", "--", "true")
        self.kvctl("lease", "revoke", lease)
        self.assertEqual([self.kvctl("--keyspace", name, "get", "k", check=False).returncode
                          for name in ("source", "copy")], [NOT_FOUND, 0])

    def test_a_fence_is_refused_once_its_keyspace_is_asynchronous(self):
        self.kvctl("keyspace", "create", "switched")
        leader = self.background("--keyspace", "switched", "elect", "l", "-o", "json")
        fence = json.loads(leader.lines()[0])["fence"]
        self.kvctl("keyspace", "alter", "switched", "--replication", "async")
        self.assert_fails(["put", "k", "v", "--fence", fence], USAGE, "synchronously")

    def test_a_paused_holder_cannot_write_and_its_command_is_killed(self):
        holder = self.background(
            "lock", "run", "a b:c", "--ttl", "2s", "--kill-after", "100ms", "--", "sh", "-c",
            "trap '' TERM; sleep 60 & echo $FLOTILLA_FENCE $!; wait")
        fence, grandchild = holder.lines()[0].split()
        batch, rows = self.cluster.directory / "batch", self.cluster.directory / "rows.csv"
        batch.write_text("put p/batch 1\n")
        rows.write_text("key,value\np/import,1\n")
        writes = (["put", "p/gone", "1"], ["delete", "p/gone"], ["delete", "--prefix", "p/"],
                  ["put", "p/put", "1"], ["cas", "p/put", "2", "--if-exists"],
                  ["batch", "-f", batch], ["import", rows], ["txn", "-c", "put p/txn 1; commit"],
                  ["txn", "--then", "put p/then 1"])
        for words in writes:
            self.kvctl(*words, "--fence", fence)
        before = self.cluster.json("scan", "--prefix", "p/")
        self.assertEqual(before["count"], "5")

        holder.process.send_signal(signal.SIGSTOP)
        successor = self.background("elect", "a b:c", "-o", "json")
        elected = json.loads(successor.lines()[0])
        for words in writes:
            self.assert_fails([*words, "--fence", fence], CONFLICT, "LOCK_LOST")
        self.assertEqual(self.cluster.json("scan", "--prefix", "p/"), before)
        self.assertEqual(holder.end(signal.SIGCONT), CONFLICT)
        wait_for("the end of the command's child", lambda: not is_running(grandchild), seconds=10)

        self.kvctl("put", "p/put", "3", "--fence", elected["fence"])
        self.assertEqual(successor.end(signal.SIGINT), 0)
        self.assertEqual(contenders(self.cluster, "a b:c"), [])

    def test_the_commands_children_end_with_a_killed_holder(self):
        holder = self.background("lock", "run", "killed", "--", "sh", "-c",
                                 "sleep 60 & sleep 0.5; echo $!; wait")
        grandchild = holder.lines()[0]
        holder.end(signal.SIGKILL)
        wait_for("the end of the command's child", lambda: not is_running(grandchild), seconds=10)

    def test_a_holder_that_was_paused_blames_no_node(self):
        holder = self.background("elect", "paused", "--ttl", "3s")
        holder.lines()
        holder.process.send_signal(signal.SIGSTOP)
        wait_for_contenders(self.cluster, "paused", [])
        self.assertEqual(holder.end(signal.SIGCONT), CONFLICT)
        self.assertNotIn(self.cluster.endpoints(), holder.err.read_text())

    def test_mistakes(self):
        for words, expected in ((["lease", "grant", "30"], "unit"),
                                (["lease", "grant", "10ms"], "error:"),
                                (["put", "k", "v", "--lease", ""], "error:"),
                                (["put", "k", "v", "--lease", "0"], "kvctl lease grant"),
                                (["put", "k", "v", "--lease", "1", "--ttl", "1s"], "not both"),
                                (["put", "k", "v", "--fence", ""], "FLOTILLA_FENCE"),
                                (["delete", "k", "--fence", "12345"], "not a fence"),
                                (["lock", "run", "name"], "COMMAND"),
                                (["lock", "run", "name", "ls", "-l"], "put `--` before"),
                                (["lock", "run", "", "--", "true"], "name"),
                                (["lock", "run", "name", "--wait", "", "--", "true"], "--wait"),
                                (["elect", "name", "value", "--observe"], "excludes")):
            with self.subTest(words):
                self.assert_fails(words, USAGE, expected)

    def test_commands_over_all_keyspaces_cope_with_the_leases_keyspace(self):
        self.grant("1h")
        self.assertIn("@leases", self.kvctl("keyspace", "list").stdout)
        self.cluster.healthy_status()
        for words in (["keyspace", "show", "@leases"], ["shard", "list"], ["group", "list"],
                      ["vacuum", "run"], ["vacuum", "status"], ["verify"]):
            self.kvctl(*words)
        for words in (["scan"], ["put", "k", "v"], ["export"], ["count"], ["watch"]):
            self.assert_fails(["--keyspace", "@leases", *words], USAGE, "kvctl lease list")


class Failover(harness.Cluster):
    FLAGS = harness.TOLERATE_SLOW_DISK

    def test_a_holder_and_its_waiters_outlast_their_node_but_not_the_quorum(self):
        self.form(3)
        candidates = []
        for name in "abc":
            candidates.append(Background(self, self, "elect", "leader", name, "--ttl", "6s"))
            wait_for_contenders(self, "leader", list("abc"[:len(candidates)]))
        first, second, third = candidates
        self.nodes[0].send(signal.SIGSTOP)
        self.assertEqual(first.end(signal.SIGINT), 0)
        self.assertRegex(second.lines()[0], r"^elected\t\d+\t\d+\tdefault:leader/")
        self.assertEqual(contenders(self, "leader"), ["b", "c"])

        self.nodes[1].end()
        self.assertEqual(second.end(), CONFLICT)
        self.assertIn("was not renewed within its TTL", second.err.read_text())
        self.assertEqual((third.end(), third.out.read_text()), (UNAVAILABLE, ""))


if __name__ == "__main__":
    unittest.main()
