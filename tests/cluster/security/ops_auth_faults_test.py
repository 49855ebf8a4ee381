#!/usr/bin/env python3
"""Authorization of long calls, and of clusters that have lost a node or writes.

usage: ops_auth_faults_test.py BIN_DIRECTORY [TEST...]
"""

import os
import signal
import subprocess
import time
import unittest

import grpc
import harness
from auth_rig import (ADMIN, DENIED, OK, READ, Refusal, grant, open_stream, outcome,
                      start_cluster)
from harness import wait_for

harness.start()

NOT_ALLOWED = 8  # exit code
LIMITED = "LIMIT_EXCEEDED"
PIPELINE, TRANSACT = "KV.Pipeline", "Transactions.Transact"


class LongCalls(unittest.TestCase):
    # Much more than gRPC's flow control lets a node send ahead of its client.
    ROWS, VALUE_BYTES = 200, 512 << 10

    @classmethod
    def setUpClass(cls):
        cls.cluster = start_cluster(cls.addClassCleanup, 1)
        for number in range(cls.ROWS):
            cls.cluster.root.call("KV.Put", key=b"%03d" % number, value=os.urandom(cls.VALUE_BYTES))
        cls.cluster.enable()

    def test_a_scan_ends_when_its_grant_is_revoked(self):
        self.cluster.add_user("scanner", (READ, "default"))
        pages = self.cluster.connect("scanner").start("KV.Scan", iter([{}]))
        rows = len(next(pages).rows)
        self.cluster.change("AlterRole", name="scanner", revoke=[grant(READ, "default")])
        with self.assertRaises(grpc.RpcError) as caught:
            for page in pages:
                rows += len(page.rows)
        self.assertEqual(Refusal.of_call(caught.exception).reason, DENIED)
        self.assertLess(rows, self.ROWS / 2)

    def test_a_backup_ends_when_its_role_is_taken_away(self):
        cluster, place = self.cluster, self.cluster.directory / "backups"
        cluster.add_user("saver", roles=["backup"])
        backup = self.enterContext(subprocess.Popen(
            [harness.program("kvctl"), "--endpoints", cluster.endpoints(), "--tls-dir",
             cluster.certs, "--user", "saver", "backup", "create", place, "--rate", "1MiB"],
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True))
        self.addCleanup(backup.kill)
        cluster.wait_for_audit(event="change", user="saver", outcome=OK)
        cluster.change("AlterUser", name="saver", remove_roles=["backup"])
        _, errors = backup.communicate(timeout=10)
        self.assertEqual(backup.returncode, NOT_ALLOWED, errors)
        cluster.kvctl("backup", "create", place, "--rate", "0")


class ForeignAddress(unittest.TestCase):
    def test_another_cluster_at_a_members_address_does_not_check_the_password(self):
        ours = start_cluster(self.addCleanup, 1, "--token-lifetime", "2s")
        foreign = start_cluster(self.addCleanup, 1)
        ours.add_user("ivan", (ADMIN, "default"), password="a long password")
        ours.enable()
        password = ours.directory / "password"
        password.write_text("a long password")
        login = ("--user", "ivan", "--password-file", password)

        # The clusters share an authority, so TLS does not tell them apart.
        node, other = ours.nodes[0], foreign.nodes[0]
        other.flags[other.flags.index(foreign.certs)] = foreign.certs = ours.certs
        node.flags += ["--advertise", other.address]
        for cluster in (foreign, ours):
            cluster.nodes[0].end()
            cluster.start(cluster.nodes[0])
            cluster.wait_ready()
        wait_for("the foreign address to be advertised",
                 lambda: other.address in ours.kvctl("member", "list").stdout)

        shell = self.enterContext(subprocess.Popen(
            ours.shell("--tls-dir", ours.certs, "--timeout", "3s", *login), stdin=subprocess.PIPE,
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True))
        self.addCleanup(shell.kill)
        print("txn -c 'begin; put first v; commit'", file=shell.stdin, flush=True)
        wait_for("the first commit", lambda: ours.kvctl("get", "first", check=False).stdout)
        time.sleep(3)  # The client finds the members, and its token expires.
        node.end()
        output, _ = shell.communicate("txn -c 'begin; put second v; commit'\n", timeout=30)
        self.assertNotIn(b'"login"', foreign.audit_text())
        self.assertIn("another cluster", output)

        # As an endpoint, the same node does check the password.
        self.assertEqual(foreign.kvctl(*login, "get", "k", check=False).returncode, NOT_ALLOWED)
        foreign.wait_for_audit(event="login")


