#!/usr/bin/env python3
"""Backup and restore on real clusters, to a directory and to S3, with the manual's runbooks.

usage: ops_backup_test.py BIN_DIRECTORY [TEST...]
"""

import hashlib
import json
import os
import pathlib
import random
import shutil
import signal
import subprocess
import tarfile
import unittest

import harness
import namespaces
from harness import Writer, wait_for
from s3_server import S3Server

harness.start()
CAN_MOUNT = namespaces.enter(mounts=True)
FAILED, USAGE, UNAVAILABLE, REFUSED = 1, 2, 5, 6  # exit codes
FIXTURE = pathlib.Path(__file__).resolve().parents[2] / "upgrade/v4/backup.tar.xz"


def file_hashes(directory):
    return {path: hashlib.sha256(path.read_bytes()).digest()
            for path in directory.rglob("*") if path.is_file()}


def handles_ctrl_c(process):
    status = pathlib.Path(f"/proc/{process.pid}/status").read_text()
    return int(status.split("SigCgt:")[1].split()[0], 16) >> (signal.SIGINT - 1) & 1


class BackupCase(harness.Cluster):
    def setUp(self):
        super().setUp()
        self.backups = self.directory / "backups"
        self.environment = {}
        # The tests must not use the developer's own S3 credentials or endpoint.
        for name in [name for name in os.environ if name.startswith("AWS_")]:
            del os.environ[name]
        os.environ["AWS_SHARED_CREDENTIALS_FILE"] = os.environ["AWS_CONFIG_FILE"] = os.devnull

    def command(self, *words, on=None):
        return [harness.program("kvctl"), "--endpoints", (on or self).endpoints(), *map(str, words)]

    def ctl(self, *words, code=0, on=None, text_in=None):
        """Returns standard output, or both outputs if `code` is that of a failure."""
        done = subprocess.run(self.command(*words, on=on), capture_output=True, text=True,
                              timeout=120, input=text_in, env={**os.environ, **self.environment})
        self.assertEqual(done.returncode, code, done.stderr)
        return done.stdout + done.stderr if code else done.stdout.strip()

    def spawn(self, *words):
        process = self.enterContext(subprocess.Popen(
            self.command(*words), stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True,
            env={**os.environ, **self.environment}))
        self.addCleanup(process.kill)
        return process

    def fill(self, keyspace, count):
        draw = random.Random(count)
        self.ctl("import", "--keyspace", keyspace, text_in="key,value\n" + "".join(
            f"k{i:06},v{draw.randbytes(100).hex()}\n" for i in range(count)))

    def dump(self, keyspace, *options, on=None):
        rows = json.loads(self.ctl("scan", "--keyspace", keyspace, "-o", "json", *options, on=on))
        return {row["key"]: row["value"] for row in rows["rows"]}

    def new_key(self, name):
        (self.directory / name).write_text(os.urandom(32).hex() + "\n")
        return "--key-file", self.directory / name

    def listed(self, location):
        return json.loads(self.ctl("backup", "list", location, "-o", "json"))["backups"]


