#!/usr/bin/env python3
"""TLS on real clusters: the procedures of docs/tls.md, and an operator's mistakes.

usage: ops_tls_test.py BIN_DIRECTORY [TEST...]
"""

import asyncio
import os
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import time
import unittest
import urllib.request

import grpc
import harness
from harness import Writer, wait_for

sys.dont_write_bytecode = True
sys.path.insert(0, str(harness.REPOSITORY / "client/python/src"))
import flotilla  # noqa: E402

harness.start()
USAGE, UNAVAILABLE = 2, 5  # exit codes
EXPIRY = "flotilla_tls_expiry_timestamp_seconds"


class TlsCase(harness.Cluster):
    def setUp(self):
        super().setUp()
        self.certs = self.create("certs")
        self.FLAGS = ("--tls-dir", self.certs)
        self.client = ("--tls-dir", self.certs)

    def create(self, name, *flags, hosts="127.0.0.1"):
        harness.run(harness.program("kvctl"), "cert", "create", "--dir", self.directory / name,
                    "--hosts", hosts, *flags)
        return self.directory / name

    def kvctl(self, *arguments, client=None, **options):
        return super().kvctl(*(self.client if client is None else client), *arguments, **options)

    def refusal(self, code, *arguments, **options):
        result = self.kvctl(*arguments, check=False, **options)
        self.assertEqual((result.returncode, result.stdout), (code, ""), result.stderr)
        return result.stderr

    def https(self, node, path):
        context = ssl.create_default_context(cafile=self.certs / "ca.crt")
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}),
                                             urllib.request.HTTPSHandler(context=context))
        with opener.open(f"https://{node.http}{path}", timeout=5) as page:
            return page.read().decode()

    def wait_ready(self, nodes=None, seconds=60.0):
        def ready(node):
            self.assertTrue(node.running(), node.log())
            try:
                return node.ready() or self.https(node, "/readyz")
            except OSError:
                return False

        for node in nodes or self.nodes:
            wait_for(f"node {node.number} to be ready", lambda node=node: ready(node), seconds)

    def served(self, address):
        host, port = address.split(":")
        return ssl.get_server_certificate((host, int(port)), timeout=5)

    def start_writer(self, *client):
        writer = Writer(self.shell(*client), prefix=f"w{len(client)}/")
        self.addCleanup(writer.stop)
        writer.wait_for_more(20)
        return writer

    def peer_calls(self, node, credentials):
        """The gRPC status codes of both methods of the peer service."""
        codes = []
        with grpc.secure_channel(node.address, credentials,
                                 [("grpc.enable_http_proxy", 0)]) as channel:
            for call in (channel.unary_unary("/flotilla.internal.Peer/Call").future(b"", 5),
                         channel.stream_unary("/flotilla.internal.Peer/Exchange").future(
                             iter([b""]), 5)):
                codes.append(call.code())
        return codes


