#!/usr/bin/env python3
"""etcd's calls for users, members and maintenance, beside Debian's etcd; its probes and metrics."""

import contextlib
import json
import random
import re
import subprocess
import time
import unittest

import etcd_rig
import harness
from etcd_differential.client import Client
from etcd_json import Gateway, Refused
from harness import wait_for

KEYS = (b"a", b"a/", b"a/1", b"b", b"b1", b"c", b"z")
RANGES = ((b"a", b""), (b"a/", b"a0"), (b"b", b"c"), (b"b1", b"z"), (b"c", b"\0"), (b"\0", b"\0"))
USERS = ("ann", "system:etcd-client")
# Flotilla has built-in roles with two of these names.
ROLES = ("app", "admin", "monitor")


def without_header(response):
    return {name: value for name, value in response.items() if name != "header"}


class Differential(unittest.TestCase):
    def setUp(self):
        self.cluster = etcd_rig.start_flotilla(self.addCleanup, 1, flags=("--auth-rules", "etcd"))
        etcd = etcd_rig.start_etcd(self.addCleanup, ("--bcrypt-cost", "4"))
        self.clients = [Client(etcd.etcd_endpoints, True),
                        Client(self.cluster.etcd_endpoints, False)]
        for client in self.clients:
            self.addCleanup(client.close)
        self.seen = set()

    def call(self, client, method, request, **options):
        response = client.call(method, request, **options)
        # etcd drops a change of members that follows another too closely, and never responds.
        if client is self.clients[0] and method.startswith("Member") and response.get("code") == 4:
            return client.call(method, request, **options)
        return response

    def same(self, method, gateway=False, **request):
        expected, actual = (without_header(self.call(client, method, request, gateway=gateway))
                            for client in self.clients)
        self.assertEqual(actual, expected, f"{method} {request}")
        self.seen |= {expected.get("error", method)}
        return actual

    def change_at_random(self, draw):
        user, role, (key, end) = draw.choice(USERS), draw.choice(ROLES), draw.choice(RANGES)
        permission = {"permType": draw.randrange(3), "key": key, "range_end": end}
        method, request = draw.choice((
            ("UserAdd", {"name": user, "options": {"no_password": True}}),
            ("UserDelete", {"name": user}), ("UserGet", {"name": user}), ("UserList", {}),
            *[("UserGrantRole", {"user": user, "role": role})] * 2,
            ("UserRevokeRole", {"name": user, "role": role}),
            *[("RoleAdd", {"name": role})] * 2,
            ("RoleDelete", {"role": role}), ("RoleGet", {"role": role}), ("RoleList", {}),
            *[("RoleGrantPermission", {"name": role, "perm": permission})] * 3,
            ("RoleRevokePermission", {"role": role, "key": key, "range_end": end})))
        self.same(method, draw.random() < 0.3, **request)

    def rights_of(self, client, user):
        """What the user may do with each key and range."""
        address, = client.endpoints
        token = Gateway(address).call("auth/authenticate", name=user, password="pw")["token"]
        gateway = Gateway(address, headers={"Authorization": token})
        calls = [*((method, {"key": key}) for key in KEYS for method in ("kv/range", "kv/put")),
                 *((method, {"key": key, "range_end": end}) for key, end in RANGES
                   for method in ("kv/range", "kv/deleterange")),
                 ("auth/user/list", {}), ("auth/user/get", {"name": user}),
                 ("auth/role/add", {"name": "own"}), ("maintenance/defragment", {}),
                 ("cluster/member/add", {"peerURLs": ["http://127.0.0.1:1"]})]
        return [(call, gateway.fetch(f"/v3/{call[0]}", call[1])[0] == 200) for call in calls]

    def test_users_roles_and_their_effect(self):
        self.same("AuthEnable")
        self.same("UserAdd", name="root", password="pw")
        self.same("UserGrantRole", user="root", role="root")
        for method in "UserAdd", "RoleAdd":
            self.same(method, name="")
        draw = random.Random(1)
        for _ in range(3):
            for _ in range(150):
                self.change_at_random(draw)
            for role in ROLES:
                self.same("RoleAdd", name=role)
            for user in USERS:
                self.same("UserDelete", name=user)
                self.same("UserAdd", name=user, password="first")
                self.same("UserChangePassword", name=user, password="pw")
                self.same("UserGrantRole", user=user, role=draw.choice(ROLES))
            self.same("AuthEnable")
            self.same("UserList")
            for user in USERS:
                expected, actual = (self.rights_of(client, user) for client in self.clients)
                self.assertEqual(actual, expected)
            for client in self.clients:
                harness.run("etcdctl", "--endpoints", client.endpoints[0], "--user", "root:pw",
                            "auth", "disable")
        self.assertLessEqual({
            "UserAdd", "UserDelete", "UserGet", "UserList", "UserGrantRole", "UserRevokeRole",
            "RoleAdd", "RoleDelete", "RoleGet", "RoleList", "RoleGrantPermission",
            "RoleRevokePermission", *(f"etcdserver: {text}" for text in (
                "root user does not exist", "user name already exists", "user name not found",
                "role name already exists", "role name not found", "role name is empty",
                "role is not granted to the user", "permission is not granted to the role"))},
            self.seen)

    def test_a_lease_is_open_to_users_with_rights_on_its_keys(self):
        self.same("UserAdd", name="root", password="pw")
        self.same("UserGrantRole", user="root", role="root")
        for user, end in ("wide", b"c"), ("narrow", b"b"):
            self.same("UserAdd", name=user, password="pw")
            self.same("RoleAdd", name=user)
            self.same("UserGrantRole", user=user, role=user)
            self.same("RoleGrantPermission", name=user,
                      perm={"permType": 2, "key": b"a", "range_end": end})
        self.same("AuthEnable")
        address, = self.cluster.etcd_endpoints
        root, wide, narrow = (Gateway(address, headers={"Authorization": Gateway(address).call(
            "auth/authenticate", name=user, password="pw")["token"]})
            for user in ("root", "wide", "narrow"))
        root.call("lease/grant", ID=7, TTL=600)
        root.put(b"b", lease=7)
        put = {"key": b"a", "lease": 7}
        # etcd 3.4 checks only some of these.
        for path, request in (("kv/put", put), ("kv/txn", {"failure": [{"request_put": put}]}),
                              ("lease/timetolive", {"ID": 7, "keys": True}), ("lease/leases", {}),
                              ("lease/keepalive", {"ID": 7}), ("lease/revoke", {"ID": 7})):
            self.assertIn("permission denied", narrow.fetch(f"/v3/{path}", request)[1], path)
            self.assertNotIn("error", wide.fetch(f"/v3/{path}", request)[1], path)
        self.assertEqual(root.everything(), {})

    def test_members_alarms_and_maintenance(self):
        def members(client, after):
            listed = client.require("MemberList", {})["members"]
            # etcd 3.4 forgets that an updated member is a learner.
            return sorted((bool(one.get("name")), after != "MemberUpdate" and "isLearner" in one,
                           one["peerURLs"] if "name" not in one else []) for one in listed)

        for urls in [], ["127.0.0.1:1"], ["http://127.0.0.1"], ["http://127.0.0.1:1/path"]:
            self.same("MemberAdd", peerURLs=urls)
        for method in "MemberRemove", "MemberPromote":
            self.same(method, ID=77)
        self.same("MemberUpdate", ID=77, peerURLs=["http://127.0.0.1:1"])
        self.same("MoveLeader", targetID=77)
        outcomes = []
        for client in self.clients:
            own = client.require("Status", {})["header"]["member_id"]
            learner = {"peerURLs": ["http://127.0.0.1:1"], "isLearner": True}
            # With the same URLs, etcd would derive the same id within one second.
            same_url = {"peerURLs": ["http://127.0.0.1:1", "http://127.0.0.1:3"]}
            added = client.require("MemberAdd", learner)["member"]["ID"]
            outcomes.append([step for method, request in (
                ("MemberAdd", same_url), ("MemberPromote", {"ID": added}),
                ("MemberPromote", {"ID": own}), ("MoveLeader", {"targetID": added}),
                ("MoveLeader", {"targetID": own}),
                ("MemberUpdate", {"ID": added, "peerURLs": ["http://127.0.0.1:2"]}),
                ("MemberRemove", {"ID": added}), ("MemberRemove", {"ID": added}))
                for step in (method, self.call(client, method, request).get("error"),
                             members(client, method))])
        self.assertEqual(outcomes[1], outcomes[0])

        self.same("Put", key=b"k")
        alarm = {"memberID": 5, "alarm": 1}
        for action in 1, 1, 2, 2:
            self.same("Alarm", action=action, **alarm)
            self.same("Alarm", gateway=True)
            self.same("Put", key=b"k")
            self.same("Range", key=b"k", count_only=True)
            self.same("DeleteRange", key=b"none")
            expected, actual = (harness.fetch(f"http://{client.endpoints[0]}/health", 10)[0]
                                for client in self.clients)
            self.assertEqual(actual, expected)
        self.assertIn("etcdserver: mvcc: database space exceeded", self.seen)
        self.same("Defragment")
        self.same("HashKV", revision=1 << 52)


