#!/usr/bin/env python3
"""Replication as people set it: policies, read replicas, lag; and what a lost leader leaves behind.

usage: replication_test.py BIN_DIRECTORY [TEST...]
"""

import signal
import unittest

import harness
from harness import Writer, wait_for

harness.start()


class ReplicationTest(harness.Cluster):
    def group_of(self, keyspace):
        return next(shard["group_id"] for shard in self.json("shard", "list")["shards"]
                    if shard["keyspace"] == keyspace)

    def mode(self, group):
        """As the leader goes by it."""
        return self.json("group", "show", group)["replication"]["mode"]

    def test_a_policy_is_changed_while_clients_write(self):
        self.form(3)
        self.kvctl("keyspace", "create", "a", "--replication", "async", "--max-lag", "300ms",
                   "--at-max-lag", "refuse")
        group = self.group_of("a")
        wait_for("the leader to go by it", lambda: self.mode(group) == "async")
        shown = self.json("keyspace", "show", "a")["replication"]
        self.assertEqual((shown["mode"], shown["max_lag_ms"], shown["at_max_lag"]),
                         ("async", "300", "refuse"))
        writer = Writer(self.shell("--keyspace", "a"), keyspace="a")
        self.addCleanup(writer.stop)
        writer.wait_for_more(50)
        # Each holds from the answer on.
        for command, mode in ((("keyspace", "alter", "a", "--replication", "sync"), "sync"),
                              (("group", "set-replication", group, "async"), "async"),
                              (("group", "set-replication", group, "inherit"), "sync"),
                              (("keyspace", "alter", "a", "--replication", "async"), "async"),
                              (("keyspace", "alter", "a", "--replication", "sync"), "sync")):
            self.assertEqual(self.kvctl(*command).stderr, "")
            self.assertEqual(self.mode(group), mode, command)
            writer.wait_for_more(20)
        writer.stop()
        self.assertEqual(writer.errors, [])
        self.check_writers(writer)
        self.assertEqual(self.kvctl("group", "set-replication", "1", "async", check=False).returncode, 2)

    def test_a_learner_reads_along_and_holds_nobody_up(self):
        self.form(4)
        self.kvctl("keyspace", "create", "a", "--replicas", "3")
        group = self.group_of("a")
        shard = lambda: self.json("shard", "show", group)
        spare = next(iter({"1", "2", "3", "4"} - set(shard()["voters"])))
        self.kvctl("replica", "add", "--group", group, "--node", spare, "--learner")
        self.assertEqual(shard()["learners"], [spare])
        addresses = {one["node_id"]: one["address"] for one in self.json("member", "list")["members"]}
        node = next(node for node in self.nodes if node.address == addresses[spare])
        writer = Writer(self.shell("--keyspace", "a", nodes=self.others(node)), keyspace="a")
        self.addCleanup(writer.stop)
        writer.wait_for_more(50)
        node.send(signal.SIGSTOP)
        writer.wait_for_more(200)
        wait_for("it to be missed", lambda: self.json("group", "show", group)["silent"] == [spare])
        node.send(signal.SIGCONT)
        replica = lambda: next(one for one in self.json("group", "show", group)["replicas"]
                               if one["node_id"] == spare)
        writer.stop()
        wait_for("it to catch up", lambda: replica()["lag_entries"] == "0")
        self.check_writers(writer)
        self.kvctl("replica", "remove", "--group", group, "--node", spare)
        self.assertEqual(shard()["learners"], [])
        self.assertEqual(len(shard()["voters"]), 3)

    def test_what_was_lost_with_a_leader_can_be_written_again(self):
        self.form(3)
        self.kvctl("keyspace", "create", "a", "--replication", "async", "--max-lag", "0")
        group = self.group_of("a")
        wait_for("the leader to go by it", lambda: self.mode(group) == "async")
        number = self.json("group", "show", group)["leader_id"]
        addresses = {one["node_id"]: one["address"] for one in self.json("member", "list")["members"]}
        leader = next(node for node in self.nodes if node.address == addresses[number])
        writer = Writer(self.shell("--keyspace", "a", nodes=[leader]), keyspace="a")
        self.addCleanup(writer.stop)
        writer.wait_for_more(20)
        for node in self.others(leader):
            node.send(signal.SIGSTOP)
        # More than what is on its way when nobody answers.
        writer.wait_for_more(400)
        writer.stop()
        leader.end()
        for node in self.others(leader):
            node.send(signal.SIGCONT)
        self.kvctl("--keyspace", "a", "put", "since", "then")
        self.start(leader)
        self.wait_ready()
        lost = wait_for("the lost writes to be kept", lambda: self.json("lost-writes", "list")["lost"])
        self.assertEqual([one["node_id"] for one in lost], [number])
        name, count = lost[0]["name"], int(lost[0]["writes"])
        there = len(self.rows(writer.prefix, keyspace="a"))
        self.assertEqual(there + count, len(writer.acknowledged))
        # The status reports the restarted node's absence for a moment after it is ready.
        self.assertEqual(self.healthy_status()["lost_writes"], str(count))
        self.assertEqual(len(self.kvctl("lost-writes", "show", name).stdout.splitlines()), count)

        # Somebody has been quicker with one of them.
        changed = writer.key(writer.acknowledged[-1])
        self.kvctl("--keyspace", "a", "put", changed, "newer")
        dry = self.json("lost-writes", "replay", name, "--dry-run")
        self.assertEqual((dry["written"], dry["changed_since"]), (str(count - 1), "1"))
        self.assertEqual(len(self.rows(writer.prefix, keyspace="a")), there + 1)
        self.kvctl("lost-writes", "replay", name)
        rows = self.rows(writer.prefix, keyspace="a")
        self.assertEqual(rows.pop(changed), "newer")
        self.assertEqual(rows, {writer.key(n): writer.value(n) for n in writer.acknowledged[:-1]})
        again = self.json("lost-writes", "replay", name)
        self.assertEqual(again["written"], "0")
        self.kvctl("lost-writes", "replay", name, "--overwrite")
        self.check_writers(writer)
        self.kvctl("lost-writes", "discard", name, "--yes")
        self.assertEqual(self.json("lost-writes", "list")["lost"], [])


if __name__ == "__main__":
    unittest.main(verbosity=2)
