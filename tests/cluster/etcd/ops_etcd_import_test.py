#!/usr/bin/env python3
"""`kvctl import --from-etcd` from Debian's etcd. Both sides are read through the JSON gateway.

Usage: ops_etcd_import_test.py BIN_DIRECTORY
"""

import base64
import json
import shutil
import signal
import subprocess
import unittest
import urllib.error
import urllib.request

import etcd_rig
import harness

EVERYTHING = {"key": b"\0", "range_end": b"\0"}


class Store:
    """A client of etcd's JSON gateway. Keys and values are bytes."""

    def __init__(self, address):
        self.address = address

    def call(self, path, **request):
        body = json.dumps(request, default=lambda data: base64.b64encode(data).decode())
        with urllib.request.urlopen(f"http://{self.address}/v3/{path}", body.encode(), 30) as reply:
            return json.load(reply)

    def put(self, *keys, value=b"v", lease=0):
        self.call("kv/txn", success=[{"request_put": {"key": key, "value": value, "lease": lease}}
                                     for key in keys])

    def delete(self, key):
        self.call("kv/deleterange", key=key)

    def grant(self, lease, ttl=600):
        self.call("lease/grant", ID=lease, TTL=ttl)

    def revision(self):
        return int(self.call("kv/range", key=b"\0")["header"]["revision"])

    def pairs(self):
        return {base64.b64decode(pair["key"]): pair
                for pair in self.call("kv/range", **EVERYTHING).get("kvs", [])}

    def contents(self):
        return {key: (pair.get("value"), pair.get("lease")) for key, pair in self.pairs().items()}

    def leases(self):
        return {int(one["ID"]): self.call("lease/timetolive", ID=one["ID"]).get("grantedTTL")
                for one in self.call("lease/leases").get("leases", [])}

    def queue(self):
        """The keys under lock/, grouped and ordered by create revision."""
        groups = {}
        for key, pair in self.pairs().items():
            if key.startswith(b"lock/"):
                groups.setdefault(int(pair["create_revision"]), []).append(key)
        return [groups[revision] for revision in sorted(groups)]


