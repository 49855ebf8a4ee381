#!/usr/bin/python3
"""Runs all features together on three nodes, under faults, and checks that nothing grows.

The nodes start on an earlier release. Time passes in rounds, each with one event: first the
rolling upgrade, then splits, merges, new certificates, kills and slow disks in turn. The loads'
histories are checked after every round, and the last backup must restore to what they have
written. KEEP_CLUSTERS=1 keeps the nodes' logs and data.
"""

import argparse
import itertools
import os
import pathlib
import random
import signal
import subprocess
import sys
import time

import growth
import harness
import tenant_rig
from auth_rig import READ, WRITE
from soak_loads import USER, Kubernetes, Registers, Transactions

TENANTS = ("red", "blue")
KEYSPACES = {"bank": ("--partitioning", "hash", "--shards", "2"), "lists": ("--split-at", "list20"),
             "sync": (), "async": ("--replication", "async"), "etcd": ()}
SPLIT_KEYS = {"sync": "0250", "async": "0250", "etcd": "/registry/n",
              "red": "/registry/configmaps/ns2", "blue": "/registry/secrets/ns2"}
SLOW_DISK = "4 120"  # MiB/s, and milliseconds for each sync
ROUNDS_MIN = 9


class Soak(tenant_rig.TenantCluster):
    def __init__(self, old_programs, round_seconds):
        super().__init__()
        self.old_programs, self.round_seconds = old_programs, round_seconds
        self.begun = time.monotonic()
        self.backup = None
        self.figures = {"memory": growth.Figure("resident memory, MiB", 1.1, 16),
                        "descriptors": growth.Figure("file descriptors", 1.1, 16),
                        "threads": growth.Figure("threads", 1, 4),
                        "disk": growth.Figure("data directory, MiB", 1.2, 32),
                        "p99": growth.Figure("p99 of a put after the round's event, ms", 2, 5)}

    def minutes(self):
        return (time.monotonic() - self.begun) / 60

    def start_old_release(self):
        self.certs = self.directory / "certs"
        self.cert("--hosts", "127.0.0.1")
        self.FLAGS = ("--tls-dir", self.certs, "--block-cache", "64MiB")
        self.form(3, prepare=lambda node: setattr(node, "kvd", self.old_programs / "kvd"),
                  env=lambda node: {"LD_PRELOAD": str(harness.library("disk_faults")),
                                    "DISK_SLOW": str(node.directory / "slow")})
        self.root = self.connect("root")
        for name, options in KEYSPACES.items():
            self.kvctl("keyspace", "create", name, "--retention", "2m", *options)
        for user, keyspaces in (USER, KEYSPACES.keys() - {"etcd"}), ("kube", ["etcd"]):
            self.add_user(user, *((permission, name, b"") for name in keyspaces
                                  for permission in (READ, WRITE)))
        self.enable()
        self.registers = [Registers(self.addCleanup, self, name, name == "async")
                          for name in ("sync", "async")]
        self.loads = [*self.registers, Kubernetes(self.addCleanup, self, "etcd", "kube"),
                      *(Transactions(self.addCleanup, self, name) for name in ("bank", "lists"))]

    def restart(self, node):
        self.start(node)
        self.wait_ready()
        self.healthy_status()

    def upgrade(self):
        for node in self.nodes:
            # As docs/upgrades.md says. Old nodes refuse the watches that move during an election.
            self.kvctl("leader", "transfer", self.others(node)[0].address, "--group", "1")
            node.end(signal.SIGTERM)
            self.assertEqual(node.process.returncode, 0, node.log()[-2000:])
            node.kvd = None
            # Small bounds are reached early, so that later growth is a leak.
            node.flags += ["--memory", "1GiB", "--wal-segment", "4MiB", "--wal-max", "32MiB"]
            self.restart(node)
        self.kvctl("upgrade", "finalize")

    def add_tenants_and_backup(self):
        for name in TENANTS:
            self.kvctl("tenant", "create", name, "--quota-bytes", "64MiB")
            self.loads.append(Kubernetes(self.addCleanup, self, name, name))
        self.backups = self.directory / "backups"
        with (self.directory / "backup.log").open("w") as log:
            self.backup = subprocess.Popen(
                [harness.program("kvctl"), "--endpoints", self.endpoints(), "--tls-dir", self.certs,
                 "backup", "create", self.backups, "--every", "10s"], stdout=log, stderr=log)
        self.addCleanup(lambda: (self.backup.kill(), self.backup.wait()))

    def shards_of(self, keyspace):
        return self.json("--keyspace", keyspace, "shard", "list")["shards"]

    def split(self):
        for keyspace, key in SPLIT_KEYS.items():
            shard, = self.shards_of(keyspace)
            self.kvctl("shard", "split", shard["group_id"], "--at", key)

    def merge(self):
        for keyspace in SPLIT_KEYS:
            # The balancer may have merged them already.
            for shard in self.shards_of(keyspace)[:-1]:
                self.kvctl("shard", "merge", shard["group_id"])

    def renew_certificates(self):
        self.cert("--renew", "--hosts", "127.0.0.1")
        for user in USER, "kube", *TENANTS:
            self.cert("--renew", "--user", user)

    def kill(self):
        # The first node runs throughout, so that a leak has time to show.
        node = random.choice(self.nodes[1:])
        node.end()
        time.sleep(self.round_seconds / 6)
        self.restart(node)

    def slow_disk(self):
        switch = random.choice(self.nodes).directory / "slow"
        switch.write_text(SLOW_DISK)
        time.sleep(self.round_seconds / 4)
        switch.unlink()

    def run_round(self, event):
        disruptive = event in (self.upgrade, self.kill, self.slow_disk)
        for load in self.loads:
            load.begin(disruptive)
        end = time.monotonic() + self.round_seconds
        time.sleep(self.round_seconds / 10)
        event()
        calm_since = time.monotonic() + self.round_seconds / 10
        time.sleep(max(end - time.monotonic(), self.round_seconds / 3))
        if self.backup:
            self.sample(calm_since)
            self.assertIsNone(self.backup.poll(), (self.directory / "backup.log").read_text())
            self.kvctl("backup", "prune", self.backups, "--keep", "5m")
        counts = ", ".join(load.end() for load in self.loads)
        for node in self.nodes:
            self.assertTrue(node.running(), node.log()[-2000:])
        print(f"{self.minutes():5.1f} min  {event.__name__:18}  {counts}", flush=True)

    def sample(self, calm_since):
        minute = self.minutes()
        for node in self.nodes:
            # Files may vanish while du runs.
            disk_kib = harness.run("du", "-sk", node.data, check=False).split()[0]
            for name, value in (("memory", node.process_status("VmRSS") / 1024),
                                ("descriptors", len(os.listdir(f"/proc/{node.process.pid}/fd"))),
                                ("threads", node.process_status("Threads")),
                                ("disk", int(disk_kib) / 1024)):
                self.figures[name].add(f"node {node.number}", minute, value)
        for load in self.registers:
            self.figures["p99"].add(load.keyspace, minute, load.p99_ms(calm_since))

    def check_last_backup(self):
        moment = str(self.root.call("Directory.GetTimestamp").timestamp)
        harness.wait_for("the continuous backup", lambda: any(
            int(one["timestamp"]) >= int(moment)
            for one in self.json("backup", "list", self.backups)["backups"]))
        self.backup.send_signal(signal.SIGINT)
        self.backup.wait(60)
        self.kvctl("backup", "verify", self.backups)
        copy = tenant_rig.start_cluster(self.addCleanup, 1)
        copy.kvctl("restore", self.backups)
        for name in TENANTS:
            copy.kvctl("tenant", "create", name, "--adopt")
        for load in self.loads:
            load.check_copy(copy)
        print("the last backup restores to what the loads have written")

    def report_growth(self):
        """Prints each figure, and returns those that grow."""
        growing = []
        for figure in self.figures.values():
            for source in figure.series:
                line = "{}, {}: {:,.1f}, then {:,.1f}".format(figure.title, source,
                                                              *figure.thirds(source))
                print(line)
                growing += [line] * figure.grows(source)
        return growing

    def soak(self, minutes, picture):
        self.start_old_release()
        self.run_round(self.upgrade)
        self.add_tenants_and_backup()
        events = itertools.cycle((self.split, self.kill, self.renew_certificates, self.merge,
                                  self.slow_disk))
        for number, event in enumerate(events):
            if number >= ROUNDS_MIN and self.minutes() >= minutes:
                break
            self.run_round(event)
            picture.write_text(growth.draw(list(self.figures.values())))
        self.kvctl("verify")
        self.check_last_backup()
        self.assertEqual(self.report_growth(), [], f"see {picture}")


def main():
    harness.start()
    parser = argparse.ArgumentParser(prog="./dev soak", description=__doc__, allow_abbrev=False)
    parser.add_argument("--old-bin", type=pathlib.Path, metavar="DIR",
                        help="kvd of the earlier release (default: that of 7cc27e5)")
    parser.add_argument("--minutes", type=float, default=90,
                        help="default: 90; in a much shorter run, caches and logs still grow")
    parser.add_argument("--round-seconds", type=float, default=60, help="default: 60")
    parser.add_argument("--picture", type=pathlib.Path, metavar="FILE",
                        default=harness.REPOSITORY / "build/soak.svg",
                        help="default: build/soak.svg")
    parser.add_argument("--check-options", action="store_true", help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if arguments.check_options:
        return
    with Soak(arguments.old_bin.resolve(), arguments.round_seconds) as soak:
        soak.soak(arguments.minutes, arguments.picture)
    print(f"soak passed; the plot is {arguments.picture}")


if __name__ == "__main__":
    sys.exit(main())
