#!/usr/bin/env python3
"""Snapshots in etcd's format: saved from Flotilla, restored by a real etcd, and imported again.

Usage: ops_etcd_snapshot_test.py BIN_DIRECTORY

etcd, etcdctl and, if there is one, etcdutl come from PATH.
"""

import concurrent.futures
import itertools
import json
import os
import shutil
import threading
import unittest

import grpc
from etcd3 import etcdrpc as pb

import etcd_rig
import harness
import memory_rig

EVERYTHING = {"key": b"\0", "range_end": b"\0"}
QUICK_ELECTION = ["--heartbeat-interval", "20", "--election-timeout", "200"]
ETCDUTL = shutil.which("etcdutl") or "etcdctl"


def run_tool(*command, **options):
    return harness.run(*command, env={"PATH": os.environ["PATH"]}, timeout=120, **options)


class Store:
    def __init__(self, test, address):
        self.address = address
        self.channel = test.enterContext(grpc.insecure_channel(address, [
            ("grpc.max_receive_message_length", -1), ("grpc.enable_http_proxy", 0)]))
        self.kv, self.lease = pb.KVStub(self.channel), pb.LeaseStub(self.channel)

    def put(self, *keys, value=b"v", lease=0):
        return self.kv.Txn(pb.TxnRequest(success=[
            pb.RequestOp(request_put=pb.PutRequest(key=key, value=value, lease=lease))
            for key in keys])).header.revision

    def delete(self, key, end=b""):
        self.kv.DeleteRange(pb.DeleteRangeRequest(key=key, range_end=end))

    def grant(self, lease, ttl):
        self.lease.LeaseGrant(pb.LeaseGrantRequest(ID=lease, TTL=ttl))

    def revision(self):
        return self.kv.Range(pb.RangeRequest(key=b"any")).header.revision

    def pairs(self, revision=0):
        found = self.kv.Range(pb.RangeRequest(**EVERYTHING, revision=revision))
        return {pair.key: pair for pair in found.kvs}

    def contents(self):
        return {key: (pair.value, pair.lease) for key, pair in self.pairs().items()}

    def describe(self, lease):
        found = self.lease.LeaseTimeToLive(pb.LeaseTimeToLiveRequest(ID=lease, keys=True))
        return found.grantedTTL, sorted(found.keys)

    def etcdctl(self, *arguments):
        return run_tool("etcdctl", "--endpoints", self.address, *arguments)

    def save(self, path):
        self.etcdctl("snapshot", "save", path)
        return path


