#!/usr/bin/python3
"""Users, roles and passwords on their way from a real etcd to Flotilla, and back."""

import json
import os
import shutil
import subprocess
import unittest

import auth_rig
import etcd_rig
import harness
from etcd_json import Gateway, Refused

ROOT = "--user=root:secret"
ETCDUTL = shutil.which("etcdutl") or "etcdctl"


def run_tool(*command, **options):
    return harness.run(*command, env={"PATH": os.environ["PATH"]}, stderr=subprocess.STDOUT,
                       **options)


def etcdctl(address, *arguments, **options):
    return run_tool("etcdctl", "--endpoints", address, "--dial-timeout=30s",
                    "--command-timeout=30s", *arguments, **options)


def accounts_of(address):
    """etcd 3.4 shows no permissions for the role root, and later versions show all keys."""
    return {(kind, name): (kind, name) == ("role", "root")
            or etcdctl(address, ROOT, kind, "get", name)
            for kind in ("user", "role") for name in etcdctl(address, ROOT, kind, "list").split()}


class Move(unittest.TestCase):
    def setUp(self):
        self.etcd = etcd_rig.start_etcd(self.addCleanup, ("--bcrypt-cost", "4"))
        for command in ("put app/k v", "put other v", "role add root", "role add admin",
                        "role grant-permission admin readwrite app/ --prefix",
                        "role grant-permission admin read a c", "role add empty",
                        "user add root:secret", "user grant-role root root", "user add ann:pw",
                        "user grant-role ann admin", "user add system:node --no-password",
                        "auth enable"):
            etcdctl(self.etcd.address, *command.split())
        self.snapshot = self.save(self.etcd.address, "etcd.db")

    def save(self, address, name):
        etcdctl(address, ROOT, "snapshot", "save", self.etcd.directory / name)
        return self.etcd.directory / name

    def import_users(self, cluster, *flags, **options):
        return cluster.kvctl("import", "--from-etcd-snapshot", self.snapshot, "--users", *flags,
                             **options)

    def assert_rights(self, address):
        self.assertEqual(etcdctl(address, "--user=ann:pw", "get", "app/k"), "app/k\nv\n")
        for user, key, error in (("ann:pw", "other", "permission denied"),
                                 ("ann:wrong", "app/k", "authentication failed"),
                                 ("", "app/k", "user name is empty")):
            self.assertIn(error, etcdctl(address, f"--user={user}", "get", key, check=False))

    def test_there_and_back(self):
        cluster = etcd_rig.start_flotilla(self.addCleanup, 1, flags=("--auth-rules", "etcd"))
        flotilla, = cluster.etcd_endpoints
        self.assertIn("--users", cluster.kvctl("import", "--from-etcd-snapshot",
                                               self.snapshot).stderr)
        self.assertIn("would add role admin", self.import_users(cluster, "--dry-run").stdout)
        self.assertEqual(etcdctl(flotilla, "role", "list"), "")
        self.assertIn("auth enable", self.import_users(cluster).stderr)
        self.assertEqual(json.loads(self.import_users(cluster, "-o", "json").stdout)["added"], [])
        etcdctl(flotilla, "auth", "enable")
        self.assertEqual(self.import_users(cluster, check=False).returncode, 8)
        self.assertEqual(accounts_of(flotilla), accounts_of(self.etcd.address))
        self.assert_rights(flotilla)

        password = self.etcd.directory / "password"
        password.write_text("secret")
        root = ("--user", "root", "--password-file", password)
        self.assertIn("--plaintext-password", cluster.kvctl(*root, "status", check=False).stderr)
        for command in (("status",), ("auth", "token"), ("--keyspace", "etcd", "get", "other"),
                        ("import", "--from-etcd-snapshot", self.snapshot, "--replace")):
            cluster.kvctl(*root, "--plaintext-password", *command)
        shell = subprocess.run(
            [harness.program("kvctl"), "--endpoints", cluster.endpoints(), *root, "shell"],
            input="put --plaintext-password k v\nget k\n", capture_output=True, text=True,
            timeout=60)
        self.assertIn("--plaintext-password", shell.stderr)

        # Guesses from the same address do not keep the right password out.
        gateway = Gateway(flotilla)
        for guess in range(8):
            with self.assertRaisesRegex(Refused, "authentication failed"):
                gateway.call("auth/authenticate", name="ann", password=f"guess {guess}")
        run_tool("etcdctl", "--endpoints", flotilla, "--user=ann:pw", "get", "app/k")

        etcdctl(flotilla, ROOT, "user", "add", "new:set in Flotilla")
        etcdctl(flotilla, ROOT, "user", "grant-role", "new", "admin")
        back = etcd_rig.Etcd(self.etcd.directory / "back")
        self.addCleanup(back.end)
        run_tool(ETCDUTL, "snapshot", "restore", self.save(flotilla, "flotilla.db"), "--data-dir",
                 back.directory / "data", "--name", back.name, "--initial-cluster",
                 f"{back.name}=http://{back.peer}", "--initial-advertise-peer-urls",
                 f"http://{back.peer}")
        back.start()
        self.assertEqual(accounts_of(back.address), accounts_of(flotilla))
        self.assert_rights(back.address)
        etcdctl(back.address, "--user=new:set in Flotilla", "put", "app/new", "v")

    def test_strict_rules_need_an_administrator_and_keep_existing_users(self):
        cluster = auth_rig.start_cluster(self.addCleanup, 1)
        cluster.add_user("ann", password="her own password")
        anonymous = ("--tls-ca", cluster.certs / "ca.crt")
        self.assertEqual(self.import_users(cluster, client=anonymous, check=False).returncode, 8)
        self.assertRegex(self.import_users(cluster).stderr,
                         "stay as they are: user ann\n.*root now administers the whole cluster")
        cluster.login("ann", "her own password")
        cluster.login("root", "secret")
        line = cluster.wait_for_audit(action="Auth.ImportEtcdUsers", outcome="OK")
        self.assertNotIn("user_records", line["request"])

    def test_a_tenants_root_does_not_get_the_cluster(self):
        cluster = auth_rig.start_cluster(self.addCleanup, 1)
        cluster.kvctl("auth", "enable")
        cluster.kvctl("tenant", "create", "blue")
        users = cluster.kvctl("user", "list", "-o", "json").stdout
        command = ("--keyspace", "blue", "import", "--from-etcd-snapshot", self.snapshot)
        self.assertRegex(cluster.kvctl(*command).stderr, "are not copied with its keys\n")
        refused = cluster.kvctl(*command, "--users", check=False)
        self.assertEqual(refused.returncode, 2)
        self.assertIn("blue is a tenant", refused.stderr)
        self.assertEqual(cluster.kvctl("user", "list", "-o", "json").stdout, users)

    def test_a_name_that_is_not_allowed_changes_nothing(self):
        etcdctl(self.etcd.address, ROOT, "user", "add", "zo\u00eb:pw")
        etcdctl(self.etcd.address, ROOT, "role", "add", "team#1")
        self.snapshot = self.save(self.etcd.address, "later.db")
        cluster = etcd_rig.start_flotilla(self.addCleanup, 1, flags=("--auth-rules", "etcd"))
        refused = self.import_users(cluster, check=False)
        self.assertEqual(refused.returncode, 2)
        self.assertRegex(refused.stderr, "cannot import role team#1 .*; user zo")
        self.assertEqual(etcdctl(cluster.etcd_endpoints[0], "role", "list"), "")


if __name__ == "__main__":
    harness.start()
    unittest.main()
