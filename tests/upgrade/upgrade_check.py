#!/usr/bin/env python3
"""Upgrades a loaded three-node cluster node by node, goes back, upgrades again and finalizes.

Fails if a client's request fails, a history shows an anomaly, an acknowledged write is missing, or
the cluster version is raised too early. KEEP_CLUSTERS=1 keeps the nodes' logs and data.

There is one exception. A node of release 0.1.0 stops without waiting for the commits that it
coordinates, so their outcome is unknown to the client. These are counted and printed.
"""

import argparse
import collections
import hashlib
import json
import pathlib
import re
import signal
import subprocess
import sys

import harness
from harness import Load, Writer, wait_for

# The newest cluster version that each release supports.
CLUSTER_VERSIONS = {"0.1.0": 1, "0.2.0": 2, "0.3.0": 3, "0.4.0": 4, "0.5.0": 5, "0.6.0": 6,
                    "0.7.0": 7, "0.8.0": 8, "0.9.0": 9, "0.10.0": 10, "0.11.0": 11, "0.12.0": 12,
                    "0.13.0": 13, "0.14.0": 14, "0.15.0": 15, "0.16.0": 16, "0.17.0": 17,
                    "0.18.0": 18, "0.19.0": 19, "0.20.0": 20, "0.21.0": 21, "1.0.0": 21}
ACCOUNTS_TOTAL = 60_000


def cluster_version_of(release):
    name = subprocess.check_output([release / "kvd", "--version"], text=True).split()[-1]
    return CLUSTER_VERSIONS[name]


def file_hashes(directory):
    return {path: hashlib.sha256(path.read_bytes()).hexdigest() if path.is_file() else None
            for path in directory.rglob("*")}


