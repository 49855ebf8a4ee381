#!/usr/bin/env python3
"""The etcd API with TLS and Flotilla's users, through etcdctl and the JSON gateway."""

import ssl
import subprocess
import unittest

import auth_rig
import harness
from auth_rig import READ, WRITE
from etcd_json import Gateway, Refused

PASSWORD = "correct horse battery"
DENIED = "etcdserver: permission denied"


class Secured(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.address = f"127.0.0.1:{harness.free_ports(1)[0]}"
        cls.cluster = auth_rig.start_cluster(cls.addClassCleanup, 1, "--etcd-listen", cls.address)
        cls.gateway().put(b"secret", b"1")
        own = (READ, "etcd", b"app/"), (WRITE, "etcd", b"app/")
        for name, password in (("app", ""), ("leaver", ""), ("typist", PASSWORD)):
            cls.cluster.add_user(name, *own, password=password)
        cls.cluster.add_user("reader", own[0])
        cls.cluster.add_user("outsider", (WRITE, "default", b""))
        cls.cluster.enable()

    @classmethod
    def gateway(cls, user=None, token=None):
        certs = cls.cluster.certs
        tls = ssl.create_default_context(cafile=certs / "ca.crt")
        if not user:
            tls.set_alpn_protocols(["http/1.1"])
        if user:
            tls.load_cert_chain(certs / f"{user}.crt", certs / f"{user}.key")
        return Gateway(cls.address, tls, token and {"Authorization": token})

    def etcdctl(self, *arguments, scheme="https"):
        trust = ("--cacert", self.cluster.certs / "ca.crt") if scheme == "https" else ()
        return subprocess.run(
            ["etcdctl", "--endpoints", f"{scheme}://{self.address}", *trust, *arguments],
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=30).stdout

    def test_etcdctl_logs_in_with_a_certificate_or_a_password(self):
        certs = self.cluster.certs
        for login in (("--cert", certs / "app.crt", "--key", certs / "app.key"),
                      ("--user", f"typist:{PASSWORD}")):
            self.assertEqual(self.etcdctl(*login, "put", "app/k", "v"), "OK\n")
            self.assertEqual(self.etcdctl(*login, "lock", "app/m", "echo", "held"), "held\n")
            self.assertIn("is healthy", self.etcdctl(*login, "endpoint", "health"))
            self.assertIn(DENIED, self.etcdctl(*login, "get", "secret"))
        for _ in range(8):
            self.assertIn("authentication failed", self.etcdctl("--user", "typist:no", "get", "k"))
        self.assertIn("user name is empty", self.etcdctl("get", "app/k"))
        self.assertIn("needs TLS", self.etcdctl("get", "app/k", scheme="http"))
        self.cluster.wait_for_audit(user="app", action="etcdserverpb.KV.Range")

    def test_the_gateway_takes_tokens(self):
        anonymous = self.gateway()
        member, = anonymous.call("cluster/member/list")["members"]
        self.assertEqual(member["clientURLs"], [f"https://{self.address}"])
        token = anonymous.call("auth/authenticate", name="typist", password=PASSWORD)["token"]
        self.assertGreater(self.gateway(token=token).put(b"app/k"), 0)
        with self.assertRaisesRegex(Refused, "401 etcdserver: invalid auth token"):
            self.gateway(token="old").put(b"app/k")
        self.assertEqual(Gateway(self.address).fetch("/version")[0], 400)

    def test_every_way_to_a_key_is_checked(self):
        secret = {"key": b"secret"}
        leader = {"leader": {"name": b"app/e", **secret}}
        for method, fields in (
                ("kv/range", {"key": b"app/", "range_end": b"\0"}), ("kv/put", secret),
                ("kv/deleterange", secret), ("kv/txn", {"compare": [secret]}),
                ("kv/txn", {"failure": [{"request_txn": {"success": [{"request_put": secret}]}}]}),
                ("kv/compaction", {"revision": 1}), ("lock/lock", {"name": b"m"}),
                ("lock/unlock", secret), ("election/campaign", {"name": b"e"}),
                ("election/leader", {"name": b"e"}), ("election/observe", {"name": b"e"}),
                ("election/proclaim", leader), ("election/resign", leader)):
            self.assertIn(DENIED, self.gateway("app").fetch(f"/v3/{method}", fields)[1], method)
            self.assertIn("user name is empty", self.gateway().fetch(f"/v3/{method}", fields)[1])
        with self.assertRaisesRegex(Refused, DENIED), self.gateway("app").watch(**secret):
            pass
        for user in ("reader", "outsider"):
            with self.assertRaisesRegex(Refused, DENIED):
                self.gateway(user).call("lease/grant", TTL=60)
        root = self.gateway("root")
        lease = root.call("lease/grant", TTL=60)["ID"]
        with self.assertRaisesRegex(Refused, "lease not found"):
            self.gateway("app").call("lease/revoke", ID=lease)
        self.assertEqual(root.everything()["secret"]["version"], "1")

    def test_a_watch_ends_with_its_right(self):
        with self.gateway("leaver").watch(key=b"app/w") as results:
            self.cluster.change("AlterRole", name="leaver", revoke=[
                auth_rig.grant(permission, "etcd", b"app/") for permission in (READ, WRITE)])
            self.assertIn(DENIED, next(results)["cancel_reason"])

    def test_the_gateway_follows_a_new_certificate(self):
        self.cluster.cert("--renew", "--hosts", "127.0.0.1")

        def served():
            with self.gateway().open("/version") as connection:
                return connection.sock.getpeercert(binary_form=True)

        wanted = ssl.PEM_cert_to_DER_cert((self.cluster.certs / "node.crt").read_text())
        harness.wait_for("the new certificate", lambda: served() == wanted, 20)


if __name__ == "__main__":
    harness.start()
    unittest.main(verbosity=2)
