#!/usr/bin/env python3
"""Real kvd processes under failovers, wrong wall clocks and lease settings that differ.

usage: ops_time_test.py BIN_DIRECTORY [TEST...]
"""

import contextlib
import json
import signal
import socket
import struct
import threading
import time
import unittest

import harness
from harness import Load, wait_for

harness.start()

DIRECTORY = 1
YEAR = 365 * 24 * 3600
TTL = 2.0
NOT_FOUND = 3  # kvctl's exit code
COUNTER_BITS = 18  # of a timestamp, below its milliseconds


def shift(node, seconds):
    """Sets the node's wall clock so far from the machine's, also while the node runs."""
    path = node.directory / "wall-shift"
    path.touch()
    with path.open("r+b") as file:  # kvd has it mapped, so it must not be truncated
        file.write(struct.pack("=q", int(seconds * 1e6)))
    node.env["KVD_TEST_WALL_SHIFT_FILE"] = str(path)


class TimeCluster(harness.Cluster):
    FLAGS = ("--balance", "false")
    newest = 0

    def leader_of(self, group):
        metric = f'flotilla_raft_leader{{group="{group}"}}'
        return wait_for(f"a leader of group {group}", lambda: next(
            (node for node in self.nodes if node.running() and node.metric(metric) == 1), None))

    def lead(self, node, group):
        identity = (node.data / "IDENTITY").read_text().split()
        node_id = identity[identity.index("node") + 1]

        def transferred():
            self.kvctl("leader", "transfer", node_id, "--group", str(group), check=False)
            return self.leader_of(group) is node

        wait_for(f"node {node.number} to lead group {group}", transferred)

    def seconds_ahead(self):
        """The store's time against the machine's. Also checks that timestamps only grow."""
        timestamp = int(self.kvctl("timestamp").stdout)
        self.assertGreater(timestamp, self.newest)
        self.newest = timestamp
        return (timestamp >> COUNTER_BITS) / 1000 - time.time()

    def check_ttl(self, fault=lambda: None):
        """A key outlives `fault` and expires, though nothing else is written, but not early."""
        sent = time.monotonic()
        self.kvctl("put", "brief", "x", "--ttl", f"{TTL:.0f}s")
        fault()
        wait_for("the key to expire",
                 lambda: self.kvctl("get", "brief", check=False).returncode == NOT_FOUND, 25, 0.1)
        self.assertGreaterEqual(time.monotonic() - sent, TTL - 0.01)

    def restart(self, *nodes):
        for node in nodes:
            node.end()
        for node in nodes:
            self.start(node)
        self.wait_ready()


class Clocks(TimeCluster):
    def test_no_key_expires_early_when_the_directorys_leader_is_killed(self):
        self.form(3)

        def kill():
            self.leader_of(DIRECTORY).end()
            self.kvctl("put", "other", "x")
            self.assertLess(self.seconds_ahead(), 0.01)

        self.check_ttl(kill)

    def test_one_clock_far_ahead_or_behind_changes_no_duration(self):
        self.form(3, prepare=lambda node: shift(node, 0))
        wrong = self.nodes[0]
        for seconds in (YEAR, -YEAR):
            for group in (DIRECTORY, harness.GROUP):
                self.lead(wrong, group)
            self.check_ttl(lambda seconds=seconds: shift(wrong, seconds))
            self.assertLess(abs(self.seconds_ahead()), 30)
            self.kvctl("txn", "-c", "put a 1; commit")

    def test_a_cluster_that_ran_a_year_ahead_works_after_the_correction(self):
        self.form(3, prepare=lambda node: shift(node, YEAR))
        self.assertGreater(self.seconds_ahead(), YEAR - 30)
        self.kvctl("keyspace", "create", "money", "--partitioning", "hash", "--shards", "2")
        self.kvctl("keyspace", "create", "brief", "--retention", "1s")
        brief = ("--keyspace", "brief")
        self.check_ttl(lambda: [shift(node, 0) for node in self.nodes])
        for value in ("old", "new"):
            self.kvctl(*brief, "put", "key", value)

        # Killing all nodes under load leaves transactions without a coordinator.
        bank = Load("bank", self.endpoints(), "money")
        self.addCleanup(bank.close)
        self.addCleanup(bank.process.kill)
        bank.wait_for_more(10, 1)
        self.seconds_ahead()
        for node in self.nodes:
            node.end()
        bank.process.kill()
        self.restart(*self.nodes)
        self.assertGreater(self.seconds_ahead(), YEAR - 300)
        self.check_ttl(lambda: self.restart(self.leader_of(DIRECTORY)))
        wait_for("abandoned transactions to end", lambda: not json.loads(
            self.kvctl("lock", "list", "-o", "json").stdout)["locks"], 30, 0.3)
        accounts = self.rows("account/", keyspace="money")
        self.assertEqual(sum(int(value) for value in accounts.values()), 60_000)

        def collected():
            self.kvctl(*brief, "vacuum", "run", check=False)
            history = self.json(*brief, "history", "key")
            return len(history["versions"]) == 1

        wait_for("the vacuum to collect", collected, 45, 1)
        self.seconds_ahead()
        self.healthy_status()


