#!/usr/bin/env python3
"""The direct connections between real nodes.

usage: ops_direct_peers_test.py BIN_DIRECTORY [TEST...]
"""

import contextlib
import pathlib
import socket
import unittest

import auth_rig
import harness
from harness import wait_for

harness.start()


def receiving_threads(node):
    """How often each thread that receives on a direct connection has been woken."""
    wakeups = []
    for task in pathlib.Path(f"/proc/{node.process.pid}/task").iterdir():
        with contextlib.suppress(OSError):
            status = dict(line.split(":", 1) for line in (task / "status").read_text().splitlines())
            if status["Name"].strip() == "peer-receive":
                wakeups.append(int(status["voluntary_ctxt_switches"]))
    return wakeups


def wait_until_writes_travel_directly(cluster, node):
    """Each write wakes a receiving thread at least once, which the idle cluster does less often."""
    def direct():
        before = sum(receiving_threads(node))
        cluster.kvctl("bench", "--op", "put", "--outstanding", "1", "--duration", "1s")
        return sum(receiving_threads(node)) - before > 100

    wait_for(f"direct connections to node {node.number}", direct)


class DirectPeers(harness.Cluster):
    FLAGS = ("--balance", "false")

    def test_they_come_back_after_restarts_and_leave_no_threads_behind(self):
        self.form(3)
        writer = harness.Writer(self.shell())
        self.addCleanup(writer.stop)
        for _ in range(5):
            self.nodes[2].end()
            self.start(self.nodes[2])
            self.wait_ready()
            writer.wait_for_more(20)
        writer.stop()
        self.check_writers(writer)
        wait_until_writes_travel_directly(self, self.nodes[2])
        self.assertLessEqual(len(receiving_threads(self.nodes[0])), 3)

    def test_a_node_without_them_works_with_the_others(self):
        self.form(3)
        leader = self.wait_for_leader()
        without, other = self.others(leader)
        without.end()
        without.flags += ["--direct-peers", "false"]
        self.start(without)
        self.wait_ready()
        wait_until_writes_travel_directly(self, other)
        other.end()
        self.kvctl("--timeout", "30s", "put", "k", "v")
        self.assertEqual(receiving_threads(without), [])

    def test_with_tls_a_connection_without_a_ticket_is_closed(self):
        cluster = auth_rig.start_cluster(self.addCleanup, 3)
        node = cluster.nodes[0]
        wait_until_writes_travel_directly(cluster, node)
        host, port = node.address.split(":")
        for preface in (b"\xf7", b"\xf7" + bytes(16)):
            with socket.create_connection((host, int(port)), timeout=4) as stranger:
                stranger.sendall(preface)
                self.assertEqual(stranger.recv(1), b"")


if __name__ == "__main__":
    unittest.main()