class Directory(BackupCase):
    def test_a_lost_cluster_is_restored_into_one_of_another_size(self):
        self.form(3)
        self.ctl("keyspace", "create", "hashed", "--partitioning", "hash", "--shards", "3",
                 "--retention", "1h")
        self.fill("hashed", 20_000)
        self.fill("default", 1_000)
        self.ctl("put", "session", "1", "--ttl", "1h")
        writer = Writer(self.shell())
        self.addCleanup(writer.stop)
        backup = self.spawn("backup", "create", self.backups, "--rate", "1MiB")
        wait_for("the first chunk", lambda: list(self.backups.glob("data/*/*.zst")), 20)
        self.ctl("shard", "split", "2", "--at", "k000500")
        self.nodes[0].end()
        timestamp, errors = backup.communicate(timeout=90)
        self.assertEqual(backup.returncode, 0, errors)
        self.assertIn("resuming job", errors)
        writer.stop()
        before = file_hashes(self.backups)
        target = harness.start_cluster(self.addCleanup, 1)
        self.assertEqual(self.ctl("restore", self.backups, on=target), timestamp.strip())
        for keyspace in ("default", "hashed"):
            self.assertEqual(self.dump(keyspace, on=target),
                             self.dump(keyspace, "--at", timestamp.strip()))
        was, now = (cluster.json("get", "session") for cluster in (self, target))
        self.assertEqual(now["expires_at_ms"], was["expires_at_ms"])
        self.assertEqual(now["version"], was["version"])
        self.assertRegex(self.ctl("keyspace", "show", "hashed", on=target), r"retention\s+1h")
        self.assertEqual(file_hashes(self.backups), before)
        self.assertIn("another cluster",
                      self.ctl("backup", "create", self.backups, code=8, on=target))

    def test_mistaken_deletions_and_drops_are_undone(self):
        self.form(1)
        self.ctl("keyspace", "create", "orders")
        self.fill("orders", 500)
        self.ctl("backup", "create", self.backups)
        self.ctl("--keyspace", "orders", "put", "late", "1")
        good, then = self.dump("orders"), self.ctl("timestamp").split()[0]
        self.ctl("--keyspace", "orders", "delete", "k000007")
        second = json.loads(self.ctl("backup", "create", self.backups, "-o", "json"))
        self.assertEqual((second["incremental"], second["rows"]), (True, "2"))
        self.ctl("restore", self.backups, "--keyspace", "orders", "--into", "old", "--at", then)
        self.assertEqual(self.dump("old"), good)
        self.assertIn("already exists", self.ctl("restore", self.backups, code=FAILED))
        last = self.dump("orders")
        self.ctl("keyspace", "drop", "orders", "--yes")
        self.assertEqual(self.ctl("backup", "prune", self.backups, "--keep", "0"),
                         "removed 1 of 2 backups")
        self.assertEqual([one["kind"] for one in self.listed(self.backups)], ["full"])
        self.ctl("backup", "create", self.backups)
        before = int(self.listed(self.backups)[0]["timestamp"]) + 1
        self.assertIn("orders may have existed",
                      self.ctl("restore", self.backups, "--at", before, code=FAILED))
        self.ctl("backup", "prune", self.backups, "--keep", "0")
        self.assertEqual(self.listed(self.backups)[0]["keyspaces"], ["orders"])
        self.ctl("restore", self.backups, "--keyspace", "orders")
        self.assertEqual(self.dump("orders"), last)
        self.assertEqual(
            self.ctl("backup", "prune", self.backups, "--keep", "0", "--discard-last-copies"),
            "removed 1 of 2 backups")

    def test_a_restore_leaves_few_table_files(self):
        self.form(1)
        self.ctl("import", text_in="key,value\n" + "".join(
            f"k{i:05},{'v' * 1000}\n" for i in range(50_000)))
        self.ctl("backup", "create", self.backups, "--rate", "0")
        target = harness.start_cluster(self.addCleanup, 1)
        self.ctl("restore", self.backups, on=target)
        self.assertEqual(self.ctl("get", "k49999", on=target), "v" * 1000)
        tables = target.nodes[0].data / "groups/2/db"
        wait_for("the tables to be merged", lambda: len(list(tables.glob("*.sst"))) < 10, 20)

    def test_a_selective_backup_does_not_displace_other_keyspaces(self):
        self.form(1)
        self.ctl("keyspace", "create", "other")
        for value in "12":
            self.ctl("put", "key", value)
            self.ctl("backup", "create", self.backups)
        for _ in range(2):
            self.ctl("backup", "create", self.backups, "--keyspace", "other")
        self.assertEqual(self.ctl("backup", "prune", self.backups, "--keep", "0"),
                         "removed 2 of 4 backups")
        self.assertIn("lacks keyspace default", self.ctl("restore", self.backups, code=FAILED))
        self.ctl("restore", self.backups, "--keyspace", "default", "--into", "copy")
        self.assertEqual(self.rows(keyspace="copy"), {"key": "2"})

    def test_an_interrupted_backup_is_not_listed_and_resumes(self):
        self.form(1)
        self.fill("default", 32_000)
        backup = self.spawn("backup", "create", self.backups, "--rate", "1MiB")
        # On a slow machine, the first file has less than a quarter of the rows.
        wait_for("progress to be saved twice",
                 lambda: len(list(self.backups.glob("progress/*.progress"))) > 1, 20)
        backup.kill()
        self.assertEqual(self.listed(self.backups), [])
        self.assertIn("no complete backup", self.ctl("restore", self.backups, code=FAILED))
        resumed = json.loads(self.ctl("backup", "create", self.backups, "-o", "json"))
        self.assertLess(int(resumed["rows"]), 24_000)
        self.ctl("restore", self.backups, "--keyspace", "default", "--into", "copy")
        self.assertEqual(self.dump("copy"), self.dump("default"))

    def interrupt(self, process):
        """Presses Ctrl-C, and returns the message."""
        process.send_signal(signal.SIGINT)
        _, errors = process.communicate(timeout=30)
        self.assertEqual(process.returncode, FAILED, errors)
        return errors

    def test_ctrl_c_says_how_to_resume_a_backup(self):
        self.form(1)
        self.fill("default", 5_000)
        backup = self.spawn("backup", "create", self.backups, "--rate", "64KiB")
        wait_for("the first chunk", lambda: list(self.backups.glob("data/*/*.zst")), 20)
        self.assertIn("run the same command to resume the backup", self.interrupt(backup))
        self.ctl("backup", "create", self.backups)

    def test_an_interrupted_restore_says_how_to_resume_or_undo_it(self):
        self.form(1)
        self.fill("default", 100)
        self.ctl("backup", "create", self.backups)
        words = ("restore", self.backups, "--keyspace", "default", "--into", "copy")
        chunk, = self.backups.glob("data/*/*.zst")
        saved = chunk.rename(self.directory / "chunk")
        self.assertIn("is missing", self.ctl(*words, code=FAILED))
        self.nodes[0].send(signal.SIGSTOP)
        restore = self.spawn(*words)
        wait_for("kvctl to handle Ctrl-C", lambda: handles_ctrl_c(restore))
        self.assertIn("resume the restore, or undo it with `kvctl job cancel",
                      self.interrupt(restore))
        self.nodes[0].send(signal.SIGCONT)
        for request in (("get", "k"), ("put", "k", "v"), ("count",)):
            refusal = self.ctl("--keyspace", "copy", *request, code=FAILED)
            self.assertRegex(refusal, r"copy is being restored.*\n.*`kvctl job cancel \d+`")
            self.assertNotIn("create", refusal)
        saved.replace(chunk)
        self.ctl(*words)
        self.assertEqual(self.dump("copy"), self.dump("default"))

    @unittest.skipUnless(CAN_MOUNT, "needs a mount namespace")
    def test_a_full_disk_harms_no_backup(self):
        self.form(1)
        self.backups.mkdir()
        harness.run("mount", "-t", "tmpfs", "-o", "size=256k", "none", self.backups)
        self.addCleanup(harness.run, "umount", "-l", self.backups)
        self.fill("default", 100)
        self.ctl("backup", "create", self.backups)
        first = self.dump("default")
        self.fill("default", 10_000)
        self.assertRegex(self.ctl("backup", "create", self.backups, code=REFUSED),
                         r"No space left.*\n.*free space there")
        self.assertEqual(len(self.listed(self.backups)), 1)
        self.assertIn("intact", self.ctl("backup", "verify", self.backups))
        self.ctl("restore", self.backups, "--keyspace", "default", "--into", "first")
        self.assertEqual(self.dump("first"), first)
        harness.run("mount", "-o", "remount,size=16m", self.backups)
        self.ctl("backup", "create", self.backups)
        self.ctl("restore", self.backups, "--keyspace", "default", "--into", "second")
        self.assertEqual(self.dump("second"), self.dump("default"))

    def test_damage_and_mistakes_are_named_and_harm_nothing(self):
        self.form(1)
        self.fill("default", 100)
        self.ctl("backup", "create", self.backups)
        damaged = self.directory / "damaged"
        for pattern in ("data/*/*", "manifests/*", "FLOTILLA-BACKUP"):
            for spoil in (lambda data: data[:-9],
                          lambda data: data[:20] + bytes([data[20] ^ 0xa5]) + data[21:]):
                shutil.rmtree(damaged, ignore_errors=True)
                shutil.copytree(self.backups, damaged)
                file, = damaged.glob(pattern)
                file.write_bytes(spoil(file.read_bytes()))
                self.assertIn(file.name, self.ctl("backup", "verify", damaged, code=FAILED))
                self.assertIn(file.name, self.ctl("restore", damaged, "--keyspace", "default",
                                                  "--into", "copy", code=FAILED))
                self.ctl("--keyspace", "copy", "get", "k000001", code=FAILED)
        self.ctl("restore", self.backups, "--keyspace", "default", "--into", "copy")
        self.assertEqual(self.dump("copy"), self.dump("default"))
        self.assertIn("not empty", self.ctl("backup", "create", self.directory, code=USAGE))
        self.assertIn("no Flotilla backup", self.ctl("restore", self.directory, code=FAILED))
        self.assertIn("default is not empty", self.ctl("restore", self.backups, code=FAILED))
        self.assertIn("--keyspace", self.ctl("restore", self.backups, "--into", "x", code=USAGE))
        self.assertIn("no keyspace", self.ctl("backup", "create", self.backups, "--keyspace", "no",
                                              code=FAILED))

    def test_an_encrypted_location_needs_its_key_and_notices_changes(self):
        self.form(1)
        key, other = self.new_key("key"), self.new_key("other")
        for name in ("first", "second"):
            self.ctl("put", name, "confidential")
            taken = self.json("backup", "create", self.backups, *key)
        self.assertTrue(taken["incremental"])
        for path in file_hashes(self.backups):
            self.assertNotRegex(path.read_bytes(), b"confidential|default")
        for words in (["backup", "create"], ["backup", "list"], ["restore"]):
            self.assertIn("--key-file", self.ctl(*words, self.backups, code=USAGE))
            self.assertIn("another key", self.ctl(*words, self.backups, *other, code=USAGE))
        self.ctl("backup", "prune", self.backups, "--keep", "0", *key)
        self.ctl("restore", self.backups, "--keyspace", "default", "--into", "copy", *key)
        self.assertEqual(self.dump("copy"), self.dump("default"))
        file, = self.backups.glob("data/*/*")
        data = file.read_bytes()
        file.write_bytes(data[:-1] + bytes([data[-1] ^ 1]))
        self.assertIn(file.name, self.ctl("backup", "verify", self.backups, *key, code=FAILED))
        plain = self.directory / "plain"
        self.ctl("backup", "create", plain, "--key-file", "", code=USAGE)
        self.ctl("backup", "create", plain)
        self.assertIn("not encrypted", self.ctl("backup", "create", plain, *key, code=USAGE))
        other[1].write_text("a password\n")
        self.assertIn("32 random bytes", self.ctl("backup", "list", plain, *other, code=USAGE))

    def test_the_age_of_each_keyspace_s_backup_is_reported(self):
        self.form(1)
        self.ctl("backup", "create", self.backups)
        self.ctl("keyspace", "create", "later")
        self.assertEqual([one["keyspace"] for one in self.healthy_status()["backups"]], ["default"])
        age = self.nodes[0].metric('flotilla_keyspace_backup_age_seconds{keyspace="default"}')
        self.assertTrue(0 < age < 60)
        self.assertIn("later has no complete", self.ctl("doctor", "--backup-age", "1h", code=9))

    def test_backups_of_release_0_9_are_restored(self):
        self.form(1)
        with tarfile.open(FIXTURE.parents[1] / "v9/backup.tar.xz") as fixture:
            fixture.extractall(self.directory)
        # The keyspace `again` was dropped and created again between the two backups.
        between = int(self.listed(self.backups)[0]["timestamp"]) + 1
        self.assertIn("do not cover that time", self.ctl(
            "restore", self.backups, "--keyspace", "again", "--at", between, code=FAILED))
        self.ctl("restore", self.backups, "--keyspace", "default", "--into", "old", "--at", between)
        self.assertEqual(self.rows(keyspace="old"), {"changed": "1", "deleted": "1"})
        self.ctl("restore", self.backups)
        self.assertEqual([self.rows(keyspace=name) for name in ("default", "etcd", "again")],
                         [{"changed": "2"}, {"key": "1"}, {"new": "1"}])

    def test_an_encrypted_backup_of_format_2_is_restored(self):
        self.form(1)
        with tarfile.open(FIXTURE.parents[1] / "v14/backup.tar.xz") as fixture:
            fixture.extractall(self.directory)
        expected = json.loads((self.directory / "expected.json").read_text())
        self.ctl("restore", self.backups, "--key-file", self.directory / "key")
        for name, rows in expected["rows"].items():
            self.assertEqual({row["key_text"]: row["version"]
                              for row in self.json("scan", "--keyspace", name)["rows"]}, rows)
        self.ctl("lease", "revoke", expected["lease"])
        for name in expected["rows"]:
            self.assertEqual(self.rows(keyspace=name), {"changed": "2"})

    def test_the_first_format_is_still_restored(self):
        self.form(1)
        with tarfile.open(FIXTURE) as fixture:
            fixture.extractall(self.directory)
        self.ctl("restore", self.backups)
        self.assertEqual(self.rows(), {"changed": "2", "kept": "1"})
        self.assertEqual(self.rows(keyspace="hashed"), {"key": "value"})


