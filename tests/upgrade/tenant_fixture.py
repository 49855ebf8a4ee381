#!/usr/bin/env python3
"""Opens the tenants and quotas that an earlier release has stored. They need authentication, so
they have a data directory of their own.

usage: PYTHONPATH=tests/cluster tenant_fixture.py BIN_DIRECTORY FIXTURE_DIRECTORY [--write]

With --write it makes the fixture first, with the programs of that release.
"""

import pathlib
import sys
import tarfile
import unittest

import harness
import tenant_rig
from tenant_rig import NO_SPACE, TOO_MANY, contents, leases, put

harness.start()
ARCHIVE = pathlib.Path(sys.argv.pop(1)) / "tenants.tar.xz"
FLAGS = ("--wal-segment", "1MiB")
TENANTS = ("blue", "full", "alarmed")


class RestoredCluster(tenant_rig.TenantCluster):
    def start(self, node):
        with tarfile.open(ARCHIVE) as tar:
            tar.extractall(node.directory)
        node.start(self.join, 0)


class OldTenants(unittest.TestCase):
    def write(self):
        cluster = tenant_rig.start_cluster(self.addCleanup, 1, *FLAGS)
        clients = {name: cluster.tenant(name, "--quota-leases", "1") for name in TENANTS}
        for name, client in clients.items():
            client.require("LeaseGrant", {"ID": 1, "TTL": 99 * 365 * 86_400})
            put(client, b"k", name.encode(), lease=1)
        clients["alarmed"].require("Alarm", {"action": 1, "alarm": 1, "memberID": 1})
        cluster.kvctl("keyspace", "alter", "full", "--quota-bytes", "2", "--quota-rate", "900",
                      "--quota-watches", "7")
        harness.wait_for("the size",
                         lambda: cluster.json("tenant", "show", "full")["state"] == "full")
        cluster.nodes[0].end()
        with tarfile.open(ARCHIVE, "w:xz") as tar:
            tar.add(cluster.nodes[0].data, "data")

    def test_keys_leases_alarms_and_quotas_are_there(self):
        if "--write" in sys.argv:
            self.write()
        cluster = self.enterContext(RestoredCluster())
        cluster.form_secure(1, FLAGS, audit_file=False)
        clients = {}
        for name in TENANTS:
            cluster.cert("--user", name)
            clients[name] = cluster.client(name)
            self.assertEqual((contents(clients[name]), leases(clients[name])),
                             ({b"k": (name.encode(), 1)}, [1]))
        self.assertEqual(cluster.json("tenant", "show", "full")["quota"], {
            "bytes": "2", "requests_per_second": "900", "watches": "7", "leases": "1"})
        for name in "full", "alarmed":
            self.assertEqual(clients[name].call("Put", {"key": b"new"}).get("error"), NO_SPACE)
        self.assertEqual(clients["blue"].call("LeaseGrant", {"TTL": 60}).get("error"), TOO_MANY)
        clients["blue"].require("LeaseRevoke", {"ID": 1})
        put(clients["blue"], b"new")
        self.assertEqual([list(contents(clients[name])) for name in TENANTS],
                         [[b"new"], [b"k"], [b"k"]])


if __name__ == "__main__":
    unittest.main(defaultTest="OldTenants", argv=sys.argv[:1], verbosity=2)
