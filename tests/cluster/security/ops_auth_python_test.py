#!/usr/bin/env python3
"""The logins of the Python client, blocking and asyncio, on a real cluster with authentication.

usage: ops_auth_python_test.py BIN_DIRECTORY [TEST...]
"""

import concurrent.futures
import itertools
import json
import os
import signal
import sys
import time
import traceback
import unittest
from unittest import mock

import harness
from harness import wait_for

sys.dont_write_bytecode = True
sys.path.insert(0, str(harness.REPOSITORY / "tests/python"))
from support import async_client, flotilla  # noqa: E402

harness.start()
PASSWORD = "correct horse \N{BATTERY}"
TOKEN_SECONDS = 2


class SecuredCluster(harness.Measurement):
    def secure(self):
        self.certs = self.directory / "certs"
        harness.run(harness.program("kvctl"), "cert", "create", "--dir", self.certs,
                    "--hosts", "127.0.0.1")
        self.FLAGS = ("--tls-dir", self.certs, "--token-lifetime", f"{TOKEN_SECONDS}s")
        self.form(3, prepare=lambda node: node.flags.extend(
            ("--audit-log", node.directory / "audit.log")))
        self.root("auth", "enable")
        self.root("role", "add", "app")
        for permission in ("read", "write"):
            self.root("role", "grant", "app", permission, "default", "--prefix", "app/")

    def wait_ready(self, nodes=None, seconds=60.0):
        for node in nodes or self.nodes:
            wait_for(f"node {node.number} to be ready", lambda node=node: self.kvctl(
                "--tls-dir", self.certs, "put", "ready", "yes", nodes=[node],
                check=False).returncode == 0, seconds)

    def root(self, *arguments, password=None):
        if password is not None:
            (self.directory / "password").write_text(password, encoding="utf-8")
            arguments += ("--new-password-file", self.directory / "password")
        return self.kvctl("--tls-dir", self.certs, *arguments)

    def audited(self, user):
        """The audit records of a user, from all nodes."""
        lines = [line for node in self.nodes
                 for line in (node.directory / "audit.log").read_text().split("\n")[:-1]]
        return [record for record in map(json.loads, lines) if record.get("user") == user]


cluster = SecuredCluster()
del SecuredCluster  # Otherwise unittest would run it as a test.
numbers = itertools.count()


def setUpModule():
    cluster.setUp()
    unittest.addModuleCleanup(cluster.doCleanups)
    cluster.secure()


class BothClients:
    """Each test has a user of its own, who may read and write only the prefix app/."""

    def setUp(self):
        self.user = f"user{next(numbers)}"
        self.key = f"app/{self.user}"
        cluster.root("user", "add", self.user, "--role", "app", password=PASSWORD)

    def connect(self, nodes=None, **options):
        client = type(self).make(cluster.endpoints(nodes), **{
            "tls": flotilla.Tls(cluster.certs / "ca.crt"), "user": self.user, "password": PASSWORD,
            **options})
        self.addCleanup(client.close)
        return client

    def outcomes(self, login):
        """The audited outcomes of the user's logins, or of its other calls."""
        return [record["outcome"] for record in cluster.audited(self.user)
                if (record["action"] == "Auth.Login") == login]

    def test_a_prefix_grant_is_enough(self):
        # Root's certificate must lend the user nothing.
        client = self.connect(tls=flotilla.Tls.from_directory(cluster.certs))
        self.assertEqual(client.increment(self.key), 1)
        client.transact(lambda txn: txn.put(self.key + "/copy", txn.get(self.key).value))
        self.assertTrue(client.execute(success=[flotilla.Put(self.key, "2")]).succeeded)
        self.assertEqual([row.value for row in client.scan(prefix=self.key + "/")], [b"1"])
        self.assertEqual(client.count(prefix=self.key + "/"), 1)
        self.assertEqual([one.value for one in client.history(self.key)], [b"2", b"1"])
        self.assertEqual([one.name for one in client.list_keyspaces()], ["default"])
        for denied in (lambda: client.get("other"), lambda: client.put("other", "v"), client.status,
                       lambda: client.transact(lambda txn: txn.put("other", "v"))):
            with self.assertRaises(flotilla.PermissionDeniedError) as caught:
                denied()
            self.assertEqual(caught.exception.reason, "PERMISSION_DENIED")

    def test_concurrent_requests_share_a_wrong_login_and_hide_the_password(self):
        wrong = "not the password"
        client = self.connect(password=wrong, timeout=60)
        started = time.monotonic()
        with concurrent.futures.ThreadPoolExecutor(20) as pool:
            failures = [one.exception()
                        for one in [pool.submit(client.put, self.key, "v") for _ in range(40)]]
        self.assertLess(time.monotonic() - started, 4)
        self.assertEqual({type(error) for error in failures}, {flotilla.UnauthenticatedError})
        self.assertIn(len(wait_for("the audit record", lambda: self.outcomes(login=True))), (1, 2))
        shown = [repr(client), repr(failures), *traceback.format_exception(failures[0])]
        self.assertNotIn(wrong, "".join(shown))


