#!/usr/bin/env python3
"""`kvctl doctor` on real faults: the finding, its suggested command, and its end.

usage: ops_doctor_test.py BIN_DIRECTORY [TEST...]

The broken link and the full disk need root, for namespaces of the test's own.
"""

import json
import os
import shutil
import signal
import struct
import tarfile
import time
import unittest

import harness
import namespaces
from doctor_rig import (CONVOY_WAITERS, CRITICAL, NOTICE, UNAVAILABLE, UNHEALTHY, USAGE, WARNING,
                        Doctor, rules_of, text_of)
from harness import wait_for

harness.start()

ISOLATED = namespaces.enter(mounts=True)
MIB = 1 << 20
RESERVE_BYTES = 8 * MIB
COUNTER_BITS = 18  # of a timestamp, below its milliseconds
FIRST_GROUP_ID = 47000  # A Unix group id for each node tells the nodes' packets apart.


def shift_clock(node, seconds):
    with (node.directory / "wall-shift").open("r+b") as file:  # kvd has it mapped.
        file.write(struct.pack("=q", seconds * 1_000_000))


def id_of(node):
    identity = (node.data / "IDENTITY").read_text().split()
    return identity[identity.index("node") + 1]


class DoctorCase(Doctor, harness.Cluster):
    FLAGS = ("--balance", "false", "--wal-segment", "1MiB", "--memtable", "1MiB",
             "--disk-reserve", str(RESERVE_BYTES))

    def prepare(self, node):
        # On a tmpfs, other users of the machine's disk cannot cause a finding.
        if ISOLATED:
            node.data.mkdir()
            harness.run("mount", "-t", "tmpfs", "-o", "size=192m", "none", node.data)
            self.addCleanup(harness.run, "umount", "-l", node.data)
            self.addCleanup(node.end)
        (node.directory / "wall-shift").write_bytes(bytes(8))
        node.env["KVD_TEST_WALL_SHIFT_FILE"] = str(node.directory / "wall-shift")

    def form_healthy(self, count, env=None):
        self.form(count, env, self.prepare)
        self.kvctl("--timeout", "30s", "put", "stock", "1")
        return self.wait_for_health()

    def shift_cluster_time(self, seconds, restart=False):
        """Without a restart, the oracle takes up to a minute to follow a jump of more than 60 s."""
        for node in self.nodes:
            shift_clock(node, seconds)
            if restart:
                node.end()
                self.start(node)
                self.wait_ready([node])
        wait_for("cluster time to follow the clocks", lambda: time.time() + seconds - 1 < (
            int(self.kvctl("timestamp").stdout) >> COUNTER_BITS) / 1000)


class Healthy(DoctorCase):
    def test_one_node(self):
        self.assertEqual(self.form_healthy(1),
                         {"healthy": True, "tolerated_failures": 0, "findings": [],
                          "notes": []})
        self.assertIn("healthy", self.kvctl("doctor").stdout)

    def test_three_nodes_under_uniform_load(self):
        self.form_healthy(3)
        load = self.start_load(1000, "mixed")
        end = time.monotonic() + 5  # Rates are those of the last 2 s.

        def examined_enough():
            self.assertIsNone(load.poll())
            for node in self.nodes:
                self.assertEqual(self.doctor(nodes=[node]),
                                 {"healthy": True, "tolerated_failures": 1, "findings": [],
                                  "notes": []})
            return time.monotonic() > end and 10_000 < sum(
                node.metric("flotilla_pipelined_requests_total", 10) for node in self.nodes)

        wait_for("enough requests", examined_enough, pause=0.5)

    def test_endpoints_of_two_clusters(self):
        self.form_healthy(1)
        nodes = [*self.nodes, *harness.start_cluster(self.addCleanup, 1).nodes]
        finding = self.wait_for_finding("different_clusters", CRITICAL,
                                        *(node.address for node in nodes), nodes=nodes)
        self.assertIn("different clusters", self.follow(finding, UNHEALTHY, nodes=nodes))

    def test_mistakes(self):
        self.form_healthy(1)
        for *words, named in (("doctor", "--backup-age", "soon", "--backup-age"),
                              ("doctor", "--backup-age=-1h", "--backup-age"),
                              ("doctor", "everything", "everything"),
                              ("debug", "bundle", "FILE")):
            result = self.kvctl(*words, check=False)
            self.assertEqual((result.returncode, result.stdout), (USAGE, ""), words)
            self.assertIn(named, result.stderr)
        self.kill_nodes()
        result = self.kvctl("doctor", "--timeout", "1s", check=False)
        self.assertEqual((result.returncode, result.stdout), (UNAVAILABLE, ""))
        self.assertIn(self.nodes[0].address, result.stderr)