class Operating(unittest.TestCase):
    def setUp(self):
        self.cluster = etcd_rig.start_flotilla(self.addCleanup, 3)
        self.etcd = Gateway(self.cluster.etcd_endpoints[0])
        self.etcd.put(b"k", b"1")
        wait_for("three members", lambda: len(self.members()) == 3)

    def etcdctl(self, *arguments, address=None):
        return harness.run("etcdctl", "--endpoints", address or self.etcd.address,
                           "--command-timeout", "30s", *arguments, stderr=subprocess.STDOUT)

    def members(self):
        return {int(one["ID"]): one for one in self.etcd.call("cluster/member/list")["members"]}

    def statuses(self):
        found = json.loads(self.etcdctl("endpoint", "status", "--cluster", "-w", "json"))
        return {one["Status"]["header"]["member_id"]: one for one in found}

    def metrics(self):
        lines = self.etcd.fetch("/metrics")[1].splitlines()
        return {name: float(value) for name, value in
                (line.rsplit(" ", 1) for line in lines if not line.startswith("#"))}

    def test_a_learner_joins_is_promoted_and_replaces_a_member(self):
        cluster = self.cluster
        node = harness.Node(cluster.directory, 4, harness.free_ports(2), cluster.FLAGS)
        etcd_rig.listen_for_etcd(node)
        node.flags += ["--etcd-name", "fourth"]
        member = int(self.etcd.call("cluster/member/add", peerURLs=[f"http://{node.address}"],
                                    isLearner=True)["member"]["ID"])
        cluster.nodes.append(node)
        node.start(cluster.join, 0)
        wait_for("the learner", lambda: self.members()[member].get("name") == "fourth")
        self.assertTrue(self.statuses()[member]["Status"]["isLearner"])
        self.assertIn("[-]non_learner failed", Gateway(node.etcd).fetch("/readyz")[1])
        with self.assertRaisesRegex(Refused, "not supported for learner"):
            Gateway(node.etcd).call("kv/range", key=b"health")
        self.assertEqual(node.metric("flotilla_groups", 10), 1, "it has only the directory")

        def promoted():
            with contextlib.suppress(Refused):
                return self.etcd.call("cluster/member/promote", ID=member)

        wait_for("the promotion", promoted)
        self.assertNotIn("isLearner", self.members()[member])
        lost = cluster.nodes[2]
        old, = (number for number, one in self.members().items()
                if one["clientURLs"] == [f"http://{lost.etcd}"])
        lost.end()
        self.etcdctl("member", "remove", f"{old:x}")
        self.assertNotIn(old, self.members())
        self.assertEqual(self.etcdctl("endpoint", "health", "--cluster").count("is healthy"), 3)
        cluster.nodes[1].end()
        self.assertEqual(self.etcdctl("put", "k", "2"), "OK\n")

        node.end()
        wait_for("the outage", lambda: self.etcd.fetch("/health")[0] == 503)
        self.assertEqual({path: self.etcd.fetch(path)[0] for path in (
            "/health?serializable=true", "/livez", "/livez/serializable_read", "/readyz",
            "/readyz?exclude=linearizable_read", "/readyz/data_corruption", "/livez/non_learner")},
            {"/health?serializable=true": 200, "/livez": 200, "/livez/serializable_read": 200,
             "/readyz": 503, "/readyz?exclude=linearizable_read": 200,
             "/readyz/data_corruption": 200, "/livez/non_learner": 404})
        wait_for("the metric", lambda: self.metrics()["etcd_server_has_leader"] == 0)
        self.assertEqual(len(self.members()), 3)

    def test_hashes_leaders_alarms_and_metrics(self):
        def hashes(*flags):
            found = self.etcdctl("endpoint", "hashkv", "--cluster", "-w", "json", *flags)
            return {one["HashKV"]["hash"] for one in json.loads(found)}

        revision = self.etcd.put(b"k", b"2")
        before = hashes()
        self.assertEqual(len(before), 1)
        self.etcd.put(b"k", b"3")
        self.assertEqual(len(hashes() | before), 2)
        self.assertEqual(hashes("--rev", str(revision)), before)

        runs = self.cluster.nodes[0].metric("flotilla_vacuum_runs_total", 10)
        self.etcdctl("defrag")
        self.assertGreater(self.cluster.nodes[0].metric("flotilla_vacuum_runs_total", 10), runs)

        first = self.metrics()
        statuses = self.statuses()
        leader = next(iter(statuses.values()))["Status"]["leader"]
        target = min(set(statuses) - {leader})
        self.etcdctl("move-leader", f"{target:x}", address=statuses[leader]["Endpoint"])
        wait_for("the new leader", lambda: self.statuses()[target]["Status"]["leader"] == target)

        other = Gateway(self.cluster.etcd_endpoints[1])
        other.call("maintenance/alarm", action="ACTIVATE", memberID=target, alarm="CORRUPT")
        with self.assertRaisesRegex(Refused, "corrupt cluster"):
            self.etcd.put(b"k")
        self.assertEqual(self.etcd.fetch("/health"),
                         (503, '{"health":"false","reason":"ALARM CORRUPT"}'))
        self.assertEqual(self.etcd.fetch("/health?exclude=NOSPACE&exclude=CORRUPT")[0], 200)
        self.assertIn("alarm:CORRUPT", self.etcdctl("alarm", "disarm"))
        self.etcdctl("put", "k", "4")
        self.assertEqual(self.etcd.fetch("/livez?verbose")[1], "[+]serializable_read ok\nok\n")

        put = 'grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"'
        peer = next(name for name in first if name.startswith("etcd_network_peer_sent_bytes"))
        round_trips = re.sub(r"sent_bytes_total", "round_trip_time_seconds_count", peer)
        rising = (
            "etcd_server_leader_changes_seen_total", "etcd_server_proposals_applied_total",
            "etcd_server_proposals_committed_total", "etcd_disk_wal_fsync_duration_seconds_count",
            "etcd_network_client_grpc_received_bytes_total",
            "etcd_network_client_grpc_sent_bytes_total", peer, round_trips,
            peer.replace("sent", "received").replace("To", "From"),
            f"grpc_server_started_total{{{put}}}", f"grpc_server_handling_seconds_count{{{put}}}",
            *(f'grpc_server_handled_total{{grpc_code="{code}",{put}}}'
              for code in ("OK", "DataLoss")))

        def have_risen():
            now = self.metrics()
            return all(now[name] > first.get(name, 0) for name in rising)

        wait_for("the counters", have_risen, 20)
        self.assertEqual(first["etcd_server_has_leader"], 1)
        self.assertLess(first["etcd_mvcc_db_total_size_in_bytes"],
                        first["etcd_server_quota_backend_bytes"])
        self.assertGreater(first["process_resident_memory_bytes"], 0)
        self.assertEqual(json.loads(self.etcd.fetch("/version")[1])["etcdserver"], "3.6.14")


