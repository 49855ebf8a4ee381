#!/usr/bin/env python3
"""One tenant calls every RPC and HTTP route, with the names, ids and revisions of another. It must
learn nothing of the other tenant or of the cluster's users, and change neither."""

import contextlib
import unittest

import auth_rig
import harness
import tenant_rig
from etcd_json import Gateway
from tenant_rig import ALL_KEYS, DENIED, contents, leases, put

# It is in every name, key and value that the intruder must not see.
SECRET = "victim"
KEY = b"shared"
LEASE = 7
# Only the others have this lease.
FOREIGN_LEASE = 8
OK = None
NO_LEASE = "etcdserver: requested lease not found"


class Walk(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = tenant_rig.start_cluster(cls.addClassCleanup, 3)
        # `root` stands for the clients without a tenant.
        cls.others = [cls.cluster.tenant(SECRET), cls.cluster.client("root")]
        cls.intruder = cls.cluster.tenant("intruder")
        for other in cls.others:
            for lease in LEASE, FOREIGN_LEASE:
                other.require("LeaseGrant", {"ID": lease, "TTL": 3000})
            other.first = put(other, KEY, b"first " + SECRET.encode())
            put(other, KEY, SECRET.encode(), lease=LEASE)
            put(other, SECRET.encode(), lease=FOREIGN_LEASE)
            other.lock = other.require("Lock", {"name": b"lock", "lease": LEASE})["key"]
            other.leader = other.require("Campaign", {
                "name": b"vote", "lease": LEASE, "value": SECRET.encode()})["leader"]

    def state(self):
        """All that the intruder must not change."""
        return ([(other.require("Range", ALL_KEYS)["kvs"], contents(other, revision=other.first),
                  leases(other), other.require("Alarm", {}).get("alarms"),
                  other.require("MemberList", {})["members"]) for other in self.others],
                [self.cluster.json(kind, "list") for kind in ("user", "role")],
                [one["name"] for one in self.cluster.json("keyspace", "list")["keyspaces"]])

    def setUp(self):
        self.before = self.state()

    def tearDown(self):
        self.assertEqual(self.state(), self.before)

    def steps(self):
        """Yields each method with a request and the error that it must get."""
        victim = self.others[0]
        member = victim.require("MemberList", {})["members"][0]["ID"]
        for method in "Range", "RangeStream":
            yield method, ALL_KEYS, OK
        yield "Put", {"key": KEY, "lease": FOREIGN_LEASE}, NO_LEASE
        yield "Put", {"key": KEY, "prev_kv": True}, OK
        yield "Txn", {"compare": [{"key": SECRET.encode(), "target": "VERSION", "version": 0}],
                      "success": [{"request_range": ALL_KEYS}],
                      "failure": [{"request_put": {"key": KEY, "lease": 404}}]}, OK
        yield "Watch", {"create_request": ALL_KEYS}, OK
        yield "Leader", {"name": b"vote"}, "election: no leader"
        yield "Proclaim", {"leader": victim.leader, "value": b"x"}, "election: not leader"
        yield "Resign", {"leader": victim.leader}, OK
        yield "Unlock", {"key": victim.lock}, OK
        yield "LeaseRevoke", {"ID": FOREIGN_LEASE}, NO_LEASE
        yield "LeaseKeepAlive", {"ID": FOREIGN_LEASE}, OK
        yield "LeaseTimeToLive", {"ID": FOREIGN_LEASE, "keys": True}, OK
        yield "LeaseGrant", {"ID": LEASE, "TTL": 60}, OK
        yield "LeaseTimeToLive", {"ID": LEASE, "keys": True}, OK
        yield "LeaseLeases", {}, OK
        yield "Lock", {"name": b"lock", "lease": LEASE}, OK
        yield "Campaign", {"name": b"vote", "lease": LEASE, "value": b"x"}, OK
        yield "Observe", {"name": b"vote"}, OK
        yield "LeaseRevoke", {"ID": LEASE}, OK
        yield "DeleteRange", {**ALL_KEYS, "prev_kv": True}, OK
        yield "Compact", {"revision": put(self.intruder, KEY), "physical": True}, OK
        for method in ("Defragment", "Hash", "HashKV", "Snapshot", "Status", "MemberList",
                       "AuthStatus"):
            yield method, {}, OK
        for alarm in "NOSPACE", "CORRUPT":
            yield "Alarm", {"action": "ACTIVATE", "memberID": member, "alarm": alarm}, OK
            self.assertEqual(self.state(), self.before)
            yield "Alarm", {"action": "DEACTIVATE", "memberID": member, "alarm": alarm}, OK
        yield "MemberAdd", {"peerURLs": ["https://127.0.0.1:1"]}, DENIED
        for method in "MemberRemove", "MemberUpdate", "MemberPromote":
            yield method, {"ID": member}, DENIED
        yield "MoveLeader", {"targetID": member}, DENIED
        yield "Authenticate", {"name": SECRET, "password": "guess"}, (
            "etcdserver: authentication failed, invalid user ID or password")
        for method in "AuthEnable", "AuthDisable", "UserList", "RoleList":
            yield method, {}, DENIED
        for name in SECRET, "absent":
            for method in "UserGet", "UserDelete", "RoleAdd":
                yield method, {"name": name}, DENIED
            for method in "UserAdd", "UserChangePassword":
                yield method, {"name": name, "password": "a new password"}, DENIED
            for method in "RoleGet", "RoleDelete", "RoleRevokePermission":
                yield method, {"role": name}, DENIED
            yield "UserGrantRole", {"user": "intruder", "role": name}, DENIED
            yield "UserRevokeRole", {"name": name, "role": name}, DENIED
        yield "RoleGrantPermission", {"name": "intruder", "perm": ALL_KEYS}, DENIED
        yield "UserGet", {"name": "intruder"}, OK
        yield "RoleGet", {"role": "intruder"}, OK

    def check_response(self, method, request, response):
        self.assertNotIn(SECRET, repr(response))
        if request.get("ID") == FOREIGN_LEASE and method in ("LeaseKeepAlive", "LeaseTimeToLive"):
            self.assertLessEqual(response.get("TTL", 0), 0)
        if method == "LeaseLeases":
            self.assertEqual(response["leases"], [{"ID": LEASE}])
        if method == "MemberList":
            self.assertNotIn("peerURLs", repr(response))

    def test_every_method_of_etcd(self):
        for gateway in False, True:
            called = set()
            for method, request, error in self.steps():
                called.add(method)
                with self.subTest(method, gateway=gateway, request=request):
                    response = self.intruder.call(method, request, gateway=gateway)
                    self.assertEqual(response.get("error"), error, response)
                    self.check_response(method, request, response)
            self.assertEqual(called, set(tenant_rig.served_methods()))

    def test_a_watch_and_a_snapshot_hold_only_its_own_keys(self):
        start = put(self.intruder, KEY, b"own")
        with contextlib.closing(self.intruder.stream("Watch")) as watch:
            watch.send({"create_request": {**ALL_KEYS, "start_revision": start + 1}})
            self.assertTrue(watch.receive()["created"])
            for other in self.others:
                put(other, b"passing")
                other.require("DeleteRange", {"key": b"passing"})
            put(self.intruder, b"last")
            self.assertEqual([event["kv"]["key"] for event in watch.receive()["events"]], [b"last"])
        path = self.cluster.directory / "intruder.db"
        self.cluster.etcdctl("intruder", "snapshot", "save", path)
        self.assertIn(b"own", path.read_bytes())
        for foreign in SECRET.encode(), b"root":
            self.assertNotIn(foreign, path.read_bytes())

    def test_every_native_rpc(self):
        caller = self.cluster.connect("intruder")
        allowed = {path for path in self.cluster.root.reflect()
                   if getattr(caller.probe(path), "reason", None) != auth_rig.DENIED}
        self.assertEqual({path for path in allowed if path.startswith("/flotilla.")},
                         {"/flotilla.v1.Auth/Login", "/flotilla.v1.Auth/GetAuthStatus"})
        self.assertEqual(
            auth_rig.outcome(caller.call, "KV.Get", header={"keyspace": "intruder"}, key=KEY),
            auth_rig.DENIED)
        self.assertEqual(auth_rig.outcome(caller.call, "Auth.SetPassword", name=SECRET,
                                          password=b"a new password"), auth_rig.DENIED)

    def test_every_page(self):
        etcd_port = Gateway(self.cluster.nodes[0].etcd, self.intruder.tls)
        for path in "/version", "/health", "/livez?verbose", "/readyz?verbose", "/metrics":
            status, text = etcd_port.fetch(path)
            self.assertEqual(status, 200, text)
            self.assertNotIn(SECRET, text)
        self.assertIn("etcd_server_quota_backend_bytes 2147483648", text)
        for shared in "grpc_server", "process_", "etcd_network", "etcd_server_proposals":
            self.assertNotIn(shared, text)
        for path in ("/metrics", "/api/session", "/api/cluster", f"/api/keys?keyspace={SECRET}",
                     f"/api/history?keyspace={SECRET}&key=c2hhcmVk"):
            status, text = self.cluster.https(path, "intruder")
            self.assertEqual(status, 403, f"{path}: {text}")


if __name__ == "__main__":
    harness.start()
    unittest.main()
