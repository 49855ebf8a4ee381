#!/usr/bin/env python3
"""Real kvd processes at their limits: a hung disk, a log that nobody reads, too few descriptors.

usage: ops_limits_test.py BIN_DIRECTORY [TEST...]
"""

import contextlib
import os
import resource
import shutil
import signal
import unittest

import grpc

import harness
from harness import Writer, fetch, wait_for

harness.start()
SMALL_FILES = ("--wal-segment", "1MiB", "--balance", "false")


class HungDisk(harness.Cluster):
    FLAGS = (*SMALL_FILES, "--shutdown-grace", "100ms")

    def test_the_node_exits_on_request_and_loses_nothing(self):
        hangs = self.directory / "hangs"
        self.form(1, env=lambda _: {"LD_PRELOAD": str(harness.library("disk_faults")),
                                    "DISK_HANGS": str(hangs)})
        node = self.nodes[0]
        self.kvctl("put", "k", "v")
        hangs.touch()
        node.send(signal.SIGTERM)
        self.assertEqual(node.process.wait(timeout=30), 1)
        self.assertIn("did not stop in time", node.log())
        hangs.unlink()
        self.start(node)
        self.wait_ready()
        self.assertEqual(self.kvctl("get", "k").stdout, "v")


class BlockedLog(harness.Cluster):
    """The standard error of the only node is a full pipe."""

    FLAGS = SMALL_FILES

    def make_pipe(self, node):
        os.mkfifo(node.directory / "kvd.log")
        self.pipe = os.open(node.directory / "kvd.log", os.O_RDWR | os.O_NONBLOCK)
        self.addCleanup(os.close, self.pipe)

    def setUp(self):
        super().setUp()
        self.form(1, prepare=self.make_pipe)
        self.node = self.nodes[0]
        self.text = b""
        for size in (4096, 1):
            with contextlib.suppress(BlockingIOError):
                while True:
                    os.write(self.pipe, bytes(size))

    def read_log(self):
        with contextlib.suppress(BlockingIOError):
            while True:
                self.text += os.read(self.pipe, 1 << 16)
        return self.text

    def test_the_node_serves_and_stops(self):
        # The node logs the removal of the replica.
        self.kvctl("keyspace", "create", "brief", "--replicas", "1")
        self.kvctl("keyspace", "drop", "brief", "--yes", "--purge")
        wait_for("the replica to go", lambda: not (self.node.data / "groups/3").exists(), 20)
        self.kvctl("put", "k", "v")
        self.assertEqual(fetch(f"http://{self.node.http}/metrics", 10)[0], 200)
        self.node.end(signal.SIGTERM)
        self.assertEqual(self.node.process.returncode, 0)

    def test_what_libraries_print_does_not_block_either(self):
        with grpc.insecure_channel(self.node.address, [("grpc.enable_http_proxy", 0)]) as channel:
            create = channel.unary_unary("/flotilla.v1.Directory/CreateKeyspace")
            with self.assertRaises(grpc.RpcError) as raised:
                create(b"\x0a\x01\xff", timeout=20)  # protobuf complains: the name is not UTF-8
        self.assertNotEqual(raised.exception.code(), grpc.StatusCode.DEADLINE_EXCEEDED)
        self.kvctl("put", "k", "v")
        wait_for("the complaint", lambda: b"invalid UTF-8" in self.read_log())

    def test_a_fatal_error_ends_the_node(self):
        shutil.rmtree(self.node.data / "wal")
        self.assertEqual(self.node.process.wait(timeout=20), 1)


class FewDescriptors(harness.Cluster):
    FLAGS = SMALL_FILES

    def setUp(self):
        super().setUp()
        self.limits = {}

    def start(self, node):
        limit = self.limits.get(node.number, 1024)
        node.start(self.join, len(self.join),
                   before=lambda: resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit)))

    def create(self, name, shards, **how):
        return self.kvctl("keyspace", "create", name, "--partitioning", "hash", "--shards",
                          str(shards), "--replicas", str(len(self.nodes)), "--timeout", "30s",
                          **how)

    def test_the_node_with_the_lowest_limit_decides_what_is_refused(self):
        self.limits = {3: 256}
        self.form(3)
        first = self.nodes[:1]
        wait_for("the limit to be published", lambda: "limits allow 7." in self.kvctl(
            "keyspace", "create", "many", "--partitioning", "hash", "--shards", "256", "--replicas",
            "3", check=False, nodes=first).stderr)
        refused = self.create("many", 7, check=False, nodes=first)
        self.assertIn("ulimit", refused.stderr)
        self.assertNotEqual(refused.returncode, 0)
        self.create("many", 6, nodes=first)
        self.kvctl("--keyspace", "many", "put", "k", "v")
        self.assertIn("limits allow 7.", self.kvctl("shard", "split", "2", check=False).stderr)

    def test_a_node_with_too_many_replicas_serves_the_others(self):
        self.form(1)
        node = self.nodes[0]
        self.create("old", 2)
        self.create("many", 30)
        keys = [f"k{number}" for number in range(8)]
        for key in keys:
            self.kvctl("--keyspace", "many", "put", key, key)
        self.kvctl("--keyspace", "old", "put", "k", "v")
        node.end()
        self.limits = {1: 256}
        self.start(node)
        self.wait_ready()
        wait_for("the warning",
                 lambda: "replicas stay closed until resources are available" in node.log())
        wait_for("a line in the status", lambda: "lacks the file descriptors"
                 in self.kvctl("status", check=False).stdout)
        self.assertEqual(self.kvctl("--keyspace", "old", "get", "k").stdout, "v")
        self.kvctl("put", "k", "v")
        node.end(signal.SIGTERM)
        self.assertEqual(node.process.returncode, 0)
        self.limits = {}
        self.start(node)
        self.wait_ready()
        self.assertEqual(self.rows(keyspace="many"), {key: key for key in keys})

    @unittest.skipIf("UBSAN_OPTIONS" in os.environ,
                     "UBSan opens a pipe to check a virtual call, and aborts if it cannot")
    def test_running_out_of_descriptors_pauses_writes(self):
        self.FLAGS = (*SMALL_FILES, "--memtable", "1MiB", "--compact-after", "1MiB")
        self.form(1)
        node = self.nodes[0]
        writer = Writer(self.shell("--timeout", "2s"), bytes=50_000)
        self.addCleanup(writer.stop)
        writer.wait_for_more(2)
        # The connection is open; no further file can be. Flushes and new segments fail.
        resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE, (8, 1024))
        wait_for("a write to fail", lambda: writer.errors)
        self.assertTrue(node.running(), node.log())
        self.assertIn("raise the limit of open files", node.log())
        resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE, (1024, 1024))
        writer.wait_for_more(50)
        writer.stop()
        self.check_writers(writer)


if __name__ == "__main__":
    unittest.main()
