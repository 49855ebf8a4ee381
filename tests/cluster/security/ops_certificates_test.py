#!/usr/bin/env python3
"""Required client certificates, revocation, and certificates as other tools make them."""

import contextlib
import json
import os
import socket
import ssl
import stat
import subprocess
import unittest

import auth_rig
import etcd_rig
import grpc
import harness
from etcd_json import Gateway, Refused
from grpc.experimental import session_cache
from harness import wait_for
from pki import Pki

RANGE, RANGE_OF_K = "/etcdserverpb.KV/Range", b"\x0a\x01k"
STATUS, PEER = "/flotilla.v1.Cluster/Status", "/flotilla.internal.Peer/Call"
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + b"\0\0\0\4\0\0\0\0\0"


class Case(harness.Cluster):
    FLAGS = harness.TOLERATE_SLOW_DISK

    def setUp(self):
        super().setUp()
        self.pki = Pki(self.directory / "pki")
        self.pki.authority("ca")
        for name in "node", "root":
            self.pki.issue(name, "ca")

    def files(self, prefix, ca, name):
        return [f"{prefix}-ca", self.pki.crt(ca), f"{prefix}-cert", self.pki.crt(name),
                f"{prefix}-key", self.pki.key(name)]

    def serve(self, *flags, count=1, own=None):
        """`own` gives a node its certificates."""
        def prepare(node):
            etcd_rig.listen_for_etcd(node)
            node.probes = f"127.0.0.1:{harness.free_ports(1)[0]}"
            node.ready = lambda: harness.fetch(f"http://{node.probes}/readyz")[0] == 200
            node.flags += ["--etcd-metrics-listen", node.probes, *flags,
                           *(own(node) if own else self.files("--tls", "ca", "node"))]

        self.form(count, prepare=prepare)
        self.node = self.nodes[0]

    def ctl(self, *arguments, user="root", ca="ca", **options):
        return self.kvctl(*self.files("--tls", ca, user), *arguments, **options)

    def context(self, user=None):
        context = ssl.create_default_context(cafile=self.pki.crt("ca"))
        if user:
            context.load_cert_chain(self.pki.crt(user), self.pki.key(user))
        return context

    def gateway(self, user=None, **headers):
        return Gateway(self.node.etcd, self.context(user), headers)

    def channel(self, address, user=None, ca="ca", options=()):
        pair = [path.read_bytes() for path in (self.pki.key(user), self.pki.crt(user)) if user]
        channel = grpc.secure_channel(
            address, grpc.ssl_channel_credentials(self.pki.crt(ca).read_bytes(), *pair),
            [("grpc.enable_http_proxy", 0), ("grpc.use_local_subchannel_pool", 1), *options])
        self.addCleanup(channel.close)
        return channel

    @staticmethod
    def code(channel, path=RANGE, request=RANGE_OF_K):
        return channel.unary_unary(path).future(request, 10).code().name

    def curl(self, path, *arguments, user="root", address=None):
        pair = ("--cert", self.pki.crt(user), "--key", self.pki.key(user)) if user else ()
        return subprocess.run(
            ["curl", "-sS", "-m", "20", "--noproxy", "*", "--cacert", self.pki.crt("ca"), *pair,
             *arguments, f"https://{address or self.node.etcd}{path}"], capture_output=True)

    def admitted(self, user):
        """Whether each way to the node serves the user."""
        return [self.code(self.channel(self.node.etcd, user)) == "OK",
                self.code(self.channel(self.node.address, user), STATUS, b"") == "OK",
                *(self.curl("/v3/kv/range", version, "-fd", '{"key": "aw=="}',
                            user=user).returncode == 0 for version in ("--http1.1", "--http2")),
                self.curl("/metrics", "-f", user=user, address=self.node.http).returncode == 0]

    def findings(self):
        report = json.loads(self.ctl("doctor", "-o", "json", check=False).stdout)
        return [one["rule"] for one in report["findings"]]