class Procedures(TlsCase):
    def test_every_kind_of_command_and_client_works(self):
        self.form(3)
        self.kvctl("put", "k", "v")
        self.kvctl("txn", "-c", "put t 1; commit")
        self.kvctl("backup", "create", self.directory / "backups")
        self.kvctl("verify")
        self.kvctl("vacuum", "run")
        self.healthy_status()
        anonymous = ("--tls-ca", self.certs / "ca.crt")
        self.assertEqual(self.kvctl("get", "k", client=anonymous).stdout, "v")
        for tls in (flotilla.Tls.from_directory(self.certs), flotilla.Tls(self.certs / "ca.crt")):
            with flotilla.Client(self.endpoints(), tls=tls) as client:
                self.assertEqual(client.get("k").value, b"v")

        async def read():
            async with flotilla.AsyncClient(self.endpoints(), tls=tls) as client:
                return await client.get("t")

        self.assertEqual(asyncio.run(read()).value, b"1")
        for node in self.nodes[1:]:
            node.end()
        self.kvctl("recover", "--dead", self.endpoints(self.nodes[1:]), "--yes")
        self.nodes[0].end(signal.SIGTERM)
        self.assertEqual(self.nodes[0].process.returncode, 0)

    def test_certificates_and_the_authority_are_replaced_under_load(self):
        self.form(3)
        writer = self.start_writer(*self.client)
        node = self.nodes[0]

        def wait_until_served():
            wanted = (self.certs / "node.crt").read_text()

            def served():
                self.kvctl("put", "new-connection", "1")
                self.https(node, "/healthz")
                return all(self.served(address) == wanted
                           for one in self.nodes for address in (one.address, one.http))

            wait_for("the new certificate", served, 10)

        self.create("certs", "--renew", "--lifetime", "10d")
        wait_until_served()
        expiry = next(line for line in self.https(node, "/metrics").splitlines()
                      if line.startswith(EXPIRY))
        self.assertAlmostEqual(float(expiry.split()[1]), time.time() + 10 * 86400, delta=60)

        old = shutil.copytree(self.certs, self.directory / "old")
        new = self.create("new")
        (self.certs / "ca.crt").write_text(
            (old / "ca.crt").read_text() + (new / "ca.crt").read_text())
        wait_for("all nodes to load both authorities",
                 lambda: all(one.log().count("loaded the TLS") == 3 for one in self.nodes))
        shutil.copy(new / "node.crt", self.certs)
        wait_for("the warning", lambda: "is not the key of" in node.log())
        self.kvctl("put", "with-half-a-pair", "1")
        for name in ("node.key", "root.crt", "root.key"):
            shutil.copy(new / name, self.certs)
        wait_until_served()
        shutil.copy(new / "ca.crt", self.certs)
        stale = ("--tls-dir", old, "--tls-ca", new / "ca.crt")
        wait_for("the old authority to be refused", lambda: self.kvctl(
            "get", "k", client=stale, check=False, nodes=[node]).returncode == UNAVAILABLE)
        writer.wait_for_more(20)
        writer.stop()
        self.assertEqual(writer.errors, [])
        # The majority now needs new connections of a node that started with the first certificate.
        self.nodes[1].end()
        self.nodes[2].end()
        self.start(self.nodes[1])
        self.wait_ready(self.nodes[:2])
        self.check_writers(writer)

    def test_a_shell_administers_with_its_renewed_certificate(self):
        self.form(1)
        shell = self.enterContext(subprocess.Popen(
            self.shell(*self.client), stdin=subprocess.PIPE, stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT, text=True))
        self.addCleanup(shell.kill)
        print("member list", file=shell.stdin, flush=True)
        self.assertIn("voter", shell.stdout.readline())
        self.nodes[0].end()
        shutil.copytree(self.create("new"), self.certs, dirs_exist_ok=True)
        self.start(self.nodes[0])
        self.wait_ready()
        self.assertIn("voter", shell.communicate("member list\n", timeout=60)[0])

    def test_a_plaintext_cluster_moves_to_tls_node_by_node(self):
        self.FLAGS = ()
        self.form(3)

        def roll(mode):
            for node in self.nodes:
                node.end(signal.SIGTERM)
                node.flags = ["--tls-dir", self.certs, "--tls-mode", mode]
                self.start(node)
                self.wait_ready([node])
                writers[-1].wait_for_more(20)

        writers = [self.start_writer()]
        roll("allow")
        roll("prefer")
        writers[0].stop()
        writers.append(self.start_writer(*self.client))
        roll("require")
        writers[1].stop()
        self.assertEqual([writer.errors for writer in writers], [[], []])
        self.check_writers(*writers)
        self.assertIn("needs TLS", self.refusal(UNAVAILABLE, "get", "k", client=()))

    def test_another_authority_with_an_intermediate_and_rsa_keys(self):
        def issue(name, subject, *options):
            harness.run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj",
                        f"/CN={subject}", "-keyout", f"{name}.key", "-out", f"{name}.crt",
                        *options, cwd=self.certs)

        issue("ca", "Corporate")
        issue("middle", "Databases", "-CA", "ca.crt", "-CAkey", "ca.key")
        issue("db", "flotilla", "-CA", "middle.crt", "-CAkey", "middle.key", "-addext",
              "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE")
        chain = (self.certs / "db.crt").read_text() + (self.certs / "middle.crt").read_text()
        (self.certs / "chain.pem").write_text("\ufeff" + chain, newline="\r\n")
        self.client = ("--tls-ca", self.certs / "ca.crt")
        self.FLAGS = (*self.client, "--tls-cert", self.certs / "chain.pem",
                      "--tls-key", self.certs / "db.key", "--tls-node-name", "flotilla")
        self.form(2)
        self.kvctl("put", "k", "v")