class Health(unittest.TestCase):
    def test_it_covers_the_shards_of_other_nodes(self):
        cluster = etcd_rig.start_flotilla(self.addCleanup, 3)
        groups = [node.metric("flotilla_groups", 10) for node in cluster.nodes]
        cluster.kvctl("keyspace", "create", "etcd", "--replicas", "1")
        holder = wait_for("the shard", lambda: next(
            (node for node, before in zip(cluster.nodes, groups)
             if node.metric("flotilla_groups", 10) > before), None))
        other = Gateway(next(node.etcd for node in cluster.nodes if node is not holder))
        wait_for("health", lambda: other.fetch("/health")[0] == 200)
        holder.end()
        wait_for("the outage", lambda: "a shard on other nodes" in other.fetch("/health")[1])
        self.assertEqual([other.fetch(path)[0] for path in (
            "/health", "/health?serializable=true", "/readyz")], [503, 200, 200])
        cluster.start(holder)
        wait_for("the recovery", lambda: other.fetch("/health")[0] == 200)


class Defragmenting(unittest.TestCase):
    def test_idle_shards_take_less_than_the_default_timeout_of_etcdctl(self):
        cluster = etcd_rig.start_flotilla(self.addCleanup, 3, "bcdefgh")
        etcd = Gateway(cluster.etcd_endpoints[0])
        for node in cluster.nodes:
            for key in "abcdefgh":
                etcd.put(key.encode())
            runs = node.metric("flotilla_vacuum_runs_total", 10)
            time.sleep(0.5)
            harness.run("etcdctl", "--endpoints", node.etcd, "defrag")
            self.assertGreater(node.metric("flotilla_vacuum_runs_total", 10), runs)


if __name__ == "__main__":
    harness.start()
    unittest.main(verbosity=2)
