#!/usr/bin/env python3
"""Sizes, space and page limits with large values, on a real node and with a stock gRPC client.

usage: ops_space_test.py BIN_DIRECTORY [TEST...]
"""

import importlib
import os
import queue
import tempfile
import unittest

import grpc

import grpc_stubs
import harness
from harness import wait_for

harness.start()

KIB = 1 << 10
MIB = 1 << 20
TIMEOUT = 60


def load_stubs():
    """Generates the Python modules of the protocol and imports them."""
    services = ["kv", "transactions", "directory"]
    with tempfile.TemporaryDirectory(prefix="flotilla-stubs-") as output:
        grpc_stubs.generate(output, *(f"flotilla/v1/{name}.proto" for name in services))
        return [importlib.import_module(f"flotilla.v1.{name}_pb2{suffix}")
                for name in services for suffix in ("", "_grpc")]


kv, kv_grpc, txns, txns_grpc, directory, directory_grpc = load_stubs()


class OneNode(harness.Cluster):
    """The channel has gRPC's default limit of 4 MiB for each response."""

    def setUp(self):
        super().setUp()
        self.form(1)
        channel = grpc.insecure_channel(self.nodes[0].address, [("grpc.enable_http_proxy", 0)])
        self.addCleanup(channel.close)
        self.kv = kv_grpc.KVStub(channel)
        self.txns = txns_grpc.TransactionsStub(channel)
        self.catalog = directory_grpc.DirectoryStub(channel)

    def create(self, name, **fields):
        self.catalog.CreateKeyspace(
            directory.CreateKeyspaceRequest(name=name, replicas=1, **fields), timeout=TIMEOUT)

    def put(self, keyspace, key, size, **fields):
        self.kv.Put(kv.PutRequest(header={"keyspace": keyspace}, key=key, value=os.urandom(size),
                                  **fields), timeout=TIMEOUT)

    def shards(self, keyspace):
        request = directory.ListShardsRequest(keyspace=keyspace)
        found = []
        while True:
            page = self.catalog.ListShards(request, timeout=TIMEOUT)
            found += page.shards
            request.page_token = page.next_page_token
            if not page.next_page_token:
                return found

    def file_bytes(self, shards):
        """The size of the shards' data files. A file with several hard links counts once."""
        sizes = {}
        for shard in shards:
            for parent, _, names in os.walk(self.nodes[0].data / "groups" / str(shard.group_id)):
                for name in names:
                    try:
                        status = os.stat(os.path.join(parent, name))
                    except FileNotFoundError:
                        continue
                    if name.endswith((".sst", ".blob")):
                        sizes[status.st_ino] = status.st_size
        return sum(sizes.values())