class DefaultLimits(unittest.TestCase):
    def test_the_options_of_kvd_limit_every_user_but_root(self):
        cluster = start_cluster(self.addCleanup, 1, "--user-streams", "2",
                                "--user-transactions", "1", "--user-requests-per-second", "20")
        for name in ("usual", "raised"):
            cluster.add_user(name, (ADMIN, "default"))
        cluster.kvctl("user", "limit", "raised", "--streams", "9", "--transactions", "9",
                      "--requests-per-second", "1000")
        cluster.enable()
        get = {"get": {"key": b"k"}}
        for name, expected in (("usual", LIMITED), ("raised", OK), ("root", OK)):
            with self.subTest(name):
                caller = cluster.connect(name)
                transact = open_stream(self, caller, TRANSACT)
                pipeline = open_stream(self, caller, PIPELINE)
                transact.begin()
                self.assertEqual(outcome(transact.begin), expected)
                pipeline.request(**get)
                self.assertEqual(outcome(caller.call, "KV.Scan"), expected)
                self.assertEqual(outcome(pipeline.receive, pipeline.send(*[get] * 100)[-1]),
                                 expected)


class LostNode(unittest.TestCase):
    def setUp(self):
        self.cluster = start_cluster(self.addCleanup, 3)

    def test_enabling_needs_force_while_a_node_is_down(self):
        cluster, down = self.cluster, self.cluster.nodes[2]
        down.end()
        refused = cluster.kvctl("auth", "enable", check=False)
        self.assertNotEqual(refused.returncode, 0)
        self.assertIn("--force", refused.stderr)
        self.assertFalse(cluster.root.call("Auth.GetAuthStatus").enabled)
        cluster.kvctl("auth", "enable", "--force")
        cluster.start(down)
        seen = set()

        def refuses_for_good():
            seen.add(outcome(cluster.connect(node=down).call, "KV.Get", key=b"k",
                             consistency="CONSISTENCY_EVENTUAL"))
            return "UNAUTHENTICATED" in seen

        wait_for("the restarted node to ask for credentials", refuses_for_good, pause=0.01)
        self.assertNotIn(OK, seen)

    def lose_writes(self, keyspace, keys):
        """Returns the request fields that name the set of lost writes."""
        cluster, header = self.cluster, {"keyspace": keyspace}
        cluster.kvctl("keyspace", "create", keyspace, "--replication", "async", "--max-lag", "0")
        cluster.root.call("KV.Put", header=header, key=b"first")

        def asynchronous_leader():
            group = cluster.json("group", "show", "3")
            return group["replication"]["mode"] == "async" and next(
                one["address"] for one in group["replicas"] if one["role"] == "leader")

        address = wait_for("an asynchronous leader", asynchronous_leader)
        leader = next(node for node in cluster.nodes if node.address == address)
        pipeline = open_stream(self, cluster.connect("root", node=leader), PIPELINE)
        pipeline.request(put={"header": header, "key": keys[0]})
        for node in cluster.others(leader):
            node.send(signal.SIGSTOP)
        # More entries than the leader sends without an acknowledgement.
        for key in keys * (400 // len(keys)):
            pipeline.request(put={"header": header, "key": key, "value": b"secret"})
        leader.end()
        for node in cluster.others(leader):
            node.send(signal.SIGCONT)
        cluster.kvctl("--keyspace", keyspace, "--timeout", "30s", "put", "later", "1")
        cluster.start(leader)
        cluster.wait_ready()
        cluster.root = cluster.connect("root")
        lost, = wait_for("the lost writes", lambda: cluster.json("lost-writes", "list")["lost"])
        return {"name": lost["name"]}

    def test_lost_writes_need_admin_permission_on_all_their_keys(self):
        cluster = self.cluster
        lost = self.lose_writes("fast", [b"m/1", b"z-secret"])
        cluster.add_user("owner", (ADMIN, "fast"))
        cluster.add_user("tenant", (ADMIN, "fast", b"m/"))
        cluster.add_user("reader", (READ, "fast"))
        cluster.add_user("watcher", roles=["monitor"])
        cluster.enable()
        page = cluster.connect("owner").call("Cluster.ReadLostWrites", **lost)
        self.assertEqual({write.key for write in page.writes}, {b"m/1", b"z-secret"})
        for name in ("tenant", "reader", "watcher"):
            with self.subTest(name), self.assertRaises(Refusal) as caught:
                cluster.connect(name).call("Cluster.ReadLostWrites", **lost)
            self.assertEqual(caught.exception.reason, DENIED)
            self.assertNotIn("secret", caught.exception.text)
        self.assertNotIn(b"secret", cluster.audit_text())
        self.assertEqual(
            outcome(cluster.connect("tenant").call, "Cluster.DiscardLostWrites", **lost), DENIED)


if __name__ == "__main__":
    unittest.main()