class Availability(DoctorCase):
    def test_a_dead_node_and_then_a_lost_quorum(self):
        self.form_healthy(3)
        first, second, survivor = self.nodes
        first.end()
        report = self.wait_for_rules("node_down")
        self.assertEqual(report["tolerated_failures"], 0)
        down = self.finding(report, "node_down", WARNING, first.address)
        self.assertEqual(down["command"], f"kvctl node decommission {id_of(first)} --dry-run")
        self.follow(down)

        second.end()
        report = self.wait_for_rules("quorum_lost", "node_down", "node_down")
        self.assertEqual(report["tolerated_failures"], -1)
        lost = self.finding(report, "quorum_lost", CRITICAL, "the directory", "shard 2",
                            f"n{id_of(first)}", f"n{id_of(second)}")
        self.assertNotIn(f"n{id_of(survivor)}", text_of(lost))
        self.follow(lost)
        self.follow(self.finding(report, "node_down", WARNING, second.address), UNHEALTHY)

        shown = self.kvctl("doctor", "-o", "table", check=False)
        self.assertEqual(shown.returncode, UNHEALTHY)
        words = " ".join(shown.stdout.split())
        places = [words.index(part) for part in (
            lost["summary"], *lost["evidence"], lost["advice"], lost["command"], down["summary"])]
        self.assertEqual(places, sorted(places))

        bundle = json.loads(self.kvctl("debug", "bundle", "-").stdout)
        self.assertEqual(rules_of(bundle["diagnosis"]), rules_of(report))
        nodes = {node["address"]: node for node in bundle["nodes"]}
        self.assertTrue(nodes[survivor.address]["metrics"])
        for node in first, second:
            self.assertTrue(nodes[node.address]["errors"])
            self.start(node)
        self.assertEqual(self.wait_for_health()["tolerated_failures"], 1)

    def test_a_paused_node_that_is_the_first_endpoint(self):
        self.form_healthy(3)
        paused = self.nodes[0]
        paused.send(signal.SIGSTOP)
        self.wait_for_finding("node_down", WARNING, paused.address)
        paused.send(signal.SIGCONT)
        self.wait_for_health()

    def verdicts(self):
        """Whether status, the doctor and the metric of the alert each find a problem."""
        return (self.kvctl("status", check=False).returncode != 0, not self.doctor()["healthy"],
                any(node.metric("flotilla_shards_degraded") != 0 for node in self.nodes))

    def test_a_shortage_that_survives_a_failure_is_a_note_everywhere(self):
        self.form_healthy(3)
        self.kvctl("keyspace", "alter", "default", "--replicas", "5")
        report = self.wait_for_rules(until=lambda report: report["notes"])
        self.assertIn("3 of 5", report["notes"][0])
        self.assertIn("note: keyspace default", self.kvctl("doctor").stdout)
        self.assertIn("3 of 5", self.healthy_status()["notes"][0])
        wait_for("the metric", lambda: all(node.metric("flotilla_shards_under_replicated") == 1
                                           for node in self.nodes))
        self.assertEqual(self.verdicts(), (False, False, False))

    def test_a_shortage_that_the_next_failure_stops_is_a_problem_everywhere(self):
        self.form(2)
        self.kvctl("keyspace", "alter", "default", "--replicas", "3")
        finding = self.wait_for_finding("under_replicated", WARNING, "keyspace default", "2 of 3")
        self.assertEqual(finding["command"], "kvctl status")
        wait_for("one verdict", lambda: self.verdicts() == (True, True, True))
        self.kvctl("keyspace", "alter", "default", "--replicas", "2")
        wait_for("one verdict", lambda: self.verdicts() == (False, False, False))


@unittest.skipUnless(ISOLATED and shutil.which("nft"), "needs root, nftables and namespaces")
class Network(DoctorCase):
    def start(self, node):
        node.start(self.join, len(self.join), lambda: os.setgid(FIRST_GROUP_ID + node.number))

    def test_a_broken_link_is_no_dead_node_from_any_side(self):
        self.form_healthy(3)
        left, right, _ = self.nodes
        rules = "".join(
            f"meta skgid {FIRST_GROUP_ID + one.number} "
            f"tcp dport {other.address.split(':')[1]} drop\n"
            for one, other in ((left, right), (right, left)))
        harness.run("nft", "-f", "-", input=(
            f"table inet cut {{ chain out {{ type filter hook output priority 0\n{rules}}}\n}}\n"))
        for node in self.nodes:
            finding = self.wait_for_finding("link_broken", WARNING, left.address, right.address,
                                            nodes=[node])
        self.assertIn("is broken", self.follow(finding, UNHEALTHY))
        harness.run("nft", "delete", "table", "inet", "cut")
        self.wait_for_health()


