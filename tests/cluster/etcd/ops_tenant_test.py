#!/usr/bin/env python3
"""A tenant as its operator sees it: creation, import, backup, restore, export and removal."""

import contextlib
import json
import os
import pathlib
import tempfile
import threading
import unittest

import etcd_rig
import harness
import tenant_rig
from etcd_differential.client import Client
from harness import wait_for
from tenant_rig import ALL_KEYS, contents, leases, put

PASSWORD = "correct horse battery"


class Neighbor(threading.Thread):
    """Writes throughout, with the lease ids that the tests use too."""

    def __init__(self, client):
        super().__init__()
        self.client, self.written, self.errors = client, 0, []
        self.stopping = threading.Event()
        for lease in 1, 2:
            client.require("LeaseGrant", {"ID": lease, "TTL": 3000})
        self.start()

    def run(self):
        while not self.stopping.wait(0.02):
            response = self.client.call("Put", {"key": b"n%06d" % self.written, "lease": 1})
            self.written += 1
            if "error" in response:
                self.errors.append(response)

    def stop(self):
        self.stopping.set()
        self.join()


class Life(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = tenant_rig.start_cluster(cls.addClassCleanup, 3)
        cls.kvctl = cls.cluster.kvctl
        cls.neighbor = Neighbor(cls.cluster.tenant("neighbor"))
        cls.addClassCleanup(cls.neighbor.stop)

    def tearDown(self):
        written = self.neighbor.written
        self.assertEqual(self.neighbor.errors, [])
        self.assertGreaterEqual(len(contents(self.neighbor.client)), written)
        self.assertEqual(leases(self.neighbor.client), [1, 2])

    def refusal(self, *arguments):
        result = self.kvctl(*arguments, check=False)
        self.assertNotEqual(result.returncode, 0, arguments)
        return result.stderr

    def statuses_of_health(self, user):
        authority, key, certificate = self.cluster.files(user)
        return [harness.run("curl", "--silent", "--noproxy", "*", "--output", os.devnull,
                            "--write-out", "%{http_code}", "--cacert", authority, "--key", key,
                            "--cert", certificate, f"https://{self.cluster.nodes[0].etcd}/{path}")
                for path in ("health", "readyz", "livez")]

    def start_etcd(self, snapshot=None):
        directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        etcd = etcd_rig.Etcd(directory)
        self.addCleanup(etcd.end)
        if snapshot:
            harness.run("etcdctl", "snapshot", "restore", snapshot,
                        "--data-dir", directory / "data",
                        "--name", etcd.name, "--initial-cluster", f"{etcd.name}=http://{etcd.peer}",
                        "--initial-advertise-peer-urls", f"http://{etcd.peer}")
        etcd.start()
        client = Client(etcd.etcd_endpoints, True, table=tenant_rig.served_methods())
        return self.enterContext(contextlib.closing(client))

    def test_the_printed_flags_lead_to_the_tenant(self):
        printed = self.kvctl("tenant", "create", "new").stdout
        flags = dict(line.split("=") for line in printed.split())
        self.assertCountEqual(flags["--etcd-servers"].split(","),
                              [f"https://{endpoint}" for endpoint in self.cluster.etcd_endpoints])
        harness.run("etcdctl", "--endpoints", flags["--etcd-servers"],
                    "--cacert", flags["--etcd-cafile"], "--cert", flags["--etcd-certfile"],
                    "--key", flags["--etcd-keyfile"], "put", "k", "v")
        self.assertEqual(self.kvctl("--keyspace", "new", "get", "k").stdout.strip(), "v")
        self.assertEqual(contents(self.cluster.client("root")), {})
        shown = self.cluster.json("tenant", "show", "new")
        self.assertEqual((shown["users"], shown["quota"]["bytes"]), (["new"], str(2 << 30)))
        self.assertIn("new\topen\t", self.kvctl("tenant", "list").stdout)

    def test_more_users_and_a_password(self):
        result = self.kvctl("tenant", "create", "typed", "--dir", self.cluster.directory)
        self.assertIn("no certificate was made", result.stderr)
        self.cluster.add_user("typist", roles=["typed"], password=PASSWORD)
        login = ("etcdctl", "--endpoints", f"https://{self.cluster.nodes[1].etcd}", "--cacert",
                 self.cluster.certs / "ca.crt", "--user", f"typist:{PASSWORD}")
        harness.run(*login, "put", "k", "typed")
        self.cluster.cert("--user", "typed")
        self.assertEqual(contents(self.cluster.client("typed")), {b"k": (b"typed", 0)})
        self.kvctl("tenant", "drop", "typed", "--yes", "--purge")
        self.assertNotIn("typist", self.kvctl("user", "list").stdout)

    def test_mistakes(self):
        self.kvctl("keyspace", "create", "taken")
        for text, *arguments in (
                ("already exists", "tenant", "create", "neighbor"),
                ("--adopt", "tenant", "create", "taken"),
                ("no leases of its own", "tenant", "create", "taken", "--adopt"),
                ("no keyspace absent", "tenant", "create", "absent", "--adopt"),
                ("reserved", "tenant", "create", "etcd"),
                ("exists", "tenant", "create", "root"),
                ("1 to 64", "tenant", "create", "../up"),
                ("--quota-bytes", "tenant", "create", "x", "--quota-bytes", "much"),
                ("--quota-rate", "tenant", "create", "x", "--quota-rate", "-1"),
                ("no tenant taken", "tenant", "show", "taken"),
                ("no tenant taken", "tenant", "drop", "taken", "--yes"),
                ("--yes", "tenant", "drop", "neighbor"),
                ("drop all tenants", "auth", "disable"),
                ("is a tenant's", "role", "delete", "neighbor"),
                ("beside another role", "user", "grant", "neighbor", "monitor")):
            with self.subTest(arguments):
                self.assertIn(text, self.refusal(*arguments))
        self.assertNotIn("taken", self.kvctl("role", "list").stdout)

    def test_a_dropped_tenant_is_shut_out_and_can_be_brought_back(self):
        client = self.cluster.tenant("back")
        client.require("LeaseGrant", {"ID": 1, "TTL": 600})
        put(client, b"k", lease=1)
        with contextlib.closing(client.stream("Watch")) as watch:
            watch.send({"create_request": ALL_KEYS})
            watch.receive()
            self.kvctl("tenant", "drop", "back", "--yes")
            ended = watch.receive()
            self.assertTrue("error" in ended or ended.get("canceled"), ended)
        for _ in self.cluster.nodes:
            self.assertIn("error", client.call("Put", {"key": b"k"}))
        self.kvctl("keyspace", "undrop", "back")
        self.assertIn("is kept", self.kvctl("tenant", "create", "back", "--adopt").stderr)
        self.assertEqual((contents(client), leases(client)), ({b"k": (b"v", 1)}, [1]))

        self.kvctl("keyspace", "drop", "back", "--yes", "--purge")
        self.assertIn("tenant back has no keyspace", client.call("Put", {"key": b"k"})["error"])
        self.assertIn("tenant_without_keyspace", self.cluster.findings())
        self.assertEqual(self.statuses_of_health("back"), ["503", "503", "200"])
        self.kvctl("tenant", "drop", "back", "--yes")
        self.kvctl("tenant", "create", "back")
        self.assertEqual((contents(client), leases(client)), ({}, []))

    def test_a_purge_leaves_no_copy_that_a_restore_has_replaced(self):
        put(self.cluster.tenant("purged"), b"secret")
        backup = (self.cluster.directory / "purged", "--keyspace", "purged")
        self.kvctl("backup", "create", *backup)
        self.kvctl("restore", *backup, "--replace")
        self.assertIn("purged@", self.kvctl("keyspace", "list", "--dropped").stdout)
        self.kvctl("tenant", "drop", "purged", "--yes", "--purge")
        wait_for("the purge",
                 lambda: "purged@" not in self.kvctl("keyspace", "list", "--dropped").stdout, 15)

    def test_the_operator_sees_a_tenants_alarm(self):
        client = self.cluster.tenant("alarmed")
        client.require("Alarm", {"action": "ACTIVATE", "alarm": "CORRUPT", "memberID": 1})
        shown = self.cluster.json("tenant", "show", "alarmed")
        self.assertEqual((shown["state"], shown["alarms"]), ("alarm", ["CORRUPT"]))
        self.assertEqual(self.cluster.findings()["tenant_alarm"]["evidence"],
                         ["alarmed has raised CORRUPT"])
        self.cluster.etcdctl("alarmed", "alarm", "disarm")
        self.assertEqual(self.cluster.json("tenant", "show", "alarmed")["state"], "open")

    def test_import_and_export(self):
        source = self.start_etcd()
        for lease in 1, 3:
            source.require("LeaseGrant", {"ID": lease, "TTL": 600})
        put(source, b"plain")
        put(source, b"leased", lease=1)
        snapshot = self.cluster.directory / "source.db"
        harness.run("etcdctl", "--endpoints", source.endpoints[0], "snapshot", "save", snapshot)
        tiny = self.cluster.tenant("tiny", "--quota-bytes", "10")
        for origin in ("--from-etcd-snapshot", snapshot), ("--from-etcd", source.endpoints[0]):
            self.assertIn("first raise the quota",
                          self.refusal("--keyspace", "tiny", "import", *origin))
            self.assertEqual(contents(tiny), {})
        for name, *origin in (("live", "--from-etcd", source.endpoints[0]),
                              ("saved", "--from-etcd-snapshot", snapshot)):
            client = self.cluster.tenant(name)
            for again in (), ("--replace",):
                self.kvctl("--keyspace", name, "import", *origin, *again)
                self.assertEqual((contents(client), leases(client)), (contents(source), [1, 3]))
        self.cluster.etcdctl("saved", "snapshot", "save", snapshot.with_name("export.db"))
        exported = self.start_etcd(snapshot.with_name("export.db"))
        self.assertEqual((contents(exported), leases(exported)), (contents(source), [1, 3]))
        rows = self.kvctl("--keyspace", "saved", "export").stdout.splitlines()
        self.assertEqual(len([json.loads(row) for row in rows]), 2)
        client.require("LeaseRevoke", {"ID": 1})
        self.assertEqual(list(contents(client)), [b"plain"])
        self.assertEqual(len(contents(self.cluster.client("live"))), 2)

    def test_a_restore_to_a_point_in_time(self):
        client = self.cluster.tenant("timed", "--quota-leases", "10")
        backups = self.cluster.directory / "timed"
        backup = ("backup", "create", backups, "--keyspace", "timed")
        self.kvctl(*backup)
        for lease in 1, 3:
            client.require("LeaseGrant", {"ID": lease, "TTL": 600})
        put(client, b"leased", lease=1)
        good = contents(client)
        moment = str(self.cluster.root.call("Directory.GetTimestamp").timestamp)
        client.require("LeaseRevoke", {"ID": 1})
        last = put(client, b"mistake")
        self.kvctl(*backup)

        self.kvctl("restore", backups, "--keyspace", "timed", "--at", moment, "--replace")
        self.assertEqual((contents(client), leases(client)), (good, [1, 3]))
        self.assertGreater(put(client, b"later"), last)
        self.assertEqual(self.cluster.json("tenant", "show", "timed")["quota"]["leases"], "10")

        self.kvctl("restore", backups, "--keyspace", "timed", "--at", moment, "--into", "copy")
        copy = self.cluster.tenant("copy", "--adopt")
        self.assertEqual((contents(copy), leases(copy)), (good, [1, 3]))
        copy.require("LeaseRevoke", {"ID": 1})
        self.assertEqual((contents(copy), list(contents(client))), ({}, [b"later", b"leased"]))

        elsewhere = tenant_rig.start_cluster(self.addCleanup, 1)
        elsewhere.kvctl("restore", backups, "--keyspace", "timed", "--at", moment)
        moved = elsewhere.tenant("timed", "--adopt")
        self.assertEqual((contents(moved), leases(moved)), (good, [1, 3]))
        self.assertEqual(len(elsewhere.json("lease", "list")["leases"]), 2)


class Open(unittest.TestCase):
    def test_the_keyspace_of_an_open_cluster_becomes_a_tenants(self):
        cluster = tenant_rig.start_cluster(self.addCleanup, 1, enable=False)
        self.assertIn("kvctl auth enable",
                      cluster.kvctl("tenant", "create", "t", check=False).stderr)
        common = cluster.client("root")
        common.require("LeaseGrant", {"ID": 1, "TTL": 600})
        put(common, b"k", lease=1)
        cluster.enable()
        client = cluster.tenant("t")
        cluster.etcdctl("root", "snapshot", "save", cluster.directory / "common.db")
        cluster.kvctl("--keyspace", "t", "import", "--from-etcd-snapshot",
                      cluster.directory / "common.db")
        common.require("LeaseRevoke", {"ID": 1})
        cluster.nodes[0].end()
        cluster.start(cluster.nodes[0])
        cluster.wait_ready()
        wait_for("the client", lambda: "error" not in client.call("Range", ALL_KEYS))
        self.assertEqual((contents(client), leases(client)), ({b"k": (b"v", 1)}, [1]))


if __name__ == "__main__":
    harness.start()
    unittest.main()
