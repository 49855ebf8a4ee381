#!/usr/bin/env python3
"""Three API servers as tenants of one cluster. `./dev kubernetes` runs this.

usage: kubernetes_tenants_test.py BIN_DIRECTORY [--etcd] [TEST...]
"""

import base64
import os
import time
import unittest

import store
from kube_load import NAMESPACES, Load
from kube_plane import ApiError, ControlPlane, name_of, path_of, version_of
from store import harness

import tenant_rig  # in tests/cluster, which `store` puts on sys.path

FLOOD_SECONDS = 8


class Tenant:
    """An API server that runs with the flags that `kvctl tenant create` has printed."""

    def __init__(self, add_cleanup, cluster, name, compaction_seconds):
        self.name = name
        flags = cluster.kvctl("tenant", "create", name).stdout.split()
        (cluster.directory / name).mkdir()
        self.plane = ControlPlane(add_cleanup, cluster.directory / name)
        self.api = self.plane.api
        self.server = self.plane.start_api_server((), 20, compaction_seconds, flags=flags)
        for namespace in NAMESPACES:
            self.api.create("namespaces", None, namespace)
        self.api.create("namespaces", None, "own")
        self.api.create("configmaps", "own", "owner", data={"name": name})
        self.api.create("events", "own", "expiring", involvedObject={"namespace": "own"})

    def start_loads(self):
        """All tenants use the same names, so an object of another would fail their checks."""
        self.loads = [Load(self.plane, resource, "load") for resource in ("configmaps", "secrets")]

    def wait_for_loads(self):
        for load in self.loads:
            load.wait_for_more()

    def errors(self):
        return [error for load in self.loads for error in load.errors()]

    def own_config_maps(self, **query):
        path = path_of("configmaps", "own")
        if self.api.status(path, **query) != 200:
            return None
        return [name_of(item)[1] for item in self.api.get(path, **query)["items"]]

    def event_has_expired(self):
        return self.api.status(path_of("events", "own", "expiring")) == 404

    def add_large_secret(self, name):
        """Returns the API server's error, if any."""
        value = base64.b64encode(os.urandom(200_000)).decode()
        try:
            self.api.create("secrets", "own", name, data={"key": value})
            return None
        except ApiError as error:
            return str(error)


@store.flotilla_only
class Tenants(unittest.TestCase):
    def report(self, text):
        print(f"{time.monotonic() - self.started:5.0f} s  {text}", flush=True)

    def check_undisturbed(self, *tenants):
        for tenant in tenants:
            tenant.wait_for_loads()
            self.assertEqual(tenant.errors(), [], tenant.name)

    def fill_quota(self, tenant):
        self.cluster.kvctl("keyspace", "alter", tenant.name, "--quota-bytes", "4MiB")
        refusal = next(filter(None, (tenant.add_large_secret(f"s{n}") for n in range(100))))
        self.assertIn("database space exceeded", refusal)
        self.assertEqual(tenant.own_config_maps(), ["owner"])
        tenant.api.call("DELETE", path_of("secrets", "own"))
        harness.wait_for("room", lambda: tenant.add_large_secret("again") is None, 20)
        self.report(f"{tenant.name} has reached its quota, and recovered")

    def restore(self, tenant):
        backup = (self.cluster.directory / "backups", "--keyspace", tenant.name)
        self.cluster.kvctl("backup", "create", *backup)
        tenant.api.create("configmaps", "own", "wanted")
        moment = str(self.cluster.root.call("Directory.GetTimestamp").timestamp)
        tenant.api.call("DELETE", path_of("configmaps", "own", "owner"))
        self.cluster.kvctl("backup", "create", *backup)
        self.cluster.kvctl("restore", *backup, "--at", moment, "--replace")
        harness.wait_for("the watch cache to list again",
                         lambda: tenant.own_config_maps(resourceVersion="0") == ["owner", "wanted"])
        self.report(f"{tenant.name} is restored to a point in time")

    def flood(self, mode):
        self.cluster.kvctl("tenant", "create", mode)
        # On a slow machine the flood lasts longer.
        load = tenant_rig.Load(self.addCleanup, mode, "-at-least", "21",
                               *self.cluster.load_options(mode))
        time.sleep(FLOOD_SECONDS)
        self.assertGreater(load.finish()["flood"]["count"], 20)
        self.cluster.kvctl("tenant", "drop", mode, "--yes", "--purge")
        self.report(f"a fourth tenant has flooded the cluster with {mode}")

    def test_three_api_servers_share_a_cluster(self):
        print()
        self.started = time.monotonic()
        self.cluster = tenant_rig.start_cluster(self.addCleanup, 3)
        # Only the first one compacts.
        tenants = [Tenant(self.addCleanup, self.cluster, name, seconds)
                   for name, seconds in (("red", 10), ("green", 0), ("blue", 0))]
        red, green, blue = tenants
        self.report("three API servers are ready")
        old = [{"limit": 1, "resourceVersionMatch": "Exact",
                "resourceVersion": version_of(one.api.get(path_of("secrets")))}
               for one in (red, green)]
        red.start_loads()
        green.start_loads()
        for step in self.fill_quota, self.restore:
            step(blue)
            self.check_undisturbed(red, green)
        blue.start_loads()
        for mode in "lists", "writes", "watches":
            self.flood(mode)
            self.check_undisturbed(*tenants)

        for tenant in tenants:
            tenant.api.connection.close()  # The API server may have closed it as idle.
        harness.wait_for("a compaction",
                         lambda: red.api.status(path_of("secrets"), **old[0]) == 410)
        self.assertEqual(green.api.status(path_of("secrets"), **old[1]), 200)
        self.cluster.nodes[0].end()
        self.report("killed a node")
        for tenant in tenants:
            tenant.wait_for_loads()
            for load in tenant.loads:
                self.report(f"{tenant.name}: {load.finish()}")
            self.assertEqual(tenant.api.get(path_of("configmaps", "own", "owner"))["data"],
                             {"name": tenant.name})
            tenant.server.wait_for("an event to expire", tenant.event_has_expired)


if __name__ == "__main__":
    store.main()