class Splits(OneNode):
    FLAGS = ("--split-size", "8MiB", "--memtable", "2MiB")

    def test_large_values_in_descending_order(self):
        written = 24 * MIB
        self.create("a")
        for number in reversed(range(96)):
            self.put("a", b"k%03d" % number, written // 96)

        def settled():
            shards = self.shards("a")
            sizes = [shard.load.bytes for shard in shards]
            return (max(sizes) <= 8 * MIB and 0.9 * written < sum(sizes) < 1.2 * written
                    and self.file_bytes(shards) < 1.5 * written)

        wait_for("true sizes, and the space of the splits", settled, 120, pause=0.5)
        self.assertLessEqual(len(self.shards("a")), 6)
        rows = self.kv.Scan(kv.ScanRequest(header={"keyspace": "a"}), timeout=TIMEOUT)
        self.assertEqual(sum(len(row.value) for page in rows for row in page.rows), written)


class IdleShards(OneNode):
    FLAGS = ("--memtable", "2MiB")

    def test_space_comes_back_without_further_requests(self):
        keys = [b"k%03d" % number for number in range(24)]
        sizes = {"deleted": 256 * KIB, "deleted-small": 60 * KIB, "overwritten": 256 * KIB,
                 "dropped": 256 * KIB, "expired": 256 * KIB}
        shards = {}
        for name, size in sizes.items():
            self.create(name, retention={"seconds": 1})
            shards[name] = self.shards(name)
            ttl = {"ttl": {"seconds": 5}} if name == "expired" else {}
            for key in keys:
                for copy in range(256 * KIB // size):
                    self.put(name, b"%s-%d" % (key, copy), size, **ttl)
            wait_for(f"files of {name}", lambda: self.file_bytes(shards[name]) > 2 * MIB)
        for name in ("deleted", "deleted-small"):
            self.kv.DeleteRange(
                kv.DeleteRangeRequest(header={"keyspace": name}, start=b"k", end=b"l"),
                timeout=TIMEOUT)
        for key in keys:
            self.put("overwritten", key + b"-0", 10)
        self.catalog.DropKeyspace(directory.DropKeyspaceRequest(name="dropped", purge=True),
                                  timeout=TIMEOUT)
        for name in sizes:
            wait_for(f"the space of {name}", lambda: self.file_bytes(shards[name]) < 1.5 * MIB,
                     120, pause=0.5)


class Pages(OneNode):
    KEYS = [b"k%d" % number for number in range(5)]

    def transaction(self, keyspace):
        """Begins one. Returns a function that sends a request and gives its response."""
        requests = queue.Queue()
        responses = self.txns.Transact(iter(requests.get, None), timeout=TIMEOUT)
        self.addCleanup(requests.put, None)

        def call(**request):
            requests.put(txns.TransactRequest(requests=[{"id": 1, "transaction": 1, **request}]))
            response = next(responses).responses[0]
            self.assertFalse(response.HasField("error"), response.error)
            return response

        call(begin={"keyspace": keyspace})
        return call

    def keys_of_pages(self, next_page):
        keys = []
        token = b""
        for _ in range(100):
            page = next_page(token)
            keys += [row.key for row in page.rows]
            token = page.continuation_token
            if not token:
                break
        return keys

    def check_scans(self, keyspace, reverse):
        expected = sorted(self.KEYS, reverse=reverse)
        scan = {"header": {"keyspace": keyspace}, "reverse": reverse}
        pages = self.kv.Scan(kv.ScanRequest(**scan), timeout=TIMEOUT)
        self.assertEqual([row.key for page in pages for row in page.rows], expected)

        def pipelined(token):
            # Their responses must not share a message.
            requests = [{"id": i, "scan": {**scan, "continuation_token": token}} for i in (1, 2)]
            batches = list(self.kv.Pipeline(iter([kv.PipelineRequest(requests=requests)]),
                                            timeout=TIMEOUT))
            return batches[0].responses[0].scan

        self.assertEqual(self.keys_of_pages(pipelined), expected)
        call = self.transaction(keyspace)
        call(put={"key": b"k2+", "value": bytes(2_900_000)})
        self.assertEqual(
            self.keys_of_pages(
                lambda token: call(scan={"reverse": reverse, "continuation_token": token}).scan),
            sorted(self.KEYS + [b"k2+"], reverse=reverse))
        call(roll_back={})

    def test_scans(self):
        self.create("range", split_keys=[b"k4"])
        self.create("hash", partitioning=directory.PARTITIONING_HASH, shards=2)
        for keyspace in ("range", "hash"):
            for key in self.KEYS:
                self.put(keyspace, key, 1_500_000)
            for reverse in (False, True):
                with self.subTest(keyspace=keyspace, reverse=reverse):
                    self.check_scans(keyspace, reverse)

    def test_history(self):
        for _ in range(4):
            self.put("", b"k", 1_500_000)
        first = self.kv.History(kv.HistoryRequest(key=b"k"), timeout=TIMEOUT)
        rest = self.kv.History(kv.HistoryRequest(key=b"k", before=first.next_before),
                               timeout=TIMEOUT)
        self.assertEqual(len(first.versions) + len(rest.versions), 4)

    def test_locks_on_long_keys(self):
        call = self.transaction("")
        for part in range(3):
            keys = [b"%d-%03d" % (part, number) + b"k" * 16_000 for number in range(100)]
            call(batch_get={"keys": keys, "lock": {"strength": "LOCK_STRENGTH_UPDATE"}})
        listed = self.txns.ListLocks(txns.ListLocksRequest(), timeout=TIMEOUT)
        self.assertTrue(listed.more)
        self.assertGreater(len(listed.locks), 100)

    def test_shards_with_long_bounds(self):
        bounds = [b"%03d" % number + b"k" * 16_000 for number in range(135)]
        self.create("long", split_keys=bounds)
        self.assertEqual([shard.start for shard in self.shards("long")], [b""] + bounds)


if __name__ == "__main__":
    unittest.main()
