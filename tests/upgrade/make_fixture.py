#!/usr/bin/env python3
"""Writes the data directory fixture of a release, with that release's kvd and kvctl.

usage: PYTHONPATH=tests/cluster make_fixture.py BIN_DIRECTORY OUTPUT_DIRECTORY

The node is killed, so its newest writes are only in the WAL, and two transactions are left
unresolved. The generator verifies both on a copy before it writes the fixture.
"""

import json
import pathlib
import shutil
import subprocess
import sys
import tarfile

import etcd_rig
import fixture
import harness

KEYSPACES = {
    "ranged": ["--split-at", "key10"],
    "hashed": ["--partitioning", "hash", "--shards", "3", "--retention", "1h"],
    "async": ["--replication", "async", "--max-lag", "700ms"],
    "txn": ["--split-at", "m"],
}
DATA_KEYSPACES = ["default", "ranged", "hashed", "async"]
# Values of 64 KiB or more are stored in blob files.
BLOB_BYTES = 100_000
# The longest TTL is 100 years.
LONG_TTL = f"{99 * 365 * 24}h"
# The keys of each transaction lie in both shards of the keyspace "txn".
COMMITTED_KEYS = ["a-committed", "z-committed"]
ABORTED_KEYS = ["a-aborted", "z-aborted"]
ATTEMPTS_MAX = 10


