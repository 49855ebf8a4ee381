#!/usr/bin/env python3
"""What real kvd processes serve and report with a broken link, no quorum, or a stalled replica.

usage: ops_status_test.py BIN_DIRECTORY [TEST...]

The link is cut with nftables in a network namespace of the test's own, which needs root.
"""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import threading
import time
import unittest

import harness
from harness import fetch, wait_for

UNHEALTHY = 9  # kvctl's exit codes
UNAVAILABLE = 5
INSIDE = "OPS_STATUS_TEST_NAMESPACE"
FIRST_GROUP_ID = 47000  # Of the operating system; it tells the nodes' packets apart.


def enter_network_namespace():
    if INSIDE in os.environ:
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    elif (all(map(shutil.which, ("unshare", "ip", "nft"))) and subprocess.run(
            ["unshare", "--net", "nft", "add", "table", "inet", "probe"],
            capture_output=True).returncode == 0):
        os.execvpe("unshare", ["unshare", "--net", sys.executable, *sys.argv],
                   {**os.environ, INSIDE: "1"})


enter_network_namespace()
harness.start()


class Reporting(harness.Cluster):
    FLAGS = ("--balance", "false", "--wal-segment", "1MiB")

    def assert_reported(self, node, metric, text, code):
        """The problem shows in the metric, the log, /readyz and `kvctl status`."""
        wait_for(metric, lambda: node.metric(metric))
        self.assertRegex(node.log(), f"warn.*{text}")
        readyz = fetch(f"http://{node.http}/readyz", timeout=10)
        self.assertEqual(readyz[0], code)
        self.assertRegex(readyz[1], text)
        status = self.kvctl("status", check=False)
        self.assertEqual(status.returncode, UNHEALTHY)
        self.assertRegex(status.stdout, text)
        self.assertIn(metric, (harness.REPOSITORY / "deploy/prometheus/alerts.yml").read_text())