class Closed(Case):
    def test_require_closes_every_listener_and_a_revocation_takes_effect(self):
        self.pki.authority("other")
        self.pki.issue("stranger", "other", "/CN=root")
        self.pki.issue("leaver", "ca")
        revocations = self.directory / "revoked.crl"
        self.pki.write_crl(revocations, "ca")
        self.serve("--tls-client-auth", "require", "--tls-crl", revocations)
        self.assertEqual(self.admitted("leaver"), [True] * 5)
        for user in None, "stranger":
            self.assertEqual(self.admitted(user), [False] * 5, user)
        self.assertEqual(Gateway(self.node.etcd).fetch("/v3/kv/range", {"key": b"k"})[0], 400)
        self.assertEqual(Gateway(self.node.probes).fetch("/v3/kv/range", {"key": b"k"})[0], 404)
        with grpc.insecure_channel(self.node.probes, [("grpc.enable_http_proxy", 0)]) as plain:
            self.assertNotEqual(self.code(plain), "OK")
        harness.run(harness.REPOSITORY / "deploy/healthcheck", env={
            "PATH": "/usr/bin", "FLOTILLA_HTTP_LISTEN": self.node.http,
            "FLOTILLA_TLS_CERT": self.pki.crt("node"), "FLOTILLA_TLS_KEY": self.pki.key("node")})
        self.assertNotIn("any client has full access", self.node.log())
        self.assertNotIn("anonymous_access", self.findings())

        connected = self.channel(self.node.etcd, "leaver")
        self.assertEqual(self.code(connected), "OK")
        self.pki.write_crl(revocations, "ca", "leaver")
        wait_for("the open connection to end", lambda: self.code(connected) != "OK", 20)
        self.assertEqual(self.admitted("leaver"), [False] * 5)
        self.assertEqual(self.admitted("root"), [True] * 5)
        revocations.write_text("nonsense")
        wait_for("a warning", lambda: "is not a revocation list" in self.node.log(), 20)
        self.assertEqual(self.admitted("leaver"), [False] * 5)

    def test_allowed_names_are_refused_while_certificates_are_optional(self):
        self.assertIn("needs --tls-client-auth require", harness.run(
            harness.program("kvd"), "--dev", "--check-config", *self.files("--tls", "ca", "node"),
            "--tls-client-names", "root", check=False, stderr=subprocess.STDOUT))

    def test_a_node_that_has_yet_to_join_does_not_claim_that_the_cluster_is_open(self):
        *ports, unused = harness.free_ports(3)
        node = harness.Node(self.directory, 1, ports, self.files("--tls", "ca", "node"))
        self.nodes = [node]
        node.start([f"127.0.0.1:{unused}"], 0)
        wait_for("the node", lambda: "listening on" in node.log())
        self.assertNotIn("any client has full access", node.log())

    def test_nor_does_one_that_restarts_with_authentication_on(self):
        cluster = auth_rig.start_cluster(self.addCleanup, 1)
        cluster.kvctl("auth", "enable")
        node, = cluster.nodes
        node.end()
        warnings = node.log().count("any client has full access")
        cluster.start(node)
        cluster.wait_ready()
        cluster.kvctl("put", "k", "v")
        self.assertEqual(node.log().count("any client has full access"), warnings)

    def test_tls_alone_is_reported_and_web_pages_are_refused(self):
        self.serve("--etcd-cors", "https://own.example")
        wait_for("the warning", lambda: "any client has full access" in self.node.log())
        self.assertIn("anonymous_access", self.findings())
        for origin in "https://other.example", "null", f"https://{self.node.etcd}":
            status, _ = self.gateway("root", Origin=origin).fetch("/v3/kv/put", {"key": b"k"})
            self.assertEqual(status, 403, origin)
        self.assertEqual(self.gateway().everything(), {})
        self.gateway(Origin="https://own.example").put(b"k")
        self.ctl("auth", "enable")
        self.assertNotIn("anonymous_access", self.findings())

    def test_revoking_a_lease_needs_the_right_to_delete_its_keys(self):
        self.pki.issue("ann", "ca")
        self.serve()
        root, ann = self.gateway("root"), self.gateway("ann")
        foreign, own = (root.call("lease/grant", TTL=600)["ID"] for _ in range(2))
        root.put(b"a/1", lease=foreign)
        root.put(b"b/secret", lease=foreign)
        root.put(b"a/2", lease=own)
        self.ctl("role", "add", "a")
        self.ctl("role", "grant", "a", "write", "etcd", "--prefix", "a/")
        self.ctl("user", "add", "ann", "--role", "a", "--no-password")
        self.ctl("auth", "enable")
        with self.assertRaisesRegex(Refused, "permission denied"):
            ann.call("lease/revoke", ID=foreign)
        native = self.ctl("lease", "revoke", foreign, user="ann", check=False).stderr
        self.assertIn("write permission on all its keys", native)
        self.assertNotIn("secret", native)
        ann.call("lease/revoke", ID=own)
        self.assertEqual(list(root.everything()), ["a/1", "b/secret"])

    def test_what_holds_values_is_private(self):
        self.addCleanup(os.umask, os.umask(0o022))
        (self.directory / "n1/data").mkdir(parents=True)
        self.serve()
        self.ctl("put", "k", "v")
        self.node.end()
        self.start(self.node)
        self.wait_ready()
        out = self.directory / "out"
        out.mkdir()
        self.ctl("backup", "create", out / "backup")
        self.ctl("export", out / "rows.json")
        self.ctl("debug", "bundle", out / "bundle.tar")
        made = [*self.node.data.rglob("*"), *out.rglob("*")]
        self.assertGreater(len(made), 15)
        self.assertEqual([path for path in made if stat.S_IMODE(path.stat().st_mode) & 0o77], [])

    def test_old_versions_and_other_ciphers_are_refused(self):
        def negotiates(address, protocol, ciphers):
            context = self.context()
            context.maximum_version = ssl.TLSVersion.TLSv1_2
            context.set_ciphers(ciphers)
            context.set_alpn_protocols([protocol])
            host, port = address.split(":")
            with contextlib.suppress(OSError), socket.create_connection((host, port), 10) as raw:
                return bool(context.wrap_socket(raw, server_hostname=host).close() is None)
            return False

        def results(ciphers):
            return {negotiates(address, protocol, ciphers) for address, protocol in (
                (self.node.address, "h2"), (self.node.etcd, "h2"), (self.node.etcd, "http/1.1"),
                (self.node.http, "http/1.1"))}

        self.serve("--tls-ciphers", "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384")
        self.assertEqual(results("ECDHE-ECDSA-AES256-GCM-SHA384"), {True})
        self.assertEqual(results("ECDHE-ECDSA-AES128-GCM-SHA256"), {False})
        self.node.end()
        self.node.flags += ["--tls-min-version", "1.3"]
        self.start(self.node)
        self.wait_ready()
        self.assertEqual(results("ECDHE-ECDSA-AES256-GCM-SHA384"), {False})
        self.assertEqual(self.admitted("root"), [True] * 5)


