#!/usr/bin/env python3
"""Logins, the audit log and limits on real nodes, with kvctl as an operator uses it.

usage: ops_auth_test.py BIN_DIRECTORY [TEST...]
"""

import base64
import json
import re
import select
import shutil
import signal
import socket
import subprocess
import time
import unittest

import harness
from auth_rig import (ADMIN, DENIED, OK, READ, UNAUTHENTICATED, basic, open_stream, outcome,
                      start_cluster)
from harness import wait_for

harness.start()

FAILED, USAGE, OVER_LIMIT, NOT_ALLOWED = 1, 2, 6, 8  # exit codes
LIMITED = "LIMIT_EXCEEDED"
PIPELINE, TRANSACT = "KV.Pipeline", "Transactions.Transact"
PASSWORD, OTHER_PASSWORD = "correct horse", "battery staple"
WITH_PASSWORD = {"KVCTL_PASSWORD": PASSWORD}
EVERYTHING = (ADMIN, "default")
CONTROL_CODE = re.compile(r".{0,60}[\x00-\x08\x0b-\x1f\x7f-\x9f\u2028]")  # with some context

cluster = None  # one node with authentication on, for the tests that need none of their own


def setUpModule():
    global cluster
    cluster = start_cluster(unittest.addModuleCleanup, 1, "--log-level", "debug",
                            "--unauthenticated-connections", "16")
    cluster.enable()
    cluster.kvctl("put", "k", "v")


class AuthCase(unittest.TestCase):
    def refusal(self, code, *arguments, on=None, **options):
        """The message of a kvctl command that must fail with this exit code."""
        result = (on or cluster).kvctl(*arguments, check=False, **options)
        self.assertEqual((result.returncode, result.stdout), (code, ""), (arguments, result.stderr))
        self.assertNotIn(PASSWORD, result.stderr)
        return result.stderr

    def file(self, name, text):
        path = cluster.directory / name
        path.write_text(text)
        path.chmod(0o600)
        return path