class Forwarder:
    """Passes TCP connections from one loopback port on to another, until it is cut."""

    def __init__(self, port, target):
        self.target = target
        self.sockets = [socket.create_server(("127.0.0.1", port))]
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            try:
                incoming, _ = self.sockets[0].accept()
            except OSError:
                return
            self.sockets.append(incoming)
            try:
                outgoing = socket.create_connection(("127.0.0.1", self.target))
            except OSError:
                incoming.close()
                continue
            self.sockets.append(outgoing)
            for ends in ((incoming, outgoing), (outgoing, incoming)):
                ends[0].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                threading.Thread(target=self.copy, args=ends, daemon=True).start()

    @staticmethod
    def copy(source, sink):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                sink.sendall(data)
            sink.shutdown(socket.SHUT_WR)

    def cut(self):
        for one in self.sockets:
            with contextlib.suppress(OSError):
                one.shutdown(socket.SHUT_RDWR)
            one.close()


class Leases(TimeCluster):
    def test_a_leader_with_a_longer_election_timeout_serves_no_stale_read(self):
        ports = harness.free_ports(7)
        self.nodes = [harness.Node(self.directory, i + 1, ports[2 * i:2 * i + 2],
                                   (*self.FLAGS, "--leases", "true")) for i in range(3)]
        slow, *others = self.nodes
        # The others reach it only through the forwarder; the test reaches it directly.
        forwarder = Forwarder(ports[6], ports[0])
        self.addCleanup(forwarder.cut)
        self.join = [f"127.0.0.1:{ports[6]}", *(node.address for node in others)]
        slow.flags += ["--advertise", self.join[0], "--election-timeout", "15s"]
        for node in others:
            node.flags += ["--election-timeout", "1500ms"]
        for node in self.nodes:
            self.start(node)
        self.wait_ready()
        self.lead(others[0], DIRECTORY)
        self.lead(slow, harness.GROUP)
        self.kvctl("put", "key", "old")
        self.assertEqual(self.kvctl("get", "key", nodes=[slow]).stdout, "old")
        # The warning follows a heartbeat of the directory, so it must come before the cut.
        wait_for("the warning",
                 lambda: any("lease settings differ" in node.log() for node in self.nodes))

        forwarder.cut()
        slow.send(signal.SIGSTOP)
        wait_for("another leader", lambda: any(node.leads() for node in others))
        self.kvctl("put", "key", "new", nodes=others)
        slow.send(signal.SIGCONT)
        read = self.kvctl("--timeout", "1s", "get", "key", nodes=[slow], check=False)
        self.assertNotEqual(read.stdout, "old")


if __name__ == "__main__":
    unittest.main(verbosity=2)