class UpgradeCheck(harness.Measurement):
    def __init__(self, old, new):
        super().__init__()
        self.old = old
        self.new = new
        self.old_version = cluster_version_of(old)
        self.new_version = cluster_version_of(new)
        self.created = []
        # For each load, its commits that were cut off by the stop of an old node.
        self.cut_off = collections.Counter()

    def command(self, release, *arguments, nodes=None):
        return [release / "kvctl", "--endpoints", self.endpoints(nodes), "--timeout", "30s",
                *arguments]

    def run_kvctl(self, release, *arguments, nodes=None):
        return subprocess.run(self.command(release, *arguments, nodes=nodes), capture_output=True,
                              text=True, timeout=120)

    def json(self, release, *arguments, nodes=None):
        result = self.run_kvctl(release, *arguments, "-o", "json", nodes=nodes)
        self.assertEqual(result.returncode, 0, f"{arguments}: {result.stderr}")
        return json.loads(result.stdout)

    def nodes_on(self, release):
        return [node for node in self.nodes if node.release is release]

    def install(self, node, release):
        node.release = release
        node.kvd = release / "kvd"

    def begin(self):
        self.form(3, prepare=lambda node: self.install(node, self.old))
        self.kvctl("keyspace", "create", "money", "--partitioning", "hash", "--shards", "3")
        self.kvctl("keyspace", "create", "lists", "--split-at", "list20")
        self.kvctl("keyspace", "create", "diary")
        # The loads print here the errors of requests that they do not count.
        self.load_errors = self.directory / "load-errors"
        with self.load_errors.open("w") as errors:
            self.loads = [Load(name, self.endpoints(), keyspace, stderr=errors) for name, keyspace
                          in (("bank", "money"), ("lists", "lists"), ("diary", "diary"))]
        for load in self.loads:
            self.addCleanup(load.process.kill)
        self.writers = [Writer(self.command(self.old, "shell"), "old/"),
                        Writer(self.command(self.new, "shell"), "new/")]
        for writer in self.writers:
            self.addCleanup(writer.stop)
        self.check_progress()

    def wait_for_progress(self):
        for load in self.loads:
            load.wait_for_more(committed=30, checked=3 if load.name == "bank" else 0)
        for writer in self.writers:
            writer.wait_for_more(10)

    def check_progress(self):
        """Every client gets on, and none has seen a failure so far."""
        self.wait_for_progress()
        self.check_no_failures()

    def check_no_load_errors(self):
        """Unknown outcomes are left to check_no_failures(), which compares their counts."""
        self.assertEqual([line for line in self.load_errors.read_text().splitlines()
                          if not line.startswith("OUTCOME_UNKNOWN")], [])

    def check_no_failures(self):
        self.check_no_load_errors()
        for load in self.loads:
            # The lists do not retry, so conflicts and restarts abort some of their transactions.
            counts = load.counts()
            self.assertEqual(counts.get("failed", 0), 0, load.name)
            self.assertEqual(counts.get("unknown", 0), self.cut_off[load.name],
                             f"{load.name}: commits with an unknown outcome; the loads printed:\n"
                             + self.load_errors.read_text()[-2000:])
        for writer in self.writers:
            self.assertEqual(writer.errors, [])

    def hold_lock_through(self, node):
        """Leaves a transaction open on `node`, with a lock on an account that the bank needs."""
        holder = self.enterContext(subprocess.Popen(
            self.command(self.new, "--keyspace", "money", "txn", "--isolation", "read-committed",
                         nodes=[node]),
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True))
        print("get account/007 for update", file=holder.stdin, flush=True)
        self.assertRegex(holder.stdout.readline(), r"^\d+$")

    def stop(self, node):
        if node.release is self.new:
            # A leader of 0.1.0 does not release the locks of a coordinator that has stopped.
            self.hold_lock_through(node)
        node.end(signal.SIGTERM)
        self.assertEqual(node.process.returncode, 0, node.log()[-2000:])
        if node.release is self.old and self.old_version == 1:
            for load in self.loads:
                # A client tries to learn the outcome first, while the other threads go on.
                load.wait_for_begun()
                self.cut_off[load.name] = load.counts().get("unknown", 0)
        self.wait_for_progress()
        self.check_no_failures()

    def resume(self, node, release):
        self.install(node, release)
        self.start(node)
        wait_for(f"node {node.number} to be ready", lambda: node.ready() or not node.running())
        self.assertTrue(node.running(), node.log()[-2000:])
        wait_for("every group to catch up",
                 lambda: harness.caught_up(self.json(release, "group", "list")))

    def replace(self, node, release):
        """Restarts `node` on `release`, and makes it exchange snapshots and directory changes."""
        self.stop(node)
        # The others truncate one group's log, so that the node needs a snapshot from them.
        self.json(self.old, "group", "snapshot", str(harness.GROUP),
                  *(self.ids[other.address] for other in self.others(node)),
                  nodes=self.others(node))
        self.resume(node, release)
        self.create_keyspace(node)

    def create_keyspace(self, node):
        keyspace = f"step{len(self.created)}"
        self.json(node.release, "keyspace", "create", keyspace, nodes=[node])
        self.json(node.release, "--keyspace", keyspace, "put", "key", keyspace, nodes=[node])
        self.created.append(keyspace)
        self.check_progress()

    def upgrade_status(self):
        return self.json(self.new, "upgrade", "status", nodes=self.nodes_on(self.new))

    def check_not_finalized(self):
        """The status follows the binaries, and finalizing is refused while an old one runs."""
        if not self.nodes_on(self.new):
            return
        old_nodes = self.nodes_on(self.old)
        # A release with the same cluster version leaves nothing to finalize.
        newer = self.new_version > self.old_version
        if old_nodes and newer:
            refused = self.run_kvctl(self.new, "upgrade", "finalize", nodes=self.nodes_on(self.new))
            self.assertNotEqual(refused.returncode, 0, "finalized although an old binary runs")
            for node in old_nodes:
                name = rf"{re.escape(node.address)}|\b(n|node ){self.ids[node.address]}\b"
                self.assertRegex(refused.stdout + refused.stderr, name)
        expected = {node.address: self.old_version if node in old_nodes else self.new_version
                    for node in self.nodes}

        def is_current():
            status = self.upgrade_status()
            self.assertEqual(status["cluster_version"], self.old_version)
            versions = {node["address"]: node["max_cluster_version"] for node in status["nodes"]}
            return versions == expected and status["can_finalize"] == (newer and not old_nodes)

        wait_for(f"`upgrade status` to show {expected}", is_current)

    def roll(self, title, nodes, release):
        for node in nodes:
            self.replace(node, release)
            self.check_not_finalized()
            print(f"{title}: node {node.number} done", flush=True)

    def finalize(self):
        result = self.run_kvctl(self.new, "upgrade", "finalize")
        self.assertEqual(result.returncode, 0, result.stderr)
        self.assertEqual(self.upgrade_status()["cluster_version"], self.new_version)
        for node in self.nodes:
            wait_for(f"node {node.number} to report cluster version {self.new_version}",
                     lambda: node.metric("flotilla_cluster_version") == self.new_version)
        # These rows have the new format, and each node has to read them when it restarts.
        self.create_keyspace(self.nodes[0])
        print(f"finalized: cluster version {self.new_version}", flush=True)

    def check_old_binary_refuses(self, node):
        self.stop(node)
        before = file_hashes(node.data)
        self.install(node, self.old)
        self.start(node)
        wait_for("the old binary to refuse the data directory", lambda: not node.running())
        self.assertGreater(node.process.returncode, 0, node.log()[-2000:])
        self.assertEqual(file_hashes(node.data), before, "the old binary changed files")
        self.resume(node, self.new)
        self.check_progress()
        print(f"node {node.number}: the old binary refuses, the new one starts", flush=True)

    def check_histories(self):
        for writer in self.writers:
            writer.stop()
        self.check_no_failures()
        for load in self.loads:
            counts = load.counts()
            status, output = load.close()
            self.assertEqual(status, 0, f"{load.name}: {output[-2000:]}")
            if load.name == "diary":
                kept = re.findall(r"^write \d+ \d+ (\d)$", output, re.M)
                self.assertGreaterEqual(len(kept), counts["committed"])
                self.assertEqual(kept.count("0"), 0, "acknowledged writes are missing")
            print(f"{load.name}: {counts['committed']} committed and checked", flush=True)
        self.check_no_load_errors()
        self.check_writers(*self.writers)
        self.assertEqual(sum(map(int, self.rows("account/", keyspace="money").values())),
                         ACCOUNTS_TOTAL)
        for keyspace in self.created:
            self.assertEqual(self.rows(keyspace=keyspace), {"key": keyspace})

    def check(self):
        self.begin()
        self.ids = {node["address"]: node["node_id"]
                    for node in self.json(self.old, "node", "list")["nodes"]}
        self.roll("upgrade", self.nodes, self.new)
        self.roll("roll-back", self.nodes, self.old)
        self.roll("second upgrade", self.nodes[::-1], self.new)
        self.finalize()
        if self.new_version > self.old_version:
            for node in self.nodes:
                self.check_old_binary_refuses(node)
        else:
            self.roll("roll-back after finalizing", self.nodes, self.old)
        self.check_histories()


def main():
    harness.start()
    parser = argparse.ArgumentParser(prog="./dev upgrade-check", description=__doc__,
                                     allow_abbrev=False)
    parser.add_argument("--old-bin", type=pathlib.Path, metavar="DIR",
                        help="kvd and kvctl of one earlier release (default: from git)")
    parser.add_argument("--new-bin", type=pathlib.Path, default=harness.program(""), metavar="DIR",
                        help="kvd and kvctl to upgrade to (default: build/bin)")
    parser.add_argument("--check-options", action="store_true", help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if arguments.check_options:
        return
    for directory in (arguments.old_bin, arguments.new_bin):
        if not (directory and all((directory / name).is_file() for name in ("kvd", "kvctl"))):
            parser.error(f"--old-bin and --new-bin need kvd and kvctl, which {directory} lacks")
    with UpgradeCheck(arguments.old_bin.resolve(), arguments.new_bin.resolve()) as upgrade:
        upgrade.check()
    print(f"upgrade-check passed: all histories are consistent; {upgrade.cut_off.total()} commits "
          "had an unknown outcome when an old node stopped, and no other request failed")


if __name__ == "__main__":
    sys.exit(main())