class Hosts(DoctorCase):
    @unittest.skipUnless(ISOLATED, "needs root, to mount a tmpfs")
    def test_a_disk_that_fills_up(self):
        self.form_healthy(3)
        low, _, full = sorted(self.nodes, key=id_of)
        for node, free_bytes in (low, 3 * RESERVE_BYTES), (full, RESERVE_BYTES // 2):
            with open(node.data / "ballast", "wb") as file:
                os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(node.data).free - free_bytes)
        report = self.wait_for_rules("disk_full", "disk_low")
        self.follow(self.finding(report, "disk_full", CRITICAL, full.address))
        self.follow(self.finding(report, "disk_low", WARNING, low.address))
        for node in low, full:
            (node.data / "ballast").unlink()
        self.wait_for_health()

    def test_a_disk_that_is_slow_and_then_hangs(self):
        self.form_healthy(3, env=lambda node: {"LD_PRELOAD": str(harness.library("disk_faults")),
                                               "DISK_HANGS": str(node.directory / "hangs"),
                                               "DISK_SLOW": str(node.directory / "slow")})
        slow = self.others(self.wait_for_leader())[0]
        (slow.directory / "slow").write_text("100 400")
        writer = harness.Writer(self.shell(nodes=self.others(slow)))
        self.addCleanup(writer.stop)
        finding = self.wait_for_finding(
            "disk_slow", WARNING, slow.address,
            until=lambda report: "on average" in text_of(report["findings"][0]))
        self.assertEqual(finding["command"], f"kvctl node drain {id_of(slow)} --dry-run")
        self.follow(finding)

        (slow.directory / "hangs").touch()
        self.wait_for_finding(
            "disk_slow", WARNING, slow.address, nodes=[slow],
            until=lambda report: "--slow-disk-after" in text_of(report["findings"][0]))
        for fault in "slow", "hangs":
            (slow.directory / fault).unlink()
        self.wait_for_health()

    def test_every_node_blames_the_same_wrong_clock(self):
        self.form_healthy(3)
        wrong = self.nodes[1]
        for seconds, direction in (-5, "behind"), (5, "ahead"), (86400, "ahead"):
            shift_clock(wrong, seconds)
            for node in self.nodes:
                finding = self.wait_for_finding(
                    "clock_skew", WARNING, wrong.address, nodes=[node],
                    until=lambda report: direction in report["findings"][0]["summary"])
        shift_clock(wrong, 0)
        self.wait_for_health()
        self.follow(finding)


class Workload(DoctorCase):
    def test_a_key_that_is_hot_from_reads_or_from_writes(self):
        self.form_healthy(3)
        for operation in "get", "put":
            load = self.start_load(1, operation)
            finding = self.wait_for_finding("hot_key", WARNING, "keyspace default", "shard 2")
            load.kill()
            self.assertRegex(finding["summary"], r'"kvctl-bench/\w{16}/00000000"')
            self.follow(finding)
            self.wait_for_health()

    def test_a_lock_convoy_and_a_transaction_that_blocks_the_vacuum(self):
        self.form_healthy(3)
        self.kvctl("put", "report", "1")
        reader = self.open_transaction("get report")
        holder = self.open_transaction("get stock for update")
        waiters = self.queue_for_lock("stock", CONVOY_WAITERS - 1)
        wait_for("a short queue", lambda: any(
            int(lock["waiting"]) == len(waiters) for lock in self.json("lock", "list")["locks"]))
        self.assertEqual(rules_of(self.doctor()), [])

        waiters += self.queue_for_lock("stock", 1)
        self.follow(self.wait_for_finding(
            "lock_convoy", WARNING, "stock", f"{CONVOY_WAITERS} requests", holder,
            until=lambda report: report["findings"][0]["command"] == f"kvctl txn abort {holder}"))
        for waiter in waiters:
            self.assertEqual(waiter.wait(timeout=30), 0, waiter.stdout.read())
        self.wait_for_health()

        self.kvctl("keyspace", "create", "brief", "--retention", "1s")
        finding = self.wait_for_finding("vacuum_blocked", WARNING, reader, "keyspace brief")
        self.assertNotIn("keyspace default", text_of(finding))
        self.follow(finding)
        self.wait_for_health()
        self.assertEqual(self.json("txn", "list")["transactions"], [])