class AsPeopleHaveThem(Case):
    def test_nodes_have_names_and_an_authority_of_their_own(self):
        self.pki.authority("peers")
        self.pki.issue("cp1", "peers")
        self.pki.issue("cp2", "peers", "/O=none", "DNS:cp2.db.example,IP:127.0.0.1")
        self.pki.issue("cp3", "peers", "/O=none", "URI:spiffe://db/cp3,IP:127.0.0.1")
        self.pki.issue("guest", "peers")
        self.pki.issue("impostor", "ca", "/CN=cp1")
        self.serve("--tls-node-name", "cp1,host:*.db.example,spiffe://db/cp3", count=3,
                   own=lambda node: [*self.files("--tls", "ca", "node"),
                                     *self.files("--tls-peer", "peers", f"cp{node.number}")])
        self.ctl("put", "k", "v")
        self.assertEqual(self.admitted("root"), [True] * 5)
        self.assertEqual(self.code(self.channel(self.node.etcd, "cp1")), "UNAVAILABLE")
        for user in "impostor", None:
            self.assertEqual(self.code(self.channel(self.node.address, user), PEER, b""),
                             "PERMISSION_DENIED")
        self.assertEqual(self.ctl("user", "add", "cp1", "--no-password", check=False).returncode, 2)

    def test_plaintext_between_nodes_serves_no_client(self):
        self.serve("--tls-peers", "off", "--tls-client-auth", "require", count=2)
        self.assertEqual(self.admitted("root"), [True] * 5)
        self.assertEqual(self.admitted(None), [False] * 5)
        self.assertIn("needs TLS", self.kvctl("--timeout", "1s", "get", "k", check=False).stderr)

    def test_users_sessions_and_protocols(self):
        self.pki.authority("team", "ca")
        self.pki.issue("app", "team", "/CN=system:etcd-client", usage="clientAuth")
        with open(self.pki.crt("app"), "a") as chain:
            chain.write(self.pki.crt("team").read_text())
        self.pki.issue("nameless", "ca", "/O=none", "URI:spiffe://db/app", "clientAuth")
        self.serve("--tls-client-auth", "require")
        self.gateway("root").put(b"k", b"the-value")
        for name in "system:etcd-client", "spiffe://db/app":
            self.ctl("user", "add", name, "--role", "backup", "--no-password")
        self.ctl("auth", "enable")
        self.assertEqual(self.admitted("app") + self.admitted("nameless"), [True] * 10)
        self.assertEqual(self.admitted("node"), [False] * 5)

        cache = [("grpc.ssl_session_cache", session_cache.ssl_session_cache_lru(4))]
        for address, call in (self.node.etcd, ()), (self.node.address, (STATUS, b"")):
            self.assertEqual([self.code(self.channel(address, "app", options=cache), *call)
                              for _ in range(4)], ["OK"] * 4)

        request = self.directory / "request"
        request.write_bytes(b"\0\0\0\0\3" + RANGE_OF_K)
        call = (RANGE, "--http2", "-H", "content-type: application/grpc", "-H", "te: trailers",
                "--data-binary", f"@{request}")
        self.assertIn(b"the-value", self.curl(*call, user="app").stdout)
        self.assertNotIn(b"the-value", self.curl(*call, user="node").stdout)
        for offers in ["h2", "http/1.1"], ["http/1.1", "h2"]:
            context = self.context("app")
            context.set_alpn_protocols(offers)
            host, port = self.node.etcd.split(":")
            with context.wrap_socket(socket.create_connection((host, port), 10),
                                     server_hostname=host) as connection:
                self.assertEqual(connection.selected_alpn_protocol(), "h2")
                connection.sendall(PREFACE)
                self.assertEqual(connection.recv(9)[3], 4, "a gRPC client waits for settings")

    def test_json_over_http2_has_large_bodies_and_streams(self):
        self.serve()
        value = "dmFs" * 400_000
        request = self.directory / "request"
        request.write_text(json.dumps({"key": "aw==", "value": value}))
        put = self.curl("/v3/kv/put", "--http2", "-w", "%{http_version}", "-fd", f"@{request}")
        self.assertTrue(put.stdout.endswith(b"}2"), put)
        found = self.curl("/v3/kv/range", "--http2", "-d", '{"key": "aw=="}')
        self.assertEqual(json.loads(found.stdout)["kvs"][0]["value"], value)
        request.write_text(json.dumps({"key": "aw==", "value": value * 4}))
        self.assertIn(b"too large", self.curl("/v3/kv/put", "--http2", "-d", f"@{request}").stdout)
        watch = self.curl("/v3/watch", "--http2", "-N", "-m", "2", "-d",
                          '{"create_request": {"key": "aw==", "start_revision": 1}}')
        self.assertIn(value.encode(), watch.stdout)
        wait_for("the watch to end with its client", lambda: b"\nflotilla_watches 0" in
                 self.curl("/metrics", address=self.node.http).stdout)
        with self.gateway().open("/version") as connection:
            port = connection.sock.getsockname()[1]
            # While data is unacknowledged, ss shows the retransmission timer instead.
            wait_for("the keepalive timer",
                     lambda: "keepalive" in harness.run("ss", "-tno", "dport", f":{port}"), 5)


if __name__ == "__main__":
    harness.start()
    unittest.main(verbosity=2)