class Generator(fixture.SingleNode, harness.Measurement):
    def setUp(self):
        super().setUp()
        self.values = {keyspace: {} for keyspace in ["default", *KEYSPACES]}
        self.absent = {keyspace: [] for keyspace in self.values}

    def put(self, keyspace, key, value, *options):
        file = self.directory / "value"
        file.write_bytes(value)
        self.kvctl("--keyspace", keyspace, "put", key, "--file", file, *options)
        self.values[keyspace][key] = fixture.describe(value)

    def forget(self, keyspace, *keys):
        for key in keys:
            del self.values[keyspace][key]
            self.absent[keyspace].append(key)

    def write(self, keyspace, phase, first):
        """Writes every kind of row. The second phase changes some rows of the first."""
        def command(*arguments):
            self.kvctl("--keyspace", keyspace, *arguments)

        def key(offset):
            return f"key{first + offset:02}"

        for offset in range(12):
            self.put(keyspace, key(offset), f"{phase} {key(offset)}".encode())
        self.put(keyspace, f"{phase}-empty", b"")
        self.put(keyspace, f"{phase}-blob", (f"{phase} {keyspace} ".encode() * BLOB_BYTES)
                 [:BLOB_BYTES])
        self.put(keyspace, f"{phase}-ttl", b"alive", "--ttl", LONG_TTL)
        self.put(keyspace, f"{phase}-expired", b"gone", "--ttl", "1s")
        self.forget(keyspace, f"{phase}-expired")
        command("delete", key(1))
        self.forget(keyspace, key(1))
        if keyspace != "hashed":
            command("delete", "--from", key(2), "--to", key(4))
            self.forget(keyspace, key(2), key(3))

    def tables(self):
        """The table and blob files of the shards. Group 1 is the directory."""
        return {path for path in self.nodes[0].data.glob("groups/*/db/*")
                if path.suffix in (".sst", ".blob") and path.parts[-3] != "1"}

    def begin(self, *options):
        process = subprocess.Popen(
            [harness.program("kvctl"), "--endpoints", self.endpoints(), "--keyspace", "txn",
             "--timeout", "50s", "txn", *options],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
        self.enterContext(process)
        self.addCleanup(process.kill)
        return process

    def locked(self, kind):
        return sorted(lock["key_text"] for lock in self.locks() if lock["kind"] == kind)

    def write_contended(self):
        """From release 0.12.0 on, this leaves a combined commit and a release in the log."""
        blocker = self.begin("--pessimistic", "-f", "-")
        print("get a-contended for update", file=blocker.stdin, flush=True)
        harness.wait_for("a lock", lambda: self.locked("update"), 10)
        writers = [self.begin("--then", f"put a-contended 1; put z-contended-{n} 1")
                   for n in range(3)]
        harness.wait_for("a waiter", lambda: any(int(one["waiting"]) for one in self.locks()), 10)
        blocker.communicate("rollback\n")
        for n, writer in enumerate(writers):
            self.assertEqual(writer.wait(), 0)
            self.values["txn"].update({"a-contended": "1", f"z-contended-{n}": "1"})
        harness.wait_for("the locks to go", lambda: not self.locks(), 10)

    def kill_during_transactions(self):
        """Leaves one transaction prepared in one of its shards, and one prepared in both."""
        blocker = self.begin("--pessimistic", "-f", "-")
        print(f"get {ABORTED_KEYS[1]} for update", file=blocker.stdin, flush=True)
        harness.wait_for("a lock", lambda: self.locked("update"), 10)
        self.begin("-c", "; ".join(f"put {key} after" for key in ABORTED_KEYS) + "; commit")
        harness.wait_for("the first shard to be prepared", lambda: self.locked("intent"), 10)
        # The client is answered when all shards are prepared; the decision is written 20 ms later.
        commit = self.begin(
            "-c", "; ".join(f"put {key} after" for key in COMMITTED_KEYS) + "; commit")
        answer = commit.stdout.readline()
        self.nodes[0].end()
        self.assertIn("committed", answer)
        self.values["txn"].update(dict.fromkeys(COMMITTED_KEYS, "after"))

    def form_and_recover(self):
        """Leaves one node. From release 0.5.0 on, that is the survivor of a recovery."""
        if "recover" not in harness.run(harness.program("kvctl"), "--help"):
            self.form(1)
            return None
        self.form(2, prepare=etcd_rig.listen_for_etcd if self.has_etcd() else None)
        self.kvctl("put", "before-recovery", "1")
        self.values["default"]["before-recovery"] = "1"
        dead = self.nodes.pop()
        dead.end()
        return self.json("recover", "--dead", dead.address, "--yes")

    def has_roster(self):
        return "--etcd-name" in harness.run(harness.program("kvd"), "--help")

    def announce_member(self):
        """From release 0.19.0 on: a member that has not started."""
        if not self.has_roster():
            return None
        return self.etcd().call("cluster/member/add", peerURLs=["http://127.0.0.1:1"],
                                isLearner=True)["member"]

    def add_users(self):
        self.kvctl(*self.tls, "role", "add", "shop")
        self.kvctl(*self.tls, "role", "grant", "shop", "write", "default", "--prefix", "orders/")
        if self.has_roster():
            self.kvctl(*self.tls, "role", "grant", "shop", "read", "default", "--from", "a",
                       "--to", "c")
        self.kvctl(*self.tls, "user", "add", "alice", "--role", "shop,monitor",
                   "--new-password-file", self.password)
        self.kvctl(*self.tls, "user", "limit", "alice", "--streams", "7")
        return self.access()

    def add_lease(self):
        """From release 0.8.0 on: a lease with a key, and a session that holds a refused write."""
        if "keep-alive" not in self.kvctl("lease", "--help", check=False).stdout:
            return None
        lease = self.kvctl("lease", "grant", "8760h").stdout.strip()
        self.put("ranged", "leased", b"attached", "--lease", lease)
        refused = self.kvctl("put", "refused", "1", "--lease", "1", check=False)
        self.assertIn("never existed", refused.stderr)
        # From release 0.11.0 on, this leaves a seal in the log.
        revoked = self.kvctl("lease", "grant", "1h").stdout.strip()
        self.kvctl("put", "revoked", "1", "--lease", revoked)
        self.kvctl("lease", "revoke", revoked)
        self.absent["default"] += ["refused", "revoked"]
        return lease

    def write_etcd(self, phase):
        """From release 0.9.0 on: keys with metadata, and a compaction. Returns all keys."""
        if not self.has_etcd():
            return None
        etcd = self.etcd()
        lease = etcd.call("lease/grant", TTL=365 * 86_400, ID=-len(phase))["ID"]
        for key, value in (("updated", b"v" * BLOB_BYTES), (phase, b"1"), (phase, b"2"),
                           ("updated", b"v")):
            revision = etcd.put(key.encode(), value, lease=lease if key == phase else 0)
            self.values.setdefault("etcd", {})[key] = fixture.describe(value)
        etcd.call("kv/compaction", revision=revision)
        # From release 0.10.0 on, this is a branching command.
        etcd.call("kv/txn", compare=[{"key": b"a", "range_end": b"z", "target": "LEASE"}],
                  success=[{"request_put": {"key": b"absent"}}],
                  failure=[{"request_put": {"key": b"else", "value": phase.encode()}},
                           {"request_range": {"key": b"updated"}}])
        self.values["etcd"]["else"] = phase
        self.absent["etcd"] = ["absent"]
        return etcd.everything()

    def fill(self):
        has_users = "Security commands" in harness.run(harness.program("kvctl"), "--help")
        if has_users:
            self.allow_tls()
        self.recovery = self.form_and_recover()
        self.users = self.add_users() if has_users else None
        for name, options in KEYSPACES.items():
            self.kvctl("keyspace", "create", name, "--replicas", "1", *options)
        for key in [*COMMITTED_KEYS, *ABORTED_KEYS, "a-untouched", "z-untouched"]:
            self.put("txn", key, b"before")
        for keyspace in DATA_KEYSPACES:
            self.write(keyspace, "flushed", 0)
        self.lease = self.add_lease()
        self.write_etcd("flushed")
        self.member = self.announce_member()
        if "undrop" in harness.run(harness.program("kvctl"), "keyspace", "--help"):
            self.kvctl("keyspace", "drop", "txn", "--yes")
            self.kvctl("keyspace", "undrop", "txn")
        for group in self.json("group", "list")["groups"]:
            self.kvctl("group", "snapshot", group["group_id"])
        flushed = self.tables()
        self.assertEqual({path.suffix for path in flushed}, {".sst", ".blob"})
        for keyspace in DATA_KEYSPACES:
            self.write(keyspace, "logged", 7)
            # Cluster time never goes back, so a key that has expired here stays so on any date.
            harness.wait_for("keys to expire", lambda: "logged-expired" not in self.scan(keyspace))
        self.etcd_keys = self.write_etcd("logged")
        self.write_contended()
        if self.recovery:
            self.kvctl("verify", "--keyspace", "default")  # Its log entry stays in the WAL.
        before = {keyspace: self.scan(keyspace) for keyspace in self.values}
        self.kill_during_transactions()
        self.assertLessEqual(self.tables(), flushed, "the second phase was flushed")
        return before

    def generate(self, output):
        """Returns False if the kill came too late to leave the transactions unresolved."""
        before = self.fill()
        archive = self.directory / fixture.ARCHIVE
        with tarfile.open(archive, "w:xz") as tar:
            tar.add(self.nodes[0].data, "data")
        self.open_copy(archive)
        # A linearizable read in each shard: its whole log has been applied afterwards.
        self.kvctl("--keyspace", "txn", "get", "a-untouched", "z-untouched")
        intents = self.locked("intent")
        print("intents in the copy:", *intents)
        if intents != sorted([*COMMITTED_KEYS, ABORTED_KEYS[0]]):
            return False
        rows = {keyspace: self.scan(keyspace) for keyspace in self.values}
        for keyspace, values in self.values.items():
            self.assertEqual({key: row["value"] for key, row in rows[keyspace].items()}, values)
        for keyspace in DATA_KEYSPACES:
            self.assertEqual(rows[keyspace], before[keyspace])
        expected = {"unresolved_intents": intents, "keyspaces": self.keyspaces(), "rows": rows,
                    "absent": self.absent, "recovery": self.recovery, "access": self.users,
                    "lease": self.lease, "etcd": self.etcd_keys, "member": self.member}
        output.mkdir(exist_ok=True)
        (output / fixture.EXPECTED).write_text(json.dumps(expected, indent=1) + "\n")
        shutil.copy(archive, output)
        return True


def main():
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    harness.start()
    for _ in range(ATTEMPTS_MAX):
        with Generator() as generator:
            if generator.generate(pathlib.Path(sys.argv[1])):
                return
    sys.exit(f"error: the transactions were resolved in each of {ATTEMPTS_MAX} attempts")


if __name__ == "__main__":
    main()
