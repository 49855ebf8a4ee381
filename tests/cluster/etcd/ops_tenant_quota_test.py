#!/usr/bin/env python3
"""The four quotas, through both APIs, and what operators see of them."""

import concurrent.futures
import contextlib
import os
import re
import time
import unittest

import auth_rig
import harness
import tenant_rig
from harness import wait_for
from tenant_rig import ALL_KEYS, NO_SPACE, TOO_MANY, contents, leases, put

MIB = 1 << 20


class Quotas(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = tenant_rig.start_cluster(cls.addClassCleanup, 3)
        cls.neighbor = cls.cluster.tenant("neighbor")

    def tearDown(self):
        put(self.neighbor, b"k")
        self.assertNotIn("alarms", self.neighbor.require("Alarm", {}))

    def fill(self, client, value_bytes, clients):
        """Puts new keys until the first refusal, and returns the size of the values."""
        def work(number):
            for count in range(10_000):
                response = client.call("Put", {"key": b"%d/%d" % (number, count),
                                               "value": os.urandom(value_bytes)})
                if "error" in response:
                    self.assertEqual(response["error"], NO_SPACE)
                    return count * value_bytes
            self.fail("no put was refused")

        with concurrent.futures.ThreadPoolExecutor(clients) as pool:
            return sum(pool.map(work, range(clients)))

    def test_a_full_tenant_reads_deletes_renews_and_recovers(self):
        client = self.cluster.tenant("full", "--quota-bytes", "2MiB")
        client.require("LeaseGrant", {"ID": 1, "TTL": 600})
        self.assertTrue(1.95 * MIB < self.fill(client, 8192, 1) < 2.3 * MIB)
        for _ in self.cluster.nodes:
            wait_for("the alarm", lambda: "alarms" in client.require("Alarm", {}))
        self.assertEqual(len({str(client.require("Alarm", {})["alarms"]) for _ in range(6)}), 1)
        for method, request in (("Put", {"key": b"k"}), ("LeaseGrant", {"TTL": 5}),
                                ("Txn", {"success": [{"request_put": {"key": b"k"}}]})):
            wait_for(f"a refusal of {method}", lambda method=method, request=request: client.call(
                method, request) == {"error": NO_SPACE, "code": 8}, 2)
        self.assertGreater(len(contents(client)), 240)
        self.assertEqual(client.require("LeaseKeepAlive", {"ID": 1})["TTL"], 600)
        self.assertIn("NOSPACE", self.cluster.etcdctl("full", "alarm", "list"))
        self.assertIn("full uses 2", self.cluster.findings()["quota_full"]["evidence"][0])
        self.assertEqual(self.cluster.json("tenant", "show", "full")["state"], "full")
        page = self.cluster.https("/metrics", "root")[1]
        self.assertRegex(page, r'flotilla_keyspace_quota_used_ratio{keyspace="full"} 1')
        client.require("Txn", {"success": [{"request_delete_range": {"key": b"0/0"}}]})
        client.require("DeleteRange", {"key": b"0/1", "range_end": b"0/2"})
        wait_for("a put", lambda: "error" not in client.call("Put", {"key": b"k"}), 10)
        wait_for("the end of the alarm", lambda: "alarms" not in client.require("Alarm", {}), 5)

    def test_the_overshoot_is_within_the_manuals_bound(self):
        clients, quota, shards = 16, 16 * MIB, 2
        client = self.cluster.tenant("greedy", "--quota-bytes", "16MiB")
        shard, = self.cluster.json("--keyspace", "greedy", "shard", "list")["shards"]
        self.cluster.kvctl("shard", "split", shard["group_id"], "--at", "2")
        written = self.fill(client, MIB // 4, clients)
        print(f"a quota of 16 MiB took {written / MIB} MiB")
        self.assertGreaterEqual(written, quota - MIB)
        self.assertLessEqual(written, shards * (quota * 5 // 4 + 8 * MIB) + clients * MIB // 4)
        self.cluster.kvctl("keyspace", "alter", "greedy", "--quota-bytes", "0")
        put(client, b"k")

    def test_overwrites_use_no_quota_and_expiry_frees_it(self):
        client = self.cluster.tenant("steady", "--quota-bytes", "1MiB")
        for _ in range(150):
            put(client, b"k", os.urandom(100_000))
        lease = client.require("LeaseGrant", {"TTL": 3})["ID"]
        put(client, b"large", os.urandom(MIB), lease=lease)
        wait_for("a refusal", lambda: client.call("Put", {"key": b"k"}).get("error") == NO_SPACE)
        wait_for("a put", lambda: "error" not in client.call("Put", {"key": b"k"}), 15)

    def test_the_rate(self):
        self.cluster.tenant("hasty", "--quota-rate", "20")
        client = self.cluster.client("hasty", self.cluster.nodes[:1])
        client.require("LeaseGrant", {"ID": 1, "TTL": 600})
        begun = time.monotonic()
        errors = [client.call("Range", {"key": b"k"}).get("error") for _ in range(300)]
        self.assertEqual(set(errors), {None, TOO_MANY})
        self.assertLessEqual(errors.count(None), 21 + 20 * (time.monotonic() - begun))
        for _ in range(50):
            self.assertEqual(client.require("LeaseKeepAlive", {"ID": 1})["TTL"], 600)
        wait_for("a put", lambda: "error" not in client.call("Put", {"key": b"k"}), 2)
        wait_for("the doctor",
                 lambda: "hasty: " in str(self.cluster.findings().get("quota_refusals")))

    def test_watches(self):
        self.cluster.tenant("watchful", "--quota-watches", "3")
        client = self.cluster.client("watchful", self.cluster.nodes[:1])
        with contextlib.closing(client.stream("Watch")) as stream:
            def create():
                stream.send({"create_request": ALL_KEYS})
                return stream.receive().get("cancel_reason")

            self.assertEqual([create() for _ in range(3)], [None] * 3)
            self.assertIn(TOO_MANY, create())
            wait_for("the count",
                     lambda: self.cluster.json("tenant", "show", "watchful")["watches"] == "3")
            stream.send({"cancel_request": {"watch_id": 1}})
            self.assertTrue(stream.receive()["canceled"])
            self.assertIsNone(create())
        wait_for("the slots",
                 lambda: "cancel_reason" not in client.call("Watch", {"create_request": ALL_KEYS}))

    def test_leases(self):
        client = self.cluster.tenant("leasing", "--quota-leases", "3")
        for lease, ttl in (1, 600), (2, 600), (3, 2):
            client.require("LeaseGrant", {"ID": lease, "TTL": ttl})
        self.assertEqual(client.call("LeaseGrant", {"TTL": 60}).get("error"), TOO_MANY)
        self.neighbor.require("LeaseGrant", {"TTL": 60})
        wait_for("an expiry",
                 lambda: "error" not in client.call("LeaseGrant", {"ID": 4, "TTL": 60}))
        client.require("LeaseRevoke", {"ID": 1})
        client.require("LeaseGrant", {"ID": 5, "TTL": 60})
        self.assertEqual(leases(client), [2, 4, 5])

    def test_a_keyspace_of_the_native_api(self):
        cluster, root = self.cluster, self.cluster.root
        cluster.kvctl("keyspace", "create", "native", "--quota-bytes", "100KB",
                      "--quota-leases", "1", "--quota-watches", "1")
        header = {"keyspace": "native"}

        def write(number):
            return auth_rig.outcome(root.call, "KV.Put", header=header, key=b"%d" % number,
                                    value=bytes(5000))

        refused = next(number for number in range(200) if write(number) != auth_rig.OK)
        self.assertTrue(20 <= refused < 30, refused)
        for command in ("put", "k", "v"), ("txn", "--commands", "put k v; put z v; commit"):
            result = cluster.kvctl("--keyspace", "native", *command, check=False)
            self.assertEqual(result.returncode, 6, result.stderr)
            self.assertIn("quota of bytes", result.stderr)
        self.assertEqual(write(0), "QUOTA_EXCEEDED")
        cluster.kvctl("--keyspace", "native", "delete", "--prefix", "1")
        wait_for("a put", lambda: write(0) == auth_rig.OK, 10)

        grant = ("--keyspace", "native", "lease", "grant", "1m")
        cluster.kvctl(*grant)
        self.assertIn("quota of 1 leases", cluster.kvctl(*grant, check=False).stderr)
        cluster.kvctl(*grant[2:])

        creations = [{"watch_id": number, "keyspace": "native"} for number in (1, 2)]
        stream = root.start("Watches.Watch", iter([{"create": creations}]))
        self.addCleanup(stream.cancel)
        self.assertIn("quota of 1 watches", str(next(stream)))

        cluster.kvctl("keyspace", "alter", "native", "--quota-rate", "5")
        outcomes = {auth_rig.outcome(root.call, "KV.Get", header=header, key=b"0")
                    for _ in range(50)}
        self.assertEqual(outcomes, {auth_rig.OK, "LIMIT_EXCEEDED"})
        self.assertEqual(cluster.json("keyspace", "show", "native")["quota"], {
            "bytes": "100000", "requests_per_second": "5", "watches": "1", "leases": "1"})

        cluster.add_user("owner", (auth_rig.ADMIN, "native", b""))
        self.assertEqual(auth_rig.outcome(cluster.connect("owner").call, "Directory.AlterKeyspace",
                                          name="native", quota={"bytes": 0}), auth_rig.DENIED)


class Labels(unittest.TestCase):
    def test_the_metrics_name_a_bounded_number_of_tenants(self):
        cluster = tenant_rig.start_cluster(self.addCleanup, 1)
        for number in range(40):
            cluster.change("CreateTenant", keyspace={"name": f"t{number}"})
        put(cluster.tenant("busy"), b"k")
        page = cluster.https("/metrics", "root")[1]
        self.assertIn("flotilla_tenants 41\n", page)
        self.assertIn('flotilla_keyspace_requests_total{keyspace="busy"} 1\n', page)
        self.assertEqual(len(set(re.findall(r'keyspace="(t\d+)"', page))), 20)


if __name__ == "__main__":
    harness.start()
    unittest.main()
