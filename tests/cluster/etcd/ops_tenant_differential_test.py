#!/usr/bin/env python3
"""The differential test with a tenant in Flotilla's place. Another tenant and a client without one
use the same keys and lease ids meanwhile, compact, and raise alarms."""

import concurrent.futures
import itertools
import threading
import unittest

import etcd_rig
import harness
import ops_etcd_differential_test as plain
import tenant_rig
from etcd_differential import client, generator, scenarios


def disturb(neighbor, stopping):
    for number, lease, key in zip(itertools.count(), itertools.cycle(generator.LEASES),
                                  itertools.cycle(generator.KEYS)):
        if stopping.wait(0.03):
            return
        neighbor.require("LeaseGrant", {"ID": lease, "TTL": 600})
        written = neighbor.require("Put", {"key": key, "value": b"foreign", "lease": lease})
        if number % 10 == 0:
            neighbor.require("Compact", {"revision": written["header"]["revision"]})
            for action in "ACTIVATE", "DEACTIVATE":
                neighbor.require("Alarm", {"action": action, "alarm": "NOSPACE", "memberID": 1})
        neighbor.require("LeaseRevoke", {"ID": lease})


def maintenance(mirror):
    for method, gateway in itertools.product(("Alarm", "Defragment"), (False, True)):
        mirror.call(method, {}, gateway=gateway)


class DifferentialTest(plain.DifferentialTest):
    # Authentication is off in the reference.
    SCENARIOS = [*(one for one in scenarios.ALL if one is not scenarios.administration),
                 maintenance]
    ERRORS = tuple(error for error in plain.ERRORS if "authentication" not in error)
    test_tampered_responses_are_noticed = None

    @classmethod
    def setUpClass(cls):
        cleanup = cls.addClassCleanup
        cls.reference = client.Client(etcd_rig.start_etcd(cleanup).etcd_endpoints, is_etcd=True)
        cleanup(cls.reference.close)
        cls.cluster = cluster = tenant_rig.start_cluster(cleanup, 3)
        cluster.change("CreateTenant", keyspace={
            "name": "subject", "split_keys": [key.encode() for key in generator.SPLIT_KEYS]})
        cluster.cert("--user", "subject")
        cls.subject = cluster.client("subject", table=client.methods())
        cls.neighbors = cluster.tenant("neighbor"), cluster.client("root")

    def setUp(self):
        super().setUp()
        stopping = threading.Event()
        pool = self.enterContext(concurrent.futures.ThreadPoolExecutor())
        for neighbor in self.neighbors:
            self.addCleanup(pool.submit(disturb, neighbor, stopping).result)
        self.addCleanup(stopping.set)


if __name__ == "__main__":
    harness.start()
    unittest.main()