class Mistakes(TlsCase):
    def test_the_peer_service_responds_only_to_nodes(self):
        self.form(1)
        denied = [grpc.StatusCode.PERMISSION_DENIED] * 2
        ca, foreign = self.certs / "ca.crt", self.create("foreign")
        for tls, codes in (
                (flotilla.Tls(ca), denied), (flotilla.Tls.from_directory(self.certs), denied),
                (flotilla.Tls(ca, foreign / "node.crt", foreign / "node.key"),
                 [grpc.StatusCode.UNAVAILABLE] * 2)):
            self.assertEqual(self.peer_calls(self.nodes[0], tls.credentials()), codes)
        as_node = flotilla.Tls.from_directory(self.certs, "node").credentials()
        self.assertNotIn(self.peer_calls(self.nodes[0], as_node)[0],
                         (grpc.StatusCode.PERMISSION_DENIED, grpc.StatusCode.UNAVAILABLE))

    def test_a_handshake_error_names_its_cause(self):
        self.form(1)
        node, foreign = self.nodes[0], self.create("foreign")
        by_name = [node.address.replace("127.0.0.1", "localhost")]
        for command in (("put", "k", "v"), ("get", "k"), ("keyspace", "create", "x"),
                        ("txn", "-c", "put k v; commit")):
            for expected, options in (
                    ("unknown authority", {"client": ("--tls-dir", foreign)}),
                    ("wrong name", {"endpoints": by_name}),
                    ("needs TLS, and the connection is plaintext", {"client": ()}),
                    ("client's TLS certificate is from an unknown authority",
                     {"client": ("--tls-dir", foreign, "--tls-ca", self.certs / "ca.crt")})):
                with self.subTest(command=command, expected=expected):
                    errors = self.refusal(UNAVAILABLE, "--timeout", "2s", *command, **options)
                    self.assertIn(expected, errors)
                    self.assertEqual(len(errors.splitlines()), 2, errors)
        self.assertIn("client's TLS certificate is from an unknown authority", node.log())
        self.assertNotIn("client's", self.refusal(
            UNAVAILABLE, "get", "k", client=(*self.client, "--tls-ca", foreign / "ca.crt")))
        self.assertEqual(harness.fetch(f"http://{node.http}/metrics")[0], 400)
        for tls, expected in ((None, "needs TLS"), (flotilla.Tls(foreign / "ca.crt"), "handshake")):
            with flotilla.Client(node.address, tls=tls, timeout=3) as client:
                self.assertRaisesRegex(flotilla.UnreachableError, expected, client.put, "k", "v")

        self.create("certs", "--renew", "--lifetime", "4s")
        anonymous = ("--tls-ca", self.certs / "ca.crt")
        wait_for("the expiry", lambda: "node's TLS certificate expired at" in self.kvctl(
            "get", "k", client=anonymous, check=False).stderr, 15)
        self.assertIn("root.crt expired at", self.refusal(USAGE, "get", "k"))
        self.create("certs", "--renew")
        wait_for("the renewal",
                 lambda: self.kvctl("put", "k", "v", check=False).returncode == 0, 10)

    def test_python_warns_of_a_missing_certificate(self):
        with self.assertWarnsRegex(UserWarning, "no alice.crt"):
            flotilla.Tls.from_directory(self.certs, "alice")

    def test_tls_to_a_plaintext_node_is_explained(self):
        self.FLAGS = ()
        self.form(1)
        self.assertIn("does not use TLS", self.refusal(UNAVAILABLE, "put", "k", "v"))
        self.assertEqual(self.nodes[0].metric(EXPIRY), 0)

    def test_a_node_logs_once_why_it_cannot_join_and_starts_no_cluster(self):
        self.form(1)
        plaintext = harness.start_cluster(self.addCleanup, 1)
        for number, (expected, join, *flags) in enumerate((
                ("needs TLS", self.join),
                ("unknown authority", self.join, "--tls-dir", self.create("foreign")),
                ("does not use TLS", plaintext.join, "--tls-dir", self.certs)), 2):
            node = harness.Node(self.directory, number, harness.free_ports(2), flags)
            self.addCleanup(node.end)
            node.start(join, 1)
            wait_for(expected, lambda node=node, text=expected: text in node.log(), 15)
            time.sleep(1)
            self.assertNotIn("bootstrapping cluster", node.log())
            self.assertEqual(node.log().count(expected), 1, node.log())
            self.assertNotIn("SSL", node.log())

    def test_silent_and_garbled_connections_hold_nobody_up(self):
        self.form(1)
        node = self.nodes[0]
        for address in (node.address, node.http):
            host, port = address.split(":")
            for data in (b"", b"\x16", b"\x16\x03\x01" + os.urandom(300), os.urandom(300)) * 5:
                self.enterContext(socket.create_connection((host, int(port)))).sendall(data)
        self.kvctl("put", "k", "v")
        self.assertEqual(self.https(node, "/healthz"), "ok\n")
        node.end(signal.SIGTERM)
        self.assertEqual(node.process.returncode, 0)

    def test_kvd_refuses_bad_files_before_it_touches_its_data(self):
        foreign = self.create("foreign")
        (self.directory / "large").write_bytes(b"x" * (2 << 20))
        good = ("--tls-dir", self.certs)
        for expected, *flags in (
                ("cannot read", "--tls-dir", self.directory / "missing"),
                ("no certificates are given", "--tls-dir", ""),
                ("no certificates are given", "--tls-mode", "require"),
                ("all of --tls-ca", "--tls-cert", self.certs / "node.crt"),
                ("is not the key of", *good, "--tls-key", foreign / "node.key"),
                ("not an unencrypted private key", *good, "--tls-key", self.certs / "node.crt"),
                ("not a file of certificates", *good, "--tls-ca", self.certs / "ca.key"),
                ("larger than 1 MiB", *good, "--tls-ca", self.directory / "large"),
                ("unknown authority", *good, "--tls-ca", foreign / "ca.crt"),
                ("wrong name", *good, "--advertise", "localhost:7101"),
                ("not a node's certificate", *good, "--tls-cert", self.certs / "root.crt",
                 "--tls-key", self.certs / "root.key")):
            with self.subTest(expected):
                result = subprocess.run(
                    [harness.program("kvd"), "--check-config", "--bootstrap-expect", "1",
                     "--data-dir", self.directory / "data", *flags],
                    capture_output=True, text=True, timeout=20)
                self.assertEqual(result.returncode, USAGE)
                self.assertIn(expected, result.stderr)

    def test_cert_create_replaces_nothing_by_accident(self):
        before = {path: path.read_bytes() for path in self.certs.iterdir()}
        self.assertEqual({path.stat().st_mode & 0o777 for path in self.certs.glob("*.key")},
                         {0o600})
        for expected, hosts, *flags in (
                ("pass --renew", "db1"), ("leave out the port", "db1:7101", "--renew"),
                ("neither a host name", "a b", "--renew"), ("neither a host", "10.0.0", "--renew"),
                ("--lifetime", "db1", "--renew", "--lifetime", "soon")):
            self.assertIn(expected, self.refusal(
                USAGE, "cert", "create", "--dir", self.certs, "--hosts", hosts, *flags,
                endpoints=["127.0.0.1:1"]))
        self.assertEqual({path: path.read_bytes() for path in self.certs.iterdir()}, before)
        self.assertIn("no authority", self.refusal(
            USAGE, "cert", "create", "--dir", self.directory / "typo", "--hosts", "db1", "--renew",
            endpoints=["127.0.0.1:1"]))
        (self.certs / "ca.key").unlink()
        self.assertIn("ca.key", self.refusal(
            USAGE, "cert", "create", "--dir", self.certs, "--hosts", "db1", "--renew",
            endpoints=["127.0.0.1:1"]))


if __name__ == "__main__":
    unittest.main()
