#!/usr/bin/env python3
"""Real kvd processes on copied, restored, moved and wiped data directories.

usage: ops_identity_test.py BIN_DIRECTORY [TEST...]
"""

import json
import shutil
import signal
import unittest

import harness
from harness import fetch, wait_for

harness.start()
UNHEALTHY = 9  # kvctl's exit code


class Identity(harness.Cluster):
    FLAGS = ("--wal-segment", "1MiB")

    def copy_of(self, node, *flags):
        """A node at new addresses, with a copy of the data. It is not started."""
        copy = harness.Node(self.directory, 10 + node.number, harness.free_ports(2),
                            [*self.FLAGS, *flags])
        shutil.copytree(node.data, copy.data)
        self.addCleanup(copy.end)
        return copy

    def cold_copies(self):
        self.form(3)
        self.kvctl("put", "k", "before")
        for node in self.nodes:
            node.end(signal.SIGTERM)
        return [self.copy_of(node) for node in self.nodes]

    def start_all(self, nodes):
        for node in nodes:
            node.start([other.address for other in nodes], 3)

    def assert_refused(self, node):
        self.assertEqual(node.process.wait(timeout=30), 1)
        self.assertIn("is not the current data directory of node", node.log())
        self.assertIn("--fork-cluster NAME", node.log())

    def test_a_copied_cluster_is_refused_and_can_be_forked(self):
        copies = self.cold_copies()
        self.start_all(self.nodes)
        self.wait_ready()
        self.kvctl("put", "k", "original")
        self.start_all(copies)
        for copy in copies:
            self.assert_refused(copy)
        self.assertEqual(self.rows(), {"k": "original"})

        witness = wait_for("a metric of the conflict", lambda: next(
            (node for node in self.nodes if node.metric("flotilla_identity_conflicts")), None))
        self.assertGreater(witness.metric("flotilla_identity_refusals_total"), 0)
        self.assertRegex(witness.log(), r"warn.* claims the identity of node")
        code, page = fetch(f"http://{witness.http}/readyz")
        self.assertEqual(code, 200)
        self.assertIn("claims the identity of node", page)
        status = self.kvctl("status", check=False)
        self.assertEqual(status.returncode, UNHEALTHY)
        self.assertIn("claims the identity of node", status.stdout)

        for copy in copies:
            copy.flags += ["--fork-cluster", "staging"]
        self.start_all(copies)
        self.wait_ready(copies)
        self.assertEqual(self.rows(nodes=copies), {"k": "before"})
        self.kvctl("put", "k", "fork", nodes=copies)
        self.assertEqual(self.rows(), {"k": "original"})
        self.assertEqual(self.rows(nodes=copies), {"k": "fork"})

    def test_a_fork_never_points_clients_to_the_original(self):
        copies = self.cold_copies()[:2]
        self.start_all(self.nodes)
        self.wait_ready()
        for copy in copies:
            copy.flags += ["--fork-cluster", "staging"]
        self.start_all(copies)
        self.wait_ready(copies)
        for command in (["node", "list"], ["status"], ["group", "list"], ["shard", "explain", "k"]):
            shown = self.kvctl(*command, "-o", "json", nodes=copies, check=False).stdout
            self.assertTrue(json.loads(shown), command)
            for original in self.nodes:
                self.assertNotIn(original.address, shown, command)
        shown = self.kvctl("node", "list", nodes=copies).stdout
        for copy in copies:
            self.assertIn(copy.address, shown)
        wait_for("the missing node to be reported", lambda: "cannot reach node"
                 in self.kvctl("status", nodes=copies, check=False).stdout)

    def test_a_whole_cluster_can_move(self):
        copies = self.cold_copies()
        self.start_all(copies)
        self.wait_ready(copies)
        self.assertEqual(self.rows(nodes=copies), {"k": "before"})

    def test_a_restored_node_is_refused_and_its_advice_works(self):
        self.form(3)
        node = self.nodes[2]
        listed = self.json("upgrade", "status")["nodes"]
        number = next(one["id"] for one in listed if one["address"] == node.address)
        # A snapshot of the disk of a running node: no restart lies between copy and restore.
        node.send(signal.SIGSTOP)
        snapshot = self.copy_of(node).data
        node.send(signal.SIGCONT)
        self.kvctl("put", "k", "v")
        wait_for("the node to have the write", lambda: self.kvctl(
            "--consistency", "eventual", "get", "k", nodes=[node], check=False).returncode == 0)
        node.end(signal.SIGTERM)
        shutil.rmtree(node.data)
        snapshot.rename(node.data)
        self.start(node)
        self.assert_refused(node)
        self.assertIn("its log lacks writes", node.log())
        self.assertIn(f"kvctl member remove {number}", node.log())

        shutil.rmtree(node.data)
        self.start(node)
        wait_for("the remedy in the status", lambda: f"after `kvctl member remove {number}`"
                 in self.kvctl("status", check=False).stdout)
        self.kvctl("member", "remove", number, nodes=self.others(node))
        self.wait_ready()
        self.assertEqual(self.rows(nodes=[node]), {"k": "v"})

    def test_a_replacement_is_ready_only_with_its_replicas(self):
        self.form(3)
        self.kvctl("keyspace", "create", "spread", "--partitioning", "hash", "--shards", "16")
        node = self.nodes[2]
        listed = self.json("upgrade", "status")["nodes"]
        number = next(one["id"] for one in listed if one["address"] == node.address)
        node.end()
        shutil.rmtree(node.data)
        self.kvctl("member", "remove", number, nodes=self.others(node))
        self.start(node)
        self.wait_ready()
        self.assertNotIn("lacks replicas", self.kvctl("status").stdout)

    def test_a_wiped_founder_founds_no_second_cluster(self):
        self.form(3)
        node = self.nodes[0]
        node.end()
        shutil.rmtree(node.data)
        (node.directory / "kvd.log").unlink()
        node.start(self.join, 1)
        wait_for("advice in the log", lambda: "remove that node first" in node.log())
        self.assertNotIn("founded cluster", node.log())
        self.assertFalse(node.ready())

    def test_a_fork_needs_data(self):
        node = harness.Node(self.directory, 1, harness.free_ports(2), ["--fork-cluster", "x"])
        self.nodes = [node]
        node.start([node.address], 1)
        self.assertEqual(node.process.wait(timeout=30), 1)
        self.assertIn("--fork-cluster needs the data of a member", node.log())


if __name__ == "__main__":
    unittest.main()
