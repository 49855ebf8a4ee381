#!/usr/bin/env python3
"""What kvctl and the logs tell an operator in situations that are easy to misread.

usage: ops_messages_test.py BIN_DIRECTORY [TEST...]
"""

import ctypes
import signal
import subprocess
import unittest

import harness
from harness import wait_for

harness.start()


class Messages(harness.Cluster):
    def test_a_timeout_suggests_that_the_cluster_has_not_formed(self):
        node = harness.Node(self.directory, 1, harness.free_ports(2))
        self.nodes = [node]
        node.start([node.address], 3)
        wait_for("the node", lambda: harness.fetch(f"http://{node.http}/healthz")[0] == 200)
        for command in ("get a", "put a b", "keyspace list"):
            result = self.kvctl("--timeout", "2s", *command.split(), check=False)
            self.assertRegex(result.stderr, "hint: .*the cluster has not formed yet")

    def test_vacuum_warns_only_while_a_node_has_just_started(self):
        self.form(1)
        self.assertIn("n1 started only seconds ago", self.kvctl("vacuum", "run").stderr)
        wait_for("the warning to end", lambda: not self.kvctl("vacuum", "run").stderr, pause=0.5)

    def test_under_replication_is_reworded_only_for_people(self):
        self.form(1)
        self.assertIn("1 of 3 replicas; full replication needs more nodes",
                      self.kvctl("status", "-o", "table").stdout)
        for output in ("plain", "json"):
            self.assertIn("1 of 3; it takes more nodes", self.kvctl("status", "-o", output).stdout)

    def test_the_shell_accepts_the_program_name(self):
        self.form(1)
        result = subprocess.run(self.shell(), input="kvctl put a kvctl\nkvctl get a\n", text=True,
                                capture_output=True, timeout=60)
        self.assertEqual((result.stdout, result.stderr), ("ok\nkvctl\n", ""))

    def test_a_client_at_the_wrong_port_is_told_the_right_one(self):
        self.form(1)
        node = self.nodes[0]
        result = self.kvctl("get", "a", endpoints=[node.http], check=False)
        self.assertRegex(result.stderr, "HTTP port.*--listen")
        result = subprocess.run(["etcdctl", "--endpoints", node.address, "get", "a"], text=True,
                                capture_output=True, timeout=60)
        self.assertIn("--etcd-listen", result.stderr)

    def test_errors_name_their_cause(self):
        self.form(1)
        self.kvctl("put", "large", "x" * 100_000)
        with open("/dev/full", "w") as full:
            result = subprocess.run(
                [harness.program("kvctl"), "--endpoints", self.endpoints(), "get", "large"],
                stdout=full, stderr=subprocess.PIPE, text=True, timeout=60)
        self.assertIn("could not be written: No space left on device", result.stderr)
        lease = self.kvctl("lease", "grant", "1m").stdout.strip()
        self.kvctl("lease", "revoke", lease)
        self.assertIn("nothing to revoke", self.kvctl("lease", "revoke", lease, check=False).stderr)
        result = self.kvctl("leader", "transfer", "n9", check=False)
        self.assertIn("there is no node 9", result.stderr)
        result = self.kvctl("member", "add", f"127.0.0.1:{harness.free_ports(1)[0]}", check=False)
        self.assertRegex(result.stderr, "start it with `--join`.*\nhint: .*--advertise")

    def test_commands_attend_to_the_keyspace_that_was_named(self):
        self.form(2)
        self.assertEqual(self.kvctl("keyspace", "create", "pair", "--replicas", "2").stderr, "")
        self.assertIn("only 2 of its 5 replicas",
                      self.kvctl("keyspace", "create", "five", "--replicas", "5").stderr)
        in_pair = ("--keyspace", "pair")
        self.kvctl(*in_pair, "put", "k", "v")
        group = self.json(*in_pair, "shard", "list")["shards"][0]["group_id"]
        wait_for("a transfer", lambda: self.kvctl(
            *in_pair, "leader", "transfer", check=False).stdout.endswith(f"group {group}\n"), 20)
        self.assertIn("kvctl keyspace list",
                      self.kvctl("--keyspace", "none", "leader", "transfer", check=False).stderr)
        self.assertIn("all keyspaces", self.kvctl(*in_pair, "doctor", check=False).stderr)
        for command in ("drop", "pair", "--yes"), ("undrop", "pair"):
            self.assertIn("keyspace pair", self.kvctl("keyspace", *command, "-o", "table").stdout)

    def test_a_removed_node_sends_kvctl_on_to_the_others(self):
        self.form(4)
        removed = self.nodes[3]
        self.kvctl("member", "remove", removed.address)
        wait_for("the node to notice", lambda: "is no longer a member" in removed.log())
        nodes = [removed, *self.others(removed)]
        self.assertEqual(len(self.json("member", "list", nodes=nodes)["members"]), 3)
        self.assertEqual(self.kvctl("status", nodes=nodes, check=False).stderr, "")

    def test_removing_the_wrong_node_is_refused_while_another_is_down(self):
        self.form(3)
        first, healthy, lost = self.nodes
        wait_for("gossip", lambda: self.kvctl("node", "list").stdout.count("alive") == 3)
        lost.send(signal.SIGKILL)  # The first command comes before gossip has noticed.
        for command in ("member", "remove"), ("node", "decommission"):
            result = self.kvctl(*command, healthy.address, nodes=[first], check=False)
            self.assertEqual(result.returncode, 1)
            self.assertRegex(result.stderr, r"is needed for a quorum while n\d is down")
        self.kvctl("member", "remove", lost.address, nodes=[first])
        self.assertCountEqual(
            [one["address"] for one in self.json("member", "list", nodes=[first])["members"]],
            [first.address, healthy.address])

    def test_nodes_that_all_wait_to_join_name_the_missing_option(self):
        self.nodes = [harness.Node(self.directory, n, harness.free_ports(2)) for n in (1, 2)]
        for node in self.nodes:
            node.start([one.address for one in self.nodes], 0)
        wait_for("the advice",
                 lambda: "a new cluster needs --bootstrap-expect" in self.nodes[0].log())

    def test_a_data_file_that_cannot_be_read_comes_with_the_remedy(self):
        def obey_permissions():
            drop_from_bounding_set, dac_override, dac_read_search = 24, 1, 2
            for capability in dac_override, dac_read_search:
                ctypes.CDLL(None).prctl(drop_from_bounding_set, capability, 0, 0, 0)

        self.form(1)
        node, = self.nodes
        node.end()
        (node.data / "wal/OWNER").chmod(0)
        node.start(self.join, 1, before=obey_permissions)
        self.assertNotEqual(node.process.wait(30), 0)
        self.assertRegex(node.log(), "Permission denied: make uid .* the owner")

    def test_member_add_warns_about_a_node_that_cannot_join(self):
        self.form(1)
        *ports, unused = harness.free_ports(3)
        stray = harness.Node(self.directory, 2, ports)
        self.nodes.append(stray)
        stray.start([f"127.0.0.1:{unused}"], 0)
        wait_for("the node", lambda: harness.fetch(f"http://{stray.http}/healthz")[0] == 200)
        added = self.kvctl("member", "add", stray.address, "--learner", nodes=self.nodes[:1])
        self.assertIn("n2 has not joined yet", added.stderr)
        self.assertIn("it is joining as node 2", self.kvctl("status", check=False).stdout)

    def test_status_agrees_with_a_recovery_that_has_just_ended(self):
        self.form(3)
        self.kvctl("put", "a", "b")
        survivor, *dead = self.nodes
        for node in dead:
            node.end()
        wait_for("the lost quorum", lambda: "has no quorum" in survivor.log())
        recovered = self.kvctl("recover", "--dead", self.endpoints(dead), "--yes", nodes=[survivor])
        self.assertIn("may be half applied", recovered.stderr)
        self.assertEqual(self.json("status", nodes=[survivor])["problems"], [])

    def test_a_new_node_is_ready_only_once_its_shards_have_leaders(self):
        self.form(3)
        for node in self.nodes:
            self.assertEqual(node.metric("flotilla_groups_without_leader"), 0)

    def test_lease_zero_is_a_missing_lease_and_no_usage_error(self):
        self.form(1)
        self.assertNotIn(self.kvctl("lease", "show", "0", check=False).returncode, (0, 2))

    def test_recovery_explains_its_figures(self):
        self.form(1)
        self.nodes[0].end()
        self.start(self.nodes[0])
        wait_for("the log line", lambda: "MiB of preallocated log files" in self.nodes[0].log(), 20)

    def test_a_decommissioned_node_is_confirmed_and_does_not_accuse_its_peers(self):
        self.form(4)
        leaving, stopped = self.nodes[3], self.nodes[2]
        members = self.others(leaving)
        result = self.kvctl("node", "decommission", leaving.address, "-o", "table")
        self.assertRegex(result.stdout, r"n\d is decommissioned and has been removed")
        self.assertNotIn(leaving.address, self.kvctl("member", "list", nodes=members).stdout)
        wait_for("the node to notice", lambda: "is no longer a member" in leaving.log())

        # A real failure serves as the clock: the removed node has heard nothing for longer.
        stopped.end()
        before = len(members[0].log())
        wait_for("a member to report it", lambda: "is down or" in members[0].log()[before:])
        self.assertNotRegex(leaving.log().split("is no longer a member")[1],
                            "suspected to be down|is down or")


if __name__ == "__main__":
    unittest.main()