class S3(BackupCase):
    def setUp(self):
        super().setUp()
        self.server = self.enterContext(S3Server())
        self.environment = self.server.environment
        self.url = self.server.url("cluster")

    def check_secret_is_nowhere(self):
        secret = self.environment["AWS_SECRET_ACCESS_KEY"].encode()
        for path in file_hashes(self.directory):
            self.assertNotIn(secret, path.read_bytes(), path)

    def test_nodes_without_credentials_get_those_of_kvctl(self):
        self.form(3)
        self.ctl("keyspace", "create", "hashed", "--partitioning", "hash", "--shards", "6")
        self.fill("hashed", 5_000)
        backup = self.spawn("backup", "create", self.url)
        self.assertIn("sends its own without encryption", backup.communicate(timeout=120)[1])
        self.assertEqual(backup.returncode, 0)
        self.assertIn("intact", self.ctl("backup", "verify", self.url))
        self.ctl("restore", self.url, "--keyspace", "hashed", "--into", "copy")
        self.assertEqual(self.dump("copy"), self.dump("hashed"))
        self.assertIn("every node",
                      self.ctl("backup", "create", self.url, "--every", "1s", code=UNAVAILABLE))
        self.server.stop()
        self.ctl("backup", "create", self.url, code=UNAVAILABLE)
        for node in self.nodes:
            node.end()
        self.check_secret_is_nowhere()

    def test_the_nodes_encrypt_with_their_copy_of_the_key(self):
        key = self.new_key("key")
        self.FLAGS = (*self.FLAGS, "--backup-key-file", str(key[1]))
        self.form(3, env=lambda node: self.environment)
        self.ctl("keyspace", "create", "hashed", "--partitioning", "hash", "--shards", "3")
        self.assertIn("--backup-key-file",
                      self.ctl("backup", "create", self.url, *self.new_key("other"), code=USAGE))
        self.ctl("backup", "create", self.url, "--every", "1s", *key)
        self.fill("hashed", 100)
        then = int(self.ctl("timestamp").split()[0])
        wait_for("a later backup", lambda: then < int(
            self.ctl("backup", "list", self.url, *key, "-o", "plain").splitlines()[-1].split()[0]))
        self.assertIn("is encrypted", self.ctl("backup", "verify", self.url, code=USAGE))
        self.ctl("restore", self.url, "--keyspace", "hashed", "--into", "copy", *key)
        self.assertEqual(self.dump("copy"), self.dump("hashed"))

    def test_a_continuous_backup_notices_an_overwritten_file(self):
        self.form(1)
        # The sample of a round is spent on one such file for many rounds.
        self.ctl("import", text_in="key,value\n" + "".join(
            f"k{i},{'v' * 100_000}\n" for i in range(400)))
        self.spawn("backup", "create", self.backups, "--every", "1s")

        def await_rounds(count):
            before = len(list(self.backups.glob("manifests/*")))
            wait_for("backups",
                     lambda: len(list(self.backups.glob("manifests/*"))) >= before + count)

        await_rounds(2)
        victim = max(filter(pathlib.Path.is_file, self.backups.glob("data/**/*")),
                     key=lambda path: path.stat().st_size)
        with victim.open("r+b") as file:
            file.write(b"garbage")
        await_rounds(2)
        self.ctl("restore", self.backups, "--keyspace", "default", "--into", "copy")
        self.assertEqual(self.ctl("get", "k399", "--keyspace", "copy"), "v" * 100_000)

    def test_a_continuous_backup_goes_on_without_kvctl(self):
        self.form(3, env=lambda node: self.environment)
        job = json.loads(self.ctl("backup", "create", self.url, "--every", "1s", "-o", "json"))
        self.ctl("put", "key", "1")
        then = self.ctl("timestamp").split()[0]
        self.ctl("put", "key", "2")
        self.nodes[0].end(15)
        wait_for("a later backup", lambda: int(self.listed(self.url)[-1]["timestamp"]) > int(then))
        self.assertTrue(0 < self.nodes[1].metric("flotilla_backup_lag_seconds") < 30)
        self.ctl("job", "cancel", job["job"])
        self.ctl("restore", self.url, "--keyspace", "default", "--into", "copy", "--at", then)
        self.assertEqual(self.rows(keyspace="copy"), {"key": "1"})


if __name__ == "__main__":
    unittest.main()
