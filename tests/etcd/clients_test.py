#!/usr/bin/env python3
"""`etcdctl check perf`, npm's etcd3, Go's clientv3 and Patroni. `./dev etcd-clients` runs this.

usage: clients_test.py BIN_DIRECTORY [--etcd] [TEST...]
"""

import pathlib
import subprocess
import time
import unittest

import store
import harness  # in tests/cluster, which `store` puts on sys.path
import patroni_member

HERE = pathlib.Path(__file__).resolve().parent
TOOLS = harness.REPOSITORY / "build/tools"


class Libraries(unittest.TestCase):
    def setUp(self):
        self.store = store.Store(self.addCleanup, [f"k/{number}" for number in range(1, 8)])

    def run_suite(self, folder, *command, **variables):
        env = store.environment(ENDPOINTS=",".join(self.store.endpoints), **variables)
        subprocess.run(command, cwd=HERE / folder, env=env, check=True, timeout=600)
        self.store.check_spread("k/")

    def test_node(self):
        self.run_suite("node", "node", "--test-reporter=spec", "etcd3_test.js",
                       NODE_PATH=TOOLS / "etcd3/node_modules")

    def test_go(self):
        victim = 0 if store.ON_ETCD else self.store.leader_of(store.DIRECTORY_GROUP).process.pid
        self.run_suite("go", "go", "test", "-v", "-vet=all", "-timeout=2m", VICTIM_PID=str(victim),
                       GO111MODULE="off", CGO_ENABLED="0", GOPATH="/usr/share/gocode",
                       GOCACHE=TOOLS / "go-cache")
        if victim:
            self.assertEqual(sum(node.running() for node in self.store.cluster.nodes), 2)


class Etcdctl(unittest.TestCase):
    def test_check_perf(self):
        store.wait_for_quiet_disk()
        # Its keys continue with a random varint, whose first byte is at least 0x80.
        server = store.Store(self.addCleanup, [b"perf/%c" % byte for byte in range(0x90, 256, 16)])
        # etcdctl skips each request that it has no CPU for within a millisecond of its turn, so
        # servers that compete with it would lower the load that they are offered.
        server.use_only_idle_cpu()
        output = server.etcdctl("check", "perf", "--load", "m", "--prefix", "perf/", timeout=180)
        print("", *output.splitlines()[-4:], sep="\n")
        self.assertEqual(output.split()[-1], "PASS")
        self.assertEqual(server.etcdctl("get", "--prefix", "perf/", "--limit", 1), "")


class Patroni(unittest.TestCase):
    def test_failover_keeps_committed_rows(self):
        prefix = f"/service/{patroni_member.SCOPE}/"
        server = store.Store(self.addCleanup, [prefix + name for name in (
            "history", "initialize", "leader", "members/a", "members/b", "status", "sync")])

        def value(name):
            return server.etcdctl("get", "--print-value-only", prefix + name).strip()

        first, second = (patroni_member.Member(self.addCleanup, name, server) for name in "ab")
        first.start()
        first.wait_for_role("primary")
        second.start()
        second.wait_for_role("synchronous")
        first.sql("create table numbers as select generate_series(1, 1000) as number")
        self.assertEqual(value("leader"), "a")

        started = time.monotonic()
        first.kill()
        second.wait_for_role("primary")
        second.wait_for_query("select pg_is_in_recovery()", "f")
        second.sql("insert into numbers values (0)")
        print(f"\nPostgreSQL took writes again after {time.monotonic() - started:.0f} s, "
              f"with a TTL of {patroni_member.TTL_SECONDS} s")
        self.assertEqual(value("leader"), "b")

        first.start()
        first.wait_for_role("synchronous")
        first.wait_for_query("select count(*) from numbers", "1001")
        harness.wait_for("the failover to be recorded", lambda: value("history"))
        server.check_spread(prefix)
        # Patroni falls back to polling if its watch fails, which would hide a fault.
        self.assertNotRegex(second.patroni.output(), r"ERROR: .*(?i:watch|etcd|DCS|server http)")


if __name__ == "__main__":
    store.main()