class Operator(AuthCase):
    def test_from_an_open_cluster_through_a_restart_to_a_restore(self):
        old = start_cluster(self.addCleanup, 1, audit_file=False)
        anonymous = ("--tls-ca", old.certs / "ca.crt")
        alice = ("--user", "alice")
        old.kvctl("put", "app/k", "v", client=anonymous)
        for command in (("auth", "enable"), ("role", "add", "app"), ("user", "list")):
            self.refusal(NOT_ALLOWED, *command, on=old, client=anonymous)
        old.kvctl("role", "add", "app")
        old.kvctl("role", "grant", "app", "read", "default", "--prefix", "app/")
        old.kvctl("user", "add", "alice", "--role", "app", env={"KVCTL_NEW_PASSWORD": PASSWORD})
        old.kvctl("user", "passwd", "root", env={"KVCTL_NEW_PASSWORD": OTHER_PASSWORD})
        self.assertFalse(old.json("auth", "status")["enabled"])
        old.kvctl("auth", "enable")
        token = old.kvctl(*alice, "auth", "token", env=WITH_PASSWORD).stdout.strip()

        def check_policy(one):
            self.assertTrue(one.json("auth", "status")["enabled"])
            self.refusal(NOT_ALLOWED, "get", "app/k", on=one,
                         client=("--tls-ca", one.certs / "ca.crt"))
            self.assertEqual(one.kvctl(*alice, "get", "app/k", env=WITH_PASSWORD).stdout, "v")
            self.assertIn("alice may not write", self.refusal(
                NOT_ALLOWED, *alice, "put", "app/k", "w", on=one, env=WITH_PASSWORD))

        check_policy(old)
        node = old.nodes[0]
        # Without --audit-log, the node's log has the lines.
        wait_for("an audit line", lambda: 'audit {"time"' in node.log(), 10)
        node.end()
        old.start(node)
        old.wait_ready()
        check_policy(old)
        self.assertTrue(old.connect(token=token).call("KV.Get", key=b"app/k").found)

        backups = old.directory / "backups"
        old.kvctl("backup", "create", backups)
        new = start_cluster(self.addCleanup, 1)
        self.assertIn("lets every client read", new.kvctl("restore", backups).stderr)
        self.assertNotIn("alice", new.kvctl("user", "list").stdout)
        self.assertRegex(new.kvctl("restore", backups, "--users").stderr, "added .*user alice")
        self.assertFalse(new.json("auth", "status")["enabled"])
        new.kvctl("auth", "enable")
        check_policy(new)
        self.assertEqual([outcome(new.login, "root", OTHER_PASSWORD),
                          outcome(new.connect(token=token).call, "KV.Get", key=b"app/k")],
                         [UNAUTHENTICATED] * 2)

        old.kvctl("auth", "disable")
        old.kvctl("put", "app/k", "w", client=anonymous)
        node.end(signal.SIGTERM)
        self.assertEqual(node.process.returncode, 0)

    def test_passwords_come_from_a_file_or_the_environment(self):
        path = self.file("password", PASSWORD + "\n")
        cluster.kvctl("user", "add", "bob", "--role", "backup", "--new-password-file", path)
        for flags, env in ((("--user", "bob", "--password-file", path), {}),
                           (("--user", "bob"), WITH_PASSWORD),
                           ((), {"KVCTL_USER": "bob", "KVCTL_PASSWORD_FILE": str(path)})):
            self.assertEqual(cluster.kvctl(*flags, "get", "k", env=env).stdout, "v")
            # The certificate of root is in the same directory, and must not be used.
            self.assertIn("bob", self.refusal(NOT_ALLOWED, *flags, "put", "k", "w", env=env))

    def test_mistakes_with_passwords(self):
        cluster.add_user("carol", EVERYTHING, password=PASSWORD)
        get = ("--user", "carol", "get", "k")
        self.assertIn("KVCTL_PASSWORD", self.refusal(USAGE, *get))
        self.assertIn("nowhere", self.refusal(USAGE, "--password-file", "nowhere", *get))
        self.refusal(USAGE, "--password-file", self.file("empty", ""), *get)
        self.refusal(USAGE, "--password", PASSWORD, *get)
        self.refusal(USAGE, "user", "add", "dave")
        self.assertIn("8", self.refusal(USAGE, "user", "add", "dave",
                                        env={"KVCTL_NEW_PASSWORD": "short"}))
        wrong = {"KVCTL_PASSWORD": OTHER_PASSWORD}
        for user in ("carol", "no-such-user"):
            self.assertIn("wrong user name or password",
                          self.refusal(NOT_ALLOWED, "--user", user, "get", "k", env=wrong))

    def test_mistakes_with_users_and_roles(self):
        cluster.add_user("erin", EVERYTHING)
        for code, expected, command in (
                (FAILED, "erin", "user add erin --no-password"),
                (FAILED, "typo", "user add frank --no-password --role typo"),
                (FAILED, "frank", "user list frank"), (FAILED, "typo", "user grant erin typo"),
                (FAILED, "erin", "role add erin"), (FAILED, "typo", "role delete typo"),
                (USAGE, "root", "user delete root"), (USAGE, "root", "user revoke root admin"),
                (USAGE, "monitor", "user revoke erin monitor"),
                (USAGE, "built", "role grant monitor read default"),
                (USAGE, "built", "role delete admin"),
                (USAGE, "read", "role grant erin reed default"),
                (USAGE, "grant", "role revoke erin admin default --prefix p"),
                (USAGE, "name", "user add a#b --no-password"),
                (NOT_ALLOWED, "admin", "--user erin user grant erin admin"),
                (NOT_ALLOWED, "admin", "--user erin user passwd root --no-password"),
                (NOT_ALLOWED, "admin", "--user erin auth disable")):
            with self.subTest(command):
                self.assertIn(expected, self.refusal(code, *command.split()))

    def test_changing_the_own_password_needs_the_current_one(self):
        cluster.add_user("grace", EVERYTHING, password=PASSWORD)
        holder = cluster.connect(token=cluster.login("grace", PASSWORD))
        self.assertEqual(outcome(holder.call, "Auth.SetPassword", name="grace",
                                 password=OTHER_PASSWORD.encode()), UNAUTHENTICATED)
        cluster.kvctl("--user", "grace", "user", "passwd", "grace",
                      env={**WITH_PASSWORD, "KVCTL_NEW_PASSWORD": OTHER_PASSWORD})
        self.assertEqual([outcome(holder.call, "KV.Get", key=b"k"),
                          outcome(cluster.login, "grace", PASSWORD),
                          outcome(cluster.login, "grace", OTHER_PASSWORD)],
                         [UNAUTHENTICATED, UNAUTHENTICATED, OK])

    def test_the_administrator_of_a_keyspace_lists_locks(self):
        cluster.add_user("kim", EVERYTHING)
        cluster.add_user("lee", (READ, "default"))
        listing = cluster.kvctl("--user", "kim", "lock", "list", "-o", "json")
        self.assertIn("locks", json.loads(listing.stdout))
        self.assertIn("ListLocks", self.refusal(NOT_ALLOWED, "--user", "lee", "lock", "list"))

    def test_an_edited_token_is_refused(self):
        cluster.add_user("heidi", EVERYTHING, password=PASSWORD)
        token = cluster.login("heidi", PASSWORD)
        edits = [token[:i] + ("B" if token[i] == "A" else "A") + token[i + 1:]
                 for i in range(0, len(token) - 2, 5)]
        self.assertEqual({outcome(cluster.connect(token=one).call, "KV.Get", key=b"k")
                          for one in (*edits, token[:-4], token + "AAAA", "")}, {UNAUTHENTICATED})

    def test_tokens_expire_and_kvctl_renews_its_own(self):
        brief = start_cluster(self.addCleanup, 1, "--token-lifetime", "2s")
        brief.add_user("ivan", EVERYTHING, password=PASSWORD)
        brief.enable()
        shell = self.enterContext(subprocess.Popen(
            brief.shell("--tls-dir", brief.certs, "--user", "ivan", "--password-file",
                        self.file("ivan", PASSWORD)),
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True))
        self.addCleanup(shell.kill)

        def tell(command):
            print(command, file=shell.stdin, flush=True)
            self.assertTrue(select.select([shell.stdout], [], [], 20)[0], command)
            return shell.stdout.readline().strip()

        self.assertEqual(tell("put k v"), "ok")
        began = time.monotonic()
        holder = brief.connect(token=brief.login("ivan", PASSWORD))
        pipeline = open_stream(self, holder, PIPELINE)
        pipeline.request(get={"key": b"k"})
        wait_for("the expiry",
                 lambda: outcome(holder.call, "KV.Get", key=b"k") == UNAUTHENTICATED, 3)
        self.assertGreater(time.monotonic() - began, 1.9)
        self.assertTrue(pipeline.request(get={"key": b"k"}).found)
        # Counting is a new call, which an open stream cannot carry.
        self.assertEqual([tell("count"), tell("put k w")], ["1", "ok"])

    def test_the_doctor_in_a_shell_replaces_a_refused_token(self):
        cluster.add_user("olga", password=PASSWORD)
        cluster.kvctl("user", "grant", "olga", "monitor")
        shell = self.enterContext(subprocess.Popen(
            cluster.shell("--tls-dir", cluster.certs, "--user", "olga", "--password-file",
                          self.file("olga", PASSWORD)),
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True))
        self.addCleanup(shell.kill)
        print("member list", file=shell.stdin, flush=True)
        self.assertIn("voter", shell.stdout.readline())
        cluster.kvctl("user", "passwd", "olga", env={"KVCTL_NEW_PASSWORD": PASSWORD})
        self.assertIn('"findings"', shell.communicate("doctor -o json\n", timeout=60)[0])

    def test_failed_logins_are_throttled(self):
        for name in ("judy", "ken"):
            cluster.add_user(name, roles=["backup"], password=PASSWORD)
        token = cluster.login("judy", PASSWORD)
        guesses = [outcome(cluster.login, "judy", f"guess number {i}") for i in range(8)]
        self.assertEqual((guesses[:5], guesses[-1]), ([UNAUTHENTICATED] * 5, LIMITED))
        self.assertEqual(cluster.https("/metrics", authorization=basic("judy", PASSWORD))[0], 429)
        self.assertIn("too many failed logins", self.refusal(
            OVER_LIMIT, "--user", "judy", "--timeout", "1s", "get", "k", env=WITH_PASSWORD))
        cluster.connect(token=token).call("KV.Get", key=b"k")
        cluster.kvctl("--user", "ken", "get", "k", env=WITH_PASSWORD)

    def test_no_password_travels_in_plaintext(self):
        with socket.create_server(("127.0.0.1", 0)) as listener:
            self.assertIn("TLS", self.refusal(
                USAGE, "--user", "root", "get", "k", env=WITH_PASSWORD, client=(), nodes=[
                    harness.Node(cluster.directory, 9, [listener.getsockname()[1], 0])]))
            self.assertEqual(select.select([listener], [], [], 0)[0], [])

    def test_a_node_that_accepts_plaintext_takes_no_credentials_over_it(self):
        mixed = start_cluster(self.addCleanup, 1, "--tls-mode", "prefer")
        mixed.add_user("leo", roles=["admin"], password=PASSWORD)
        self.assertIn("--tls-mode require", self.refusal(USAGE, "auth", "enable", on=mixed))
        token = mixed.login("leo", PASSWORD)
        mixed.connect(token=token).call("Auth.ListUsers")
        plain = mixed.connect_plaintext(token)
        self.assertEqual([outcome(plain.call, "Auth.Login", user="leo", password=PASSWORD.encode()),
                          outcome(plain.call, "Auth.ListUsers")], [UNAUTHENTICATED] * 2)

    def test_the_key_of_the_authority_recovers_root(self):
        cluster.kvctl("user", "passwd", "root", env={"KVCTL_NEW_PASSWORD": "soon forgotten"})
        safe = cluster.directory / "safe"
        safe.mkdir()
        for name in ("ca.crt", "ca.key"):
            shutil.copy(cluster.certs / name, safe)
        client = ("--tls-dir", safe)
        self.refusal(NOT_ALLOWED, "user", "list", client=client)
        cluster.kvctl("cert", "create", "--dir", safe, "--user", "root", client=())
        cluster.kvctl("user", "passwd", "root", client=client, env={"KVCTL_NEW_PASSWORD": PASSWORD})
        cluster.kvctl("--user", "root", "user", "list", env=WITH_PASSWORD,
                      client=("--tls-ca", safe / "ca.crt"))