@unittest.skipUnless(shutil.which("etcd"), "etcd is not installed")
class Import(unittest.TestCase):
    def setUp(self):
        self.etcd = etcd_rig.start_etcd(self.addCleanup, [
            "--max-txn-ops", "2000", "--heartbeat-interval", "20", "--election-timeout", "200",
            "--bcrypt-cost", "4"])
        self.cluster = etcd_rig.start_flotilla(self.addCleanup, count=1)
        self.source, self.copy = Store(self.etcd.address), Store(self.cluster.etcd_endpoints[0])
        self.log = self.cluster.directory / "import.log"

    def imported(self, *flags, source=None):
        return self.cluster.json("import", "--from-etcd", source or self.etcd.address, *flags)

    def refused(self, code, text, *flags, source=None):
        result = self.cluster.kvctl("import", "--from-etcd", source or self.etcd.address, *flags,
                                    check=False)
        self.assertIn(text, result.stderr)
        self.assertEqual(result.returncode, code, result.stderr)

    def follow(self, *flags, source=None):
        with open(self.log, "w") as log:
            process = self.enterContext(subprocess.Popen(
                [harness.program("kvctl"), "--endpoints", self.cluster.endpoints(), "-o", "json",
                 "import", "--from-etcd", source or self.etcd.address, "--follow", *flags],
                stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log))
        self.addCleanup(process.kill)
        self.wait_for_log(process, "following")
        return process

    def wait_for_log(self, process, text):
        harness.wait_for(text, lambda: text in self.log.read_text() or process.poll() is not None)
        self.assertIn(text, self.log.read_text())

    def cut_over(self, process):
        process.terminate()
        output, _ = process.communicate(timeout=60)
        self.assertEqual(process.returncode, 0, self.log.read_text())
        return json.loads(output)

    def wait_until_same(self):
        harness.wait_for("the same keys", lambda: self.copy.contents() == self.source.contents())

    def assert_same(self):
        self.assertEqual(self.copy.contents().items() ^ self.source.contents().items(), set())
        self.assertEqual(self.copy.leases(), self.source.leases())
        self.assertEqual(self.copy.queue(), self.source.queue())

    def enqueue(self, *leases):
        for lease in leases:
            self.source.grant(lease)
            self.source.put(b"lock/%x" % lease, lease=lease)

    def test_copies_keys_leases_and_queues_and_replaces(self):
        self.source.put(b"\0", b"\xff\xff", b"k" * 16384, value=bytes(range(256)))
        self.source.put(b"empty", value=b"")
        self.source.put(b"large", value=b"x" * 1_000_000)
        self.source.put(*(b"a\xff" + n.to_bytes(2, "big") for n in range(2000)))
        self.source.grant(77, ttl=1234)
        self.enqueue(9, -3, 5, 1)
        self.source.put(b"lock/9", value=b"proclaimed", lease=9)
        for lease in range(1000, 1120):
            self.source.grant(lease)
            self.source.put(b"service/%d/address" % lease, lease=lease)
        revision = self.source.revision()
        expected = {"keys": "2129", "leases": "125", "source_revision": str(revision)}

        self.assertLessEqual(expected.items(), self.imported("--dry-run").items())
        self.assertNotIn("etcd", self.cluster.kvctl("keyspace", "list").stdout)
        result = self.imported(
            source=f"127.0.0.1:{harness.free_ports(1)[0]},http://{self.etcd.address}")
        self.assertLessEqual(expected.items(), result.items())
        self.assertGreater(int(result["revision"]), revision)
        self.assertEqual(self.source.revision(), revision)
        self.assert_same()
        with self.assertRaises(urllib.error.HTTPError) as raised:
            self.copy.call("kv/range", key=b"empty", revision=revision)
        self.assertIn(b"compacted", raised.exception.read())

        self.copy.put(b"extra", b"large", b"\xff\xff\xff")
        self.copy.put(b"empty", value=b"", lease=77)
        self.source.call("lease/revoke", ID=5)
        self.source.grant(5, ttl=900)
        self.source.delete(b"lock/-3")
        self.source.put(b"lock/-3", lease=-3)
        self.refused(4, "is not empty")
        preview = self.cluster.kvctl("import", "--from-etcd", self.etcd.address, "--replace",
                                     "--dry-run")
        self.assertIn("would delete 3 of the keys", preview.stderr)
        self.imported("--replace")
        self.assert_same()

    def test_follows_until_the_cut_over(self):
        self.cluster.kvctl("keyspace", "create", "etcd", "--split-at", "m")
        self.enqueue(8)
        process = self.follow("-v")
        self.source.put(b"a", b"z")
        self.enqueue(7, 6, 5)
        self.source.delete(b"lock/8")
        self.source.put(b"lock/8", lease=8)
        self.source.call("lease/revoke", ID=6)
        for lease, ttl in ((20, 3), (21, 4)):
            self.source.grant(lease, ttl)
            self.source.put(b"held/%d" % lease, lease=lease)

        def renew_one_until_the_other_expires():
            self.source.call("lease/keepalive", ID=20)
            return 21 not in self.source.leases() and 21 not in self.copy.leases()

        harness.wait_for("the expiry", renew_one_until_the_other_expires)
        self.assert_same()
        pairs = self.copy.pairs()
        self.assertIn(b"held/20", pairs)
        self.assertEqual(pairs[b"a"]["mod_revision"], pairs[b"z"]["mod_revision"])
        self.wait_for_log(process, "lag 0")

        self.source.call("lease/revoke", ID=20)
        self.source.grant(22)
        self.source.put(b"last")
        result = self.cut_over(process)
        self.assert_same()
        self.assertEqual(result["source_revision"], str(self.source.revision()))
        self.assertTrue(result["verified"])
        self.assertNotIn("warning", self.log.read_text())

    def test_survives_restarts_compaction_and_stray_writes(self):
        self.source.put(b"gone", b"kept")
        self.enqueue(3, 2)
        process = self.follow()
        self.etcd.end()
        self.etcd.start()
        self.enqueue(1)
        self.wait_until_same()

        process.send_signal(signal.SIGSTOP)
        self.etcd.end()
        self.etcd.start()
        self.source.delete(b"gone")
        self.source.call("kv/compaction", revision=self.source.revision(), physical=True)
        self.source.delete(b"lock/3")
        self.source.put(b"lock/3", lease=3)
        process.send_signal(signal.SIGCONT)
        self.wait_for_log(process, "compacted")
        self.source.put(b"later")
        self.wait_until_same()

        self.copy.put(b"stray")
        self.copy.call("lease/revoke", ID=2)
        self.cut_over(process)
        self.assert_same()

    def test_never_reports_success_after_losing_the_source(self):
        self.source.put(b"kept")
        process = self.follow()
        self.etcd.end()
        process.send_signal(signal.SIGINT)
        self.wait_for_log(process, "cutting over")
        process.terminate()
        self.assertEqual(process.wait(timeout=20), -signal.SIGTERM)

        self.etcd.start()
        process = self.follow("--replace")
        self.etcd.end()
        shutil.rmtree(self.etcd.directory / "data")
        self.etcd.start()
        self.assertEqual(process.wait(timeout=60), 4)
        self.assertIn("went back", self.log.read_text())
        self.assertIn(b"kept", self.copy.pairs())

    def test_mistakes(self):
        self.refused(5, "check that --from-etcd", source=f"127.0.0.1:{harness.free_ports(1)[0]}")
        self.refused(1, "does not serve the etcd", source=self.cluster.endpoints())
        self.refused(2, "cluster itself", source=self.copy.address)
        self.refused(2, "--from-etcd is empty", source=",")
        self.refused(2, "has no revisions", "--keyspace", "default")
        self.refused(2, "--keyspace is empty", "--keyspace", "")
        self.refused(2, "only a name", "--etcd-user", "root:secret")
        for flags in (["a.csv"], ["--format", "csv"], ["--no-header"], ["--follow", "--dry-run"]):
            self.refused(2, "excludes", *flags)
        self.assertEqual(self.cluster.kvctl("import", "--replace", check=False).returncode, 2)
        other = etcd_rig.start_flotilla(self.addCleanup, count=1, split_at=["m"])
        self.refused(8, "belongs to cluster", "--replace",
                     source=f"{self.etcd.address},{other.etcd_endpoints[0]}")
        moved = self.imported("--keyspace", "new", source=other.etcd_endpoints[0])
        self.assertGreater(int(moved["revision"]), int(moved["source_revision"]))

        self.assertTrue(self.cluster.json("keyspace", "create", "own", "--revisions")["revisions"])
        self.assertEqual(self.imported("--keyspace", "own")["keys"], "0")
        self.source.grant(1)
        self.copy.grant(1, ttl=500)
        self.refused(4, "a different lease")
        self.source.put(b"k" * 16385)
        self.source.put(b"l" * 1025, lease=1)
        self.refused(6, "cannot store 2", "--dry-run")
        self.refused(6, "has 16385 bytes", "--replace")

    def test_tls_and_password(self):
        certs, password = self.cluster.directory / "certs", self.cluster.directory / "password"
        self.cluster.kvctl("cert", "create", "--dir", certs, "--hosts", "127.0.0.1")
        self.cluster.kvctl("cert", "create", "--dir", certs, "--user", "unknown")
        self.enqueue(1)
        etcdctl = ["etcdctl", "--endpoints", self.etcd.address]
        for command in ("user add root:secret", "user grant-role root root", "auth enable"):
            harness.run(*etcdctl, *command.split())
        url = f"https://127.0.0.1:{harness.free_ports(1)[0]}"
        self.etcd.flags += [
            "--listen-client-urls", f"http://{self.etcd.address},{url}", "--client-cert-auth",
            "--cert-file", certs / "node.crt", "--key-file", certs / "node.key",
            "--trusted-ca-file", certs / "ca.crt"]
        self.etcd.end()
        self.etcd.start()

        tls = ["--etcd-cacert", certs / "ca.crt", "--etcd-cert", certs / "unknown.crt",
               "--etcd-key", certs / "unknown.key"]
        user = ["--etcd-user", "root", "--etcd-password-file", password]
        self.refused(5, "--etcd-cert", *tls[:2], source=url)
        self.refused(2, "http://", *tls, source=f"http://{self.etcd.address}")
        self.refused(8, "--etcd-user", *tls, source=url)
        password.write_text("wrong\n")
        self.refused(8, "authentication failed", *tls, *user, source=url)
        password.write_text("secret\n")
        process = self.follow(*tls, *user, source=url)
        # Setting a password invalidates the user's tokens.
        etcdctl += ["--user", "root:secret"]
        harness.run(*etcdctl, "user", "passwd", "root", "--interactive=false", input="secret\n")
        harness.run(*etcdctl, "put", "later", "v")
        self.cut_over(process)
        self.assertEqual(set(self.copy.pairs()), {b"later", b"lock/1"})


if __name__ == "__main__":
    harness.start()
    unittest.main()