class Status(Reporting):
    def test_versions_and_every_metric_of_the_alert_rules_are_shown(self):
        self.form(1)
        self.healthy_status()
        node = self.nodes[0]
        self.assertRegex(self.kvctl("status").stdout, r"cluster version 21; flotilla \S+ on n1")
        status = self.json("status")
        self.assertEqual(status["cluster_version"], 21)
        self.assertRegex(node.log(), r"release \S+ which supports .*; cluster version 21")
        self.assertEqual(node.metric("flotilla_cluster_version"), 21)
        self.assertEqual(self.kvctl("upgrade", "finalize").stdout, "cluster version 21\n")
        rules = (harness.REPOSITORY / "deploy/prometheus/alerts.yml").read_text()
        page = fetch(f"http://{node.http}/metrics", timeout=10)[1]
        for metric in set(re.findall(r"flotilla_\w+", rules)):
            self.assertRegex(page, f"(?m)^{metric}[ {{]")

    def test_without_a_quorum_the_missing_nodes_are_named(self):
        self.form(3)
        self.kvctl("put", "k", "v")
        survivor, *lost = self.nodes
        wait_for("live peers", lambda: survivor.metric("flotilla_peers_live") == 2)
        for node in lost:
            node.end()
        got = self.kvctl("get", "k", check=False)
        self.assertEqual(got.returncode, UNAVAILABLE)
        self.assertIn("has no quorum", got.stderr)
        for node in lost:
            self.assertIn(node.address, got.stderr)
        self.assertNotIn(survivor.address, got.stderr)
        self.assert_reported(survivor, "flotilla_shards_unavailable", "has no quorum", 503)
        self.assertEqual(survivor.metric("flotilla_peers_live"), 0)
        self.assertEqual(survivor.metric("flotilla_shards_under_replicated"), 1)
        for node in lost:
            self.start(node)
        self.healthy_status()

    def test_a_full_disk_is_unhealthy(self):
        self.form(1)
        self.healthy_status()
        node = self.nodes[0]
        node.end()
        node.flags += ("--disk-reserve", "1000000GiB")
        self.start(node)
        wait_for("the problem", lambda: f"unhealthy: the disk of n1 ({node.address}) is full"
                 in self.kvctl("status", check=False).stdout)
        self.assertEqual(self.kvctl("status", check=False).returncode, UNHEALTHY)

    def test_a_given_timeout_holds_for_each_node(self):
        self.form(1)
        self.nodes[0].send(signal.SIGSTOP)
        resume = threading.Timer(2, self.nodes[0].send, [signal.SIGCONT])
        resume.start()
        self.addCleanup(resume.join)
        status = self.kvctl("status", "--timeout", "30s", "-o", "json", check=False)
        self.assertIn(status.returncode, (0, UNHEALTHY), status.stderr)
        self.assertTrue(json.loads(status.stdout)["nodes"][0]["reachable"])

    def test_a_node_that_is_slow_to_connect_gets_the_whole_timeout(self):
        self.form(1)
        self.nodes[0].send(signal.SIGSTOP)
        self.addCleanup(self.nodes[0].send, signal.SIGCONT)
        late = self.kvctl("put", "k", "v", "--timeout", "1500ms", check=False)
        self.assertRegex(late.stderr, "^error: no connection to")
        for words in ["put", "k", "v"], ["txn"]:
            self.nodes[0].send(signal.SIGSTOP)
            resume = threading.Timer(2, self.nodes[0].send, [signal.SIGCONT])
            resume.start()
            self.addCleanup(resume.join)
            harness.run(harness.program("kvctl"), "--endpoints", self.endpoints(), *words,
                        "--timeout", "30s", input="put t v\ncommit\n")
        self.assertEqual(self.rows(), {"k": "v", "t": "v"})

    def test_a_replica_that_does_not_advance_is_shown(self):
        self.form(3, env=lambda node: {"LD_PRELOAD": str(harness.library("disk_faults")),
                                       "DISK_HANGS": str(node.directory / "hangs")})
        follower = self.others(self.wait_for_leader())[0]
        hangs = follower.directory / "hangs"
        self.addCleanup(lambda: hangs.unlink(missing_ok=True))
        hangs.touch()
        self.kvctl("--timeout", "30s", "put", "k", "v", nodes=self.others(follower))
        self.assert_reported(follower, "flotilla_replicas_stalled", "does not advance", 503)


@unittest.skipUnless(INSIDE in os.environ, "needs root, nftables and network namespaces")
class BrokenLink(Reporting):
    def start(self, node):
        node.start(self.join, len(self.join), lambda: os.setgid(FIRST_GROUP_ID + node.number))

    def test_the_shard_serves_and_the_link_is_shown(self):
        self.form(3)
        listed = self.json("upgrade", "status")["nodes"]
        ids = {one["address"]: one["id"] for one in listed}
        directory, shard, _ = self.nodes
        for node, group in (directory, "1"), (shard, "2"):
            self.kvctl("leader", "transfer", ids[node.address], "--group", group)
        rules = "".join(
            f"meta skgid {FIRST_GROUP_ID + one.number} "
            f"tcp dport {other.address.split(':')[1]} drop\n"
            for one, other in ((directory, shard), (shard, directory)))
        subprocess.run(["nft", "-f", "-"], check=True, text=True, input=(
            f"table inet cut {{ chain out {{ type filter hook output priority 0\n{rules}}}\n}}\n"))
        cut_at = time.monotonic()
        for node in self.nodes:
            self.kvctl("put", "k", node.address, nodes=[node])
        self.assertLess(time.monotonic() - cut_at, 5)
        self.assert_reported(shard, "flotilla_links_broken", "link between .* is broken", 200)
        subprocess.run(["nft", "delete", "table", "inet", "cut"], check=True)
        self.healthy_status()


if __name__ == "__main__":
    unittest.main()