class Audit(AuthCase):
    def test_logins_denials_and_changes_name_user_and_address(self):
        cluster.add_user("mia", (READ, "default", b"mia/"), password=PASSWORD)
        mia = cluster.connect(token=cluster.login("mia", PASSWORD))
        outcome(cluster.login, "mia", OTHER_PASSWORD)
        outcome(mia.call, "KV.Put", key=b"mia/k")
        outcome(open_stream(self, mia, PIPELINE).request, get={"key": b"piped"})
        outcome(open_stream(self, mia, TRANSACT).begin(), get={"key": b"stepped"})
        outcome(mia.call, "Auth.DeleteUser", name="root")
        outcome(cluster.connect().call, "KV.History", key=b"k")
        cluster.https("/metrics", authorization=basic("mia", PASSWORD))
        cluster.kvctl("keyspace", "create", "audited", "--replicas", "1")
        cluster.kvctl("backup", "create", cluster.directory / "backups")
        denial = {"event": "denial", "user": "mia", "outcome": DENIED}
        change = {"event": "change", "user": "root", "outcome": OK}
        for fields in ({"event": "login", "user": "mia", "outcome": OK},
                       {"event": "login", "user": "mia", "outcome": UNAUTHENTICATED},
                       {**denial, "action": "KV.Put", "keyspace": "default", "key": "mia/k"},
                       {**denial, "action": PIPELINE, "key": "piped", "permission": "read"},
                       {**denial, "action": TRANSACT, "key": "stepped"},
                       {**denial, "action": "Auth.DeleteUser"}, {**denial, "action": "/metrics"},
                       {**denial, "action": "KV.History", "user": "", "outcome": UNAUTHENTICATED},
                       {**change, "action": "Auth.SetAuthEnabled", "request": {"enabled": True}},
                       {**change, "request": {"name": "mia",
                                              "password": "(hidden)", "roles": ["mia"]}},
                       {**change, "action": "Directory.CreateKeyspace"},
                       {**change, "action": "Backups.Run"}):
            line = cluster.wait_for_audit(**fields)
            self.assertRegex(line["address"], r"^127\.0\.0\.1:\d+$")
            self.assertRegex(line["time"], r"^\d{4}-\d\d-\d\dT[\d:.]+Z$")

    def test_refusals_are_counted_and_a_denied_restore_is_named(self):
        def counts():
            page = cluster.https("/metrics", "root")[1]
            return [int(re.search(rf"^flotilla_auth_{name}_total (\d+)", page, re.M)[1])
                    for name in ("denials", "failed_logins")]

        cluster.add_user("pia", password=PASSWORD)
        cluster.kvctl("user", "grant", "pia", "backup")
        pia = cluster.connect(token=cluster.login("pia", PASSWORD))
        denials, failed_logins = counts()
        self.assertEqual(outcome(pia.call, "Backups.Run", restore={"keyspace": "default"}), DENIED)
        outcome(cluster.login, "pia", OTHER_PASSWORD)
        self.assertEqual(counts(), [denials + 1, failed_logins + 1])
        cluster.wait_for_audit(event="denial", user="pia", permission="restore")

    def test_no_secret_and_no_value_is_logged(self):
        value = b"confidential-value"
        cluster.add_user("nina", (ADMIN, "default", b"nina/"), password=PASSWORD)
        token = cluster.login("nina", PASSWORD)
        nina = cluster.connect(token=token)
        for key in (b"nina/k", b"foreign"):
            put = {"key": key, "value": value}
            outcome(nina.call, "KV.Put", **put)
            outcome(nina.call, "KV.CompareAndSet", condition={"value": value + b"2"}, **put)
            outcome(nina.call, "Transactions.Execute", success=[{"put": put}])
        outcome(cluster.login, "nina", OTHER_PASSWORD)
        outcome(cluster.login, "typed-in-the-wrong-field", "nina")
        outcome(cluster.connect(token=token[:-4]).call, "KV.Get", key=b"k")
        cluster.https("/metrics", authorization=f"Bearer {token}")
        cluster.https("/metrics", authorization=basic("nina", PASSWORD))
        # The location lacks a bucket, so the node connects to nothing.
        outcome(cluster.root.call, "Backups.Run", create={"location": {
            "url": "s3://?endpoint=http://127.0.0.1:1", "access_key_id": "id",
            "secret_access_key": "s3-secret-key", "session_token": "s3-session-token"}})
        nina.call("Auth.SetPassword", name="nina", password=OTHER_PASSWORD.encode(),
                  current_password=PASSWORD.encode())
        cluster.wait_for_audit(event="change", user="nina", action="Auth.SetPassword")
        logs = cluster.audit_text().decode() + cluster.nodes[0].log()
        for secret in (PASSWORD, OTHER_PASSWORD, token[:-4], value.decode(), "s3-secret-key",
                       "s3-session-token", "typed-in-the-wrong-field", f"nina:{PASSWORD}"):
            raw = secret.encode()
            for form in (secret, raw.hex(), base64.b64encode(raw).decode().rstrip("=")):
                self.assertFalse(form in logs, f"{secret} is logged as {form}")

    def test_a_user_lists_its_own_grants_and_checks_an_import(self):
        cluster.add_user("ola", ("PERMISSION_WRITE", "default", b"ola/"))
        own = cluster.kvctl("--user", "ola", "role", "list", "--own", "-o", "plain")
        self.assertEqual(own.stdout, "ola\twrite\tdefault\tola/\n")
        self.refusal(NOT_ALLOWED, "--user", "ola", "role", "list")
        self.refusal(USAGE, "--user", "ola", "role", "list", "--own", "admin")
        checked = cluster.kvctl("--user", "ola", "import", "--dry-run",
                                stdin="key,value\nola/a,b\n")
        self.assertEqual(checked.stderr, "")

    def test_keys_and_names_forge_no_line_and_carry_no_escape_code(self):
        text = 'x\n{"event":"forged"}\r\n\x1b[31m\x07\x7f\u009b\u2028"\\'
        cluster.add_user("oscar", (READ, "default", text.encode() + b"/"))
        oscar = cluster.connect("oscar")
        for caller, method, fields in (
                (oscar, "KV.Get", {"key": text.encode() + b"\xff\0"}),
                (oscar, "KV.Get", {"key": b"k", "header": {"keyspace": text}}),
                (oscar, "Auth.Login", {"user": text, "password": b"password"}),
                (cluster.root, "Auth.CreateUser", {"name": text}),
                (cluster.root, "Auth.CreateRole", {"name": text}),
                (cluster.root, "Directory.CreateKeyspace", {"name": text})):
            self.assertNotEqual(outcome(caller.call, method, **fields), OK, method)
        shown = [self.refusal(NOT_ALLOWED, "--user", "oscar", "get", text),
                 self.refusal(NOT_ALLOWED, "--user", "oscar", "--keyspace", text, "get", "k"),
                 self.refusal(USAGE, "role", "add", text),
                 *(cluster.kvctl("role", "list", "oscar", "-o", form).stdout
                   for form in ("table", "plain"))]
        cluster.change("DeleteUser", name="oscar")
        cluster.wait_for_audit(action="Auth.DeleteUser", request={"name": "oscar"})
        cluster.wait_for_audit(action="Auth.CreateRole", request={"name": text})
        self.assertIn("forged", cluster.wait_for_audit(user="oscar", action="KV.Get")["key"])
        lines = cluster.audit_text().decode()
        self.assertNotIn("forged", [json.loads(line)["event"] for line in lines.splitlines()])
        for number, output in enumerate((lines, cluster.nodes[0].log(), *shown)):
            with self.subTest(number):
                self.assertEqual(CONTROL_CODE.findall(output), [])
                self.assertFalse('\n{"event":"forged' in output)

    def test_sighup_reopens_the_file(self):
        node = cluster.nodes[0]
        path = node.directory / "audit.log"
        rotated = path.rename(node.directory / "audit.log.1")
        node.send(signal.SIGHUP)
        wait_for("a new file", path.exists, 10)
        cluster.change("CreateRole", name="after-rotation")
        cluster.wait_for_audit(request={"name": "after-rotation"})
        self.assertNotIn("after-rotation", rotated.read_text())