class Maintenance(DoctorCase):
    def test_a_move_to_a_dead_node(self):
        self.form_healthy(3)
        self.kvctl("keyspace", "create", "single", "--replicas", "1")
        self.kvctl("--keyspace", "single", "put", "k", "v")
        shard, = self.json("--keyspace", "single", "shard", "list")["shards"]
        source, = shard["voters"]
        target = next(node for node in reversed(self.nodes) if id_of(node) != source)
        target.end()
        job = self.json("shard", "move", shard["group_id"], "--from", source, "--to", id_of(target),
                        "--no-wait")["job_id"]
        self.shift_cluster_time(10)
        report = self.wait_for_rules("job_stuck", "node_down")
        self.follow(self.finding(report, "job_stuck", WARNING, f"job {job} ", target.address))
        self.wait_for_rules("node_down")
        self.assertEqual(self.json("job", "list", "--all")["jobs"][0]["state"], "cancelled")

    def test_a_drain_with_nowhere_to_go(self):
        self.form_healthy(3)
        node = self.nodes[2]
        job = self.json("node", "drain", id_of(node), "--no-wait")["job_id"]
        wait_for("its first step", lambda: self.json("job", "list")["jobs"][0]["step"])
        self.assertEqual(rules_of(self.doctor()), [])
        self.shift_cluster_time(40)
        self.follow(self.wait_for_finding("job_stuck", WARNING, f"job {job} ", node.address))
        self.kvctl("node", "activate", id_of(node))
        self.wait_for_health()

    def test_an_upgrade_that_is_not_finalized(self):
        def unpack(node):
            self.prepare(node)
            with tarfile.open(harness.REPOSITORY / "tests/upgrade/v3/data.tar.xz") as archive:
                archive.extractall(node.directory)

        self.form(1, prepare=unpack)
        self.follow(self.wait_for_finding("upgrade_unfinalized", NOTICE, "version is 3"))
        self.wait_for_health()

    def test_a_backup_that_is_missing_old_or_failed(self):
        self.form_healthy(1)
        location = self.directory / "backups"
        hourly = ("--backup-age", "1h")
        self.wait_for_finding("backup_stale", WARNING, "no complete backup", flags=hourly)
        self.kvctl("backup", "create", location)
        self.wait_for_rules(flags=hourly)
        self.shift_cluster_time(2 * 3600, restart=True)
        self.follow(self.wait_for_finding("backup_stale", WARNING, "newest", flags=hourly))
        self.assertEqual(rules_of(self.doctor()), [])
        self.assertEqual(rules_of(self.doctor("--backup-age", "3h")), [])

        chunks = location / "data"
        saved = chunks.rename(self.directory / "saved")
        chunks.touch()
        self.kvctl("put", "stock", "2")
        self.assertEqual(self.kvctl("backup", "create", location, check=False).returncode,
                         UNAVAILABLE)
        finding = self.wait_for_finding("backup_failed", WARNING, "job 2 ", "Not a directory")
        self.assertIn("failed", self.follow(finding))
        chunks.unlink()
        saved.rename(chunks)
        self.kvctl("backup", "create", location)
        self.wait_for_rules(flags=hourly)

    def test_a_continuous_backup_whose_client_has_died(self):
        self.form_healthy(1)
        command = ("backup", "create", self.directory / "backups", "--every", "1s")
        client = self.spawn(*command)
        self.wait_for_rules(flags=("--backup-age", "1h"))
        client.kill()
        job, = wait_for("the job to stop", lambda: [
            job for job in self.json("job", "list")["jobs"] if "stopped" in job["step"]])
        self.shift_cluster_time(120, restart=True)
        finding = self.wait_for_finding("backup_stale", WARNING, f"job {job['job_id']} ")
        self.assertIn("stopped", self.follow(finding))
        self.spawn(*command)
        self.wait_for_health()

    def test_a_jump_of_the_only_clock_ages_nothing(self):
        self.form_healthy(1)
        self.spawn("backup", "create", self.directory / "backups", "--every", "1s")
        self.wait_for_rules(flags=("--backup-age", "1h"))
        shift_clock(self.nodes[0], 2 * 3600)
        self.open_transaction("get stock")
        self.wait_for_rules(flags=("--backup-age", "1h"))


if __name__ == "__main__":
    unittest.main(verbosity=2)