@unittest.skipUnless(shutil.which("etcd"), "etcd is not installed")
class Snapshots(unittest.TestCase):
    def setUp(self):
        self.cluster = etcd_rig.start_flotilla(self.addCleanup, 1, split_at=["k/2", "w/b"])
        self.flotilla = Store(self, self.cluster.etcd_endpoints[0])
        self.directory = self.cluster.directory

    def restore(self, path, *flags):
        etcd = etcd_rig.Etcd(path.with_suffix(".etcd"), QUICK_ELECTION)
        self.addCleanup(etcd.end)
        # This command runs bbolt's check of the whole file.
        run_tool(ETCDUTL, "snapshot", "status", path)
        run_tool(ETCDUTL, "snapshot", "restore", path, "--data-dir", etcd.directory / "data",
                 "--name", etcd.name, "--initial-cluster", f"{etcd.name}=http://{etcd.peer}",
                 "--initial-advertise-peer-urls", f"http://{etcd.peer}", *flags)
        etcd.start()
        return Store(self, etcd.address)

    def refused(self, code, text, path, *flags):
        result = self.cluster.kvctl("import", "--from-etcd-snapshot", path, *flags, check=False)
        self.assertIn(text, result.stderr)
        self.assertEqual(result.returncode, code, result.stderr)

    def assert_same(self, actual, expected):
        self.assertEqual([key for key in {*actual, *expected}
                          if actual.get(key) != expected.get(key)][:5], [])

    def save_during_writes(self, path):
        done = threading.Event()

        def write():
            for number in itertools.takewhile(lambda _: not done.is_set(), itertools.count()):
                self.flotilla.put(b"a", b"k/2/moving", b"w/c", value=b"%d" % number)

        with concurrent.futures.ThreadPoolExecutor() as pool:
            writer = pool.submit(write)
            try:
                self.flotilla.save(path)
            finally:
                done.set()
            writer.result()
        return path

    def test_to_etcd_and_back(self):
        # Enough leaves for two levels of branches, in an order that differs from the keys'.
        for batch in range(30):
            self.flotilla.put(*(b"k/%d/%d" % (n, batch) for n in range(100)), value=os.urandom(900))
        self.flotilla.put(b"k/5/5", b"\xff\0", value=b"")
        self.flotilla.put(b"large", value=os.urandom(1 << 20))
        self.flotilla.delete(b"k/7", b"k/8")
        self.flotilla.grant(7, 600)
        self.flotilla.grant(8, 700)
        self.flotilla.put(b"leased/1", b"leased/2", lease=7)
        self.cluster.kvctl("--keyspace", "etcd", "put", "native", "v", "--ttl", "1h")
        etcd = self.restore(self.save_during_writes(self.directory / "flotilla.db"))

        saved, restored = etcd.revision(), etcd.pairs()
        self.assertAlmostEqual(etcd.describe(restored[b"native"].lease)[0], 3600, delta=120)
        restored[b"native"].lease = 0
        self.assert_same(restored, self.flotilla.pairs(saved))
        for lease in (7, 8):
            self.assertEqual(etcd.describe(lease), self.flotilla.describe(lease))
        self.assertRaisesRegex(grpc.RpcError, "compacted", etcd.pairs, saved - 1)

        # These make bbolt split, merge and copy the pages that Flotilla wrote.
        self.assertEqual(etcd.put(b"k/5/5", b"new"), saved + 1)
        etcd.delete(b"k/1", b"k/9")
        etcd.etcdctl("compact", "--physical", str(etcd.revision()))
        etcd.etcdctl("defrag")
        etcd.put(b"new", b"brief", value=b"history", lease=8)
        etcd.delete(b"brief")
        path = etcd.save(self.directory / "etcd.db")

        other = etcd_rig.start_flotilla(self.addCleanup, 1, split_at=["m"])
        copy = Store(self, other.etcd_endpoints[0])
        self.assertIn("would be dropped",
                      other.kvctl("import", "--from-etcd-snapshot", path, "--dry-run").stderr)
        before = copy.revision()
        latest = self.flotilla.put(b"after the snapshot")
        self.assertLess(before, latest)
        other.kvctl("import", "--from-etcd-snapshot", path)
        self.assert_same(copy.contents(), etcd.contents())
        self.assertEqual(copy.describe(8), (700, [b"new"]))
        self.assertGreater(min(pair.mod_revision for pair in copy.pairs().values()), latest)
        self.assertEqual(len(other.json("--keyspace", "etcd", "shard", "list")["shards"]), 2)
        live = other.json("--keyspace", "live", "import", "--from-etcd", etcd.address)
        self.assertGreater(int(live["revision"]), etcd.revision())

        self.refused(4, "--replace", path)
        self.cluster.kvctl("import", "--from-etcd-snapshot", path, "--replace")
        self.assert_same(self.flotilla.contents(), etcd.contents())
        self.assertGreater(self.flotilla.revision(), latest)

    def test_saving_needs_the_backup_permission(self):
        cluster = etcd_rig.start_flotilla(self.addCleanup, 1, flags=["--auth-rules", "etcd"])
        store = Store(self, cluster.etcd_endpoints[0])
        for command in ("user add root:password", "user grant-role root root",
                        "user add app:password", "role add all", "user grant-role app all",
                        "role grant-permission --prefix all readwrite /", "auth enable"):
            store.etcdctl(*command.split())
        path = self.directory / "private.db"
        self.assertRaisesRegex(AssertionError, "user name is empty", store.save, path)
        self.assertRaisesRegex(AssertionError, "permission denied", store.etcdctl,
                               "--user", "app:password", "snapshot", "save", path)
        store.etcdctl("--user", "root:password", "snapshot", "save", path)

    def test_an_empty_keyspace_keeps_its_revision(self):
        before = self.flotilla.revision()
        path = self.flotilla.save(self.directory / "empty.db")
        etcd = self.restore(path)
        status = json.loads(run_tool(ETCDUTL, "snapshot", "status", path, "-w", "json"))
        self.assertEqual(status["revision"], etcd.revision())
        self.assertEqual(etcd.pairs(), {})
        self.assertGreater(etcd.put(b"k"), before)
        watch = pb.WatchCreateRequest(**EVERYTHING, start_revision=status["revision"])
        responses = pb.WatchStub(etcd.channel).Watch(iter([pb.WatchRequest(create_request=watch)]),
                                                     timeout=60)
        self.assertEqual(next(event.kv.key for one in responses for event in one.events), b"k")

    @unittest.skipUnless(shutil.which("etcdutl"), "etcdctl 3.4 cannot bump revisions")
    def test_bumped_revisions(self):
        self.flotilla.put(b"k")
        before = self.flotilla.revision()
        path = self.flotilla.save(self.directory / "first.db")
        etcd = self.restore(path, "--mark-compacted", "--bump-revision", str(1 << 50))
        self.assertGreaterEqual(etcd.revision(), before + (1 << 50))
        self.cluster.kvctl("import", "--from-etcd-snapshot", etcd.save(path), "--replace")
        self.assertGreater(self.flotilla.pairs()[b"k"].mod_revision, etcd.revision())
        etcd = self.restore(etcd.save(self.directory / "second.db"), "--mark-compacted",
                            "--bump-revision", str(1 << 53))
        self.refused(4, "too high", etcd.save(path), "--replace")
        self.assertEqual(list(self.flotilla.pairs()), [b"k"])

    def test_a_bad_file_changes_nothing(self):
        server = etcd_rig.start_etcd(self.addCleanup, QUICK_ELECTION)
        etcd = Store(self, server.address)
        etcd.grant(9, 600)
        etcd.put(*(b"k%d" % n for n in range(100)), value=b"v" * 500, lease=9)
        etcd.etcdctl("role", "add", "reader")
        good = etcd.save(self.directory / "good.db").read_bytes()
        self.flotilla.put(b"mine")
        before = self.flotilla.pairs()

        bad = self.directory / "bad.db"
        for text, content, *flags in [
                ("is empty", b""),
                ("not an etcd snapshot", b"key,value\n" * 1000),
                ("gzip", b"\x1f\x8b" + good),
                ("truncated", good[:len(good) // 2]),
                ("truncated", good[:-1]),
                ("SHA-256", good.replace(b"vvvv", b"vvvw", 1)),
                ("checksum", good[:40] + b"\xff" + good[41:], "--skip-hash-check"),
                ("corrupt", good.replace(b"\n\3k42", b"\xff\3k42"), "--skip-hash-check")]:
            bad.write_bytes(content)
            self.refused(1, text, bad, "--replace", *flags)
        self.refused(2, "No such file", self.directory / "missing.db")
        self.refused(2, "is a directory", server.directory / "data")
        self.refused(2, "is empty", "")
        self.refused(2, "excludes", bad, "--from-etcd", server.address)
        self.refused(2, "--from-etcd", bad, "--follow")
        database = server.directory / "data/member/snap/db"
        self.refused(2, "a running etcd", database, "--skip-hash-check")
        etcd.put(b"z" * 16385)
        self.refused(6, "nothing was written", etcd.save(bad), "--replace")
        self.assertEqual(self.flotilla.pairs(), before)
        self.assertEqual(self.flotilla.describe(9), (0, []))

        etcd.delete(b"z" * 16385)
        contents = etcd.contents()
        server.process.terminate()
        server.process.wait(timeout=60)
        self.refused(2, "--skip-hash-check", database, "--replace")
        done = self.cluster.kvctl("import", "--from-etcd-snapshot", database, "--replace",
                                  "--skip-hash-check")
        self.assertIn("roles (1) are not copied", done.stderr)
        self.assert_same(self.flotilla.contents(), contents)


class LargeSnapshots(memory_rig.Memory):
    KEYS = 200

    def temporary_files(self):
        descriptors = f"/proc/{self.node.process.pid}/fd"
        paths = (os.path.realpath(f"{descriptors}/{one}") for one in os.listdir(descriptors))
        return [path for path in paths
                if os.path.dirname(path) == str(self.node.data) and path.endswith("(deleted)")]

    def test_stalled_clients_hold_little_memory(self):
        store = Store(self, self.node.etcd)
        for number in range(self.KEYS):
            store.put(b"k%d" % number, value=bytes(1 << 20))

        others = len(self.temporary_files())

        def start():
            stream = pb.MaintenanceStub(self.channel()).Snapshot(pb.SnapshotRequest())
            self.assertGreater(next(stream).remaining_bytes, (self.KEYS - 1) << 20)
            return stream

        # Both together are as large as most of the node's memory, whose peak tearDown() checks.
        streams = [start(), start()]
        self.assertRaisesRegex(grpc.RpcError, "already saving", start)
        self.assertEqual(len(self.temporary_files()), others + 2)
        store.delete(b"k", b"l")
        store.etcdctl("compact", str(store.revision()))
        streams[0].cancel()
        self.assertGreater(sum(len(one.blob) for one in streams[1]), (self.KEYS - 1) << 20)
        harness.wait_for("the temporary files to go", lambda: len(self.temporary_files()) == others)
        store.save(self.cluster.directory / "later.db")


if __name__ == "__main__":
    harness.start()
    unittest.main(verbosity=2)