class Limits(AuthCase):
    @classmethod
    def setUpClass(cls):
        cluster.add_user("bystander", EVERYTHING)

    def limited(self, name, *flags):
        cluster.add_user(name, EVERYTHING)
        cluster.kvctl("user", "limit", name, *flags)
        return cluster.connect(name)

    def test_requests_per_second(self):
        caller = self.limited("rapid", "--requests-per-second", "10")
        get = {"key": b"k"}
        pipeline, other = (open_stream(self, one, PIPELINE)
                           for one in (caller, cluster.connect("bystander")))

        def burst(stream):
            return [outcome(stream.receive, one) for one in stream.send(*[{"get": get}] * 100)]

        began = time.monotonic()
        seen = burst(pipeline)
        seen += [outcome(cluster.connect("rapid").call, "KV.Get", **get) for _ in range(10)]
        seen += [outcome(caller.call, "Transactions.Execute", success=[{"get": get}])
                 for _ in range(20)]
        self.assertEqual(set(seen), {OK, LIMITED})
        self.assertGreaterEqual(seen.count(OK), 10)
        self.assertLessEqual(seen.count(OK), 11 + 10 * (time.monotonic() - began))
        self.assertEqual(set(burst(other)), {OK})
        self.assertEqual(cluster.kvctl("--user", "rapid", "get", "k").stdout, "v")
        cluster.kvctl("user", "limit", "rapid", "--reset")
        self.assertEqual(set(burst(pipeline)), {OK})

    def test_streams(self):
        caller = self.limited("streamer", "--streams", "2")

        def opens(one):
            return outcome(open_stream(self, one, PIPELINE).request, get={"key": b"k"})

        first = open_stream(self, caller, TRANSACT)
        first.begin()
        self.assertEqual([opens(caller), opens(cluster.connect("streamer"))], [OK, LIMITED])
        for method in ("KV.Scan", "Directory.WatchDirectory"):
            self.assertEqual(outcome(caller.call, method), LIMITED, method)
        caller.call("KV.Get", key=b"k")
        self.assertEqual({opens(cluster.connect("bystander")) for _ in range(3)}, {OK})
        first.close()
        wait_for("a free stream", lambda: outcome(caller.call, "KV.Scan") == OK, 5)
        self.assertEqual({outcome(caller.call, "KV.Scan") for _ in range(5)}, {OK})

    def test_transactions(self):
        caller = self.limited("hoarder", "--transactions", "2")
        first, second = (open_stream(self, caller, TRANSACT) for _ in range(2))
        step = first.begin()
        first.begin()
        self.assertEqual([outcome(second.begin), outcome(caller.call, "Transactions.Execute",
                                                         success=[{"get": {"key": b"k"}}])],
                         [LIMITED] * 2)
        other = open_stream(self, cluster.connect("bystander"), TRANSACT)
        self.assertEqual({outcome(other.begin) for _ in range(3)}, {OK})
        step(commit={})
        second.begin()(roll_back={"confirm": True})
        second.begin()
        self.assertEqual(outcome(second.begin), LIMITED)
        first.close()
        wait_for("the closed stream's transaction to end", lambda: outcome(second.begin) == OK, 5)

    def test_connections_that_stall_in_the_handshake_are_closed_oldest_first(self):
        pipeline = open_stream(self, cluster.connect("bystander"), PIPELINE)
        pipeline.request(get={"key": b"k"})
        host, port = cluster.nodes[0].address.split(":")
        stalled = []
        for _ in range(40):
            stalled.append(self.enterContext(socket.create_connection((host, int(port)))))
            stalled[-1].sendall(b"\x16")

        def closed():
            ended = select.select(stalled, [], [], 0)[0]
            return [one in ended for one in stalled]

        wait_for("all but 16 to be closed", lambda: sum(closed()) >= 24, 5)
        self.assertEqual(closed(), [True] * 24 + [False] * 16)
        pipeline.request(get={"key": b"k"})
        self.assertEqual(cluster.kvctl("--user", "bystander", "get", "k").stdout, "v")

    def test_calls_without_credentials(self):
        own = start_cluster(self.addCleanup, 1)
        own.add_user("peggy", EVERYTHING, password=PASSWORD)
        own.enable()
        nobody = own.connect()
        wait_for("the limit", lambda: outcome(nobody.call, "KV.Get", key=b"k") == LIMITED, 20, 0)
        own.kvctl("--user", "peggy", "put", "k", "v", env=WITH_PASSWORD)
        self.assertGreater(own.wait_for_audit(event="suppressed")["count"], 0)


if __name__ == "__main__":
    unittest.main()