class Blocking(BothClients, unittest.TestCase):
    make = flotilla.Client

    def test_it_logs_in_again_when_its_token_is_refused(self):
        client = self.connect()
        client.put(self.key, "1")
        cluster.root("user", "passwd", self.user, password=PASSWORD)
        self.assertEqual(client.increment(self.key), 2)

        cluster.root("user", "passwd", self.user, password="another password")
        self.assertRaises(flotilla.UnauthenticatedError, client.get, self.key)
        self.assertRaises(flotilla.UnauthenticatedError, client.put, self.key, "3")

    def test_it_waits_out_a_limit(self):
        cluster.root("user", "limit", self.user, "--transactions", "1")
        # Each node counts for itself, and a client would leave a slow node for another.
        node = cluster.nodes[:1]
        client, hurried = self.connect(node), self.connect(node, timeout=2.5)
        hurried.get(self.key, timeout=10)
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            with client.transaction():
                waiting = pool.submit(client.transact, lambda txn: txn.put(self.key, "v"))
                self.assertRaises(flotilla.LimitExceededError, hurried.transaction().get, self.key)
                self.assertFalse(waiting.done())
            waiting.result()
        self.assertEqual(client.get(self.key).value, b"v")

    def test_a_login_that_meets_the_deadline_does_not_hide_the_limit(self):
        cluster.root("user", "limit", self.user, "--transactions", "1")
        node = cluster.nodes[:1]
        client, refused = self.connect(node), self.connect(node)
        core = flotilla._core.Core
        authenticate = core._authenticate
        calls = itertools.count()

        def too_late_after_the_first(*arguments):
            if next(calls) > 0:
                raise flotilla.DeadlineExceededError("the client was still logging in")
            return authenticate(*arguments)

        with client.transaction():
            with mock.patch.object(core, "_authenticate", too_late_after_the_first):
                self.assertRaises(flotilla.LimitExceededError, refused.transaction().get, self.key)


class Asyncio(BothClients, unittest.TestCase):
    make = async_client

    def test_it_renews_the_token_before_it_expires(self):
        client = self.connect()
        client.put(self.key, "v")
        first = time.monotonic()
        with client.transaction() as txn:
            wait_for("the first token to expire", lambda: client.get(self.key)
                     and time.monotonic() > first + TOKEN_SECONDS)
            txn.put(self.key, "the stream outlasts its token")
        self.assertIn(len(self.outcomes(login=True)), (2, 3, 4))
        self.assertNotIn("UNAUTHENTICATED", self.outcomes(login=False))

    def test_a_login_leaves_a_node_that_hangs(self):
        cluster.nodes[0].send(signal.SIGSTOP)
        self.addCleanup(cluster.wait_ready)
        self.addCleanup(cluster.nodes[0].send, signal.SIGCONT)
        self.assertIsNone(self.connect(stall_timeout=0.2, timeout=30).get(self.key))


class WithoutPassword(unittest.TestCase):
    def test_an_anonymous_write_is_refused_without_doubt(self):
        tls = flotilla.Tls(cluster.certs / "ca.crt")
        with flotilla.Client(cluster.endpoints(), tls=tls) as client:
            self.assertRaises(flotilla.UnauthenticatedError, client.put, "app/anonymous", "v")

    def test_a_certificate_names_its_user(self):
        cluster.root("user", "add", "carol", "--role", "app", "--no-password")
        cluster.root("cert", "create", "--dir", cluster.certs, "--user", "carol")
        tls = flotilla.Tls.from_directory(cluster.certs, "carol")
        with flotilla.Client(cluster.endpoints(), tls=tls) as client:
            self.assertEqual(client.increment("app/carol"), 1)
            self.assertRaises(flotilla.PermissionDeniedError, client.get, "other")

    def test_bad_arguments_are_refused_without_showing_the_password(self):
        tls, secret = flotilla.Tls(cluster.certs / "ca.crt"), os.urandom(8).hex()
        good, bad = {"tls": tls, "user": "u", "password": secret}, flotilla.BadRequestError
        for kind, change in ((bad, {"tls": None}), (bad, {"user": None}), (bad, {"user": ""}),
                             (bad, {"password": None}), (bad, {"password": ""}),
                             (bad, {"password": secret * 65}), (TypeError, {"password": [secret]}),
                             (bad, {"password": secret + "\ud800"})):
            with self.assertRaises(kind) as caught:
                flotilla.Client(cluster.endpoints(), **{**good, **change})
            self.assertNotIn(secret, repr((caught.exception, caught.exception.__context__)))


if __name__ == "__main__":
    unittest.main()
