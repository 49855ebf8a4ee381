#!/usr/bin/python3
"""kvd with etcd's command line, variables and configuration file."""

import json
import os
import pathlib
import re
import shutil
import socket
import ssl
import subprocess
import tempfile
import unittest

import etcd_rig
import harness

ENVIRONMENT = {"PATH": os.environ["PATH"]}


class Member:
    """A kvd that is started through the link named etcd."""

    def __init__(self, directory, name, client_scheme="http", peer_scheme="http"):
        self.directory = directory
        self.name = name
        self.client_port, self.peer_port, metrics_port = harness.free_ports(3)
        self.client = f"{client_scheme}://127.0.0.1:{self.client_port}"
        self.peer = f"{peer_scheme}://127.0.0.1:{self.peer_port}"
        self.metrics = f"http://127.0.0.1:{metrics_port}"
        self.process = None

    def settings(self, members=None, **more):
        cluster = ",".join(f"{one.name}={one.peer}" for one in members or [self])
        return {"name": self.name, "listen-client-urls": self.client,
                "advertise-client-urls": self.client, "listen-peer-urls": self.peer,
                "initial-advertise-peer-urls": self.peer, "listen-metrics-urls": self.metrics,
                "initial-cluster": cluster,
                **{name.replace("_", "-"): value for name, value in more.items()}}

    def start(self, arguments=(), variables=None):
        with open(self.directory / f"{self.name}.log", "a") as log:
            self.process = subprocess.Popen(
                [self.directory / "etcd", *arguments], cwd=self.directory, stdout=log, stderr=log,
                stdin=subprocess.DEVNULL,
                env={**ENVIRONMENT, "FLOTILLA_SLOW_DISK_AFTER": "1m", **(variables or {})})

    def log(self):
        return (self.directory / f"{self.name}.log").read_text(errors="replace")

    def wait_ready(self):
        harness.wait_for(f"{self.name} to be ready", lambda: self.process.poll() is not None
                         or harness.fetch(f"{self.metrics}/readyz")[0] == 200)
        if self.process.poll() is not None:
            raise AssertionError(f"{self.name} has ended:\n{self.log()[-2000:]}")

    def etcdctl(self, *arguments, check=True):
        return harness.run("etcdctl", "--endpoints", self.client, "--dial-timeout=30s",
                           "--command-timeout=30s", *arguments, cwd=self.directory,
                           env=ENVIRONMENT, check=check, stderr=subprocess.STDOUT)

    def end(self):
        if self.process:
            self.process.kill()
            self.process.wait()


def flags(settings):
    return [f"--{name}={value}" for name, value in settings.items()]


def files_of(directory):
    return {path: path.is_file() and path.read_bytes() for path in directory.rglob("*")}


class EtcdCommand(unittest.TestCase):
    def setUp(self):
        self.directory = pathlib.Path(tempfile.mkdtemp(prefix="flotilla-"))
        self.addCleanup(shutil.rmtree, self.directory)
        (self.directory / "etcd").symlink_to(harness.program("kvd"))

    def member(self, *arguments):
        member = Member(self.directory, *arguments)
        self.addCleanup(member.end)
        return member

    def kvd_etcd(self, *arguments, **variables):
        return subprocess.run([harness.program("kvd"), "etcd", *arguments], cwd=self.directory,
                              env={**ENVIRONMENT, **variables}, capture_output=True, text=True,
                              timeout=30)

    def certificate(self, name, authority=None):
        """Without an authority, it makes one."""
        issued = ["-CA", f"{authority}.crt", "-CAkey", f"{authority}.key",
                  "-addext", "basicConstraints=CA:FALSE", "-addext", "subjectAltName=IP:127.0.0.1",
                  "-addext", "extendedKeyUsage=serverAuth,clientAuth"]
        harness.run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt",
                    "ec_paramgen_curve:P-256", "-nodes", "-subj", f"/CN={name}", "-keyout",
                    f"{name}.key", "-out", f"{name}.crt", *(issued if authority else ()),
                    cwd=self.directory)

    def admits(self, port, holder, version=ssl.TLSVersion.TLSv1_3):
        """Whether the port sends HTTP/2 settings to the holder of a certificate."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
        context.maximum_version = version
        context.set_alpn_protocols(["h2"])
        if holder:
            context.load_cert_chain(self.directory / f"{holder}.crt",
                                    self.directory / f"{holder}.key")
        with socket.create_connection(("127.0.0.1", port), timeout=30) as plain:
            try:
                with context.wrap_socket(plain) as connection:
                    connection.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0")
                    return connection.recv(9)[3:4] == b"\4"
            except (ssl.SSLError, ConnectionError):
                return False

    def test_flags_variables_and_a_file_form_one_cluster(self):
        members = a, b, c = [self.member(name) for name in "abc"]
        a.start(flags(a.settings(members, snapshot_count=10000)))
        b.start(variables={"ETCD_" + name.upper().replace("-", "_"): value
                           for name, value in b.settings(members).items()})
        (self.directory / "c.yml").write_text(
            "".join(f"{name}: '{value}'\n" for name, value in c.settings(members).items()))
        c.start(["--config-file", "c.yml", "--name", "other"])
        for member in members:
            member.wait_ready()
            self.assertTrue((self.directory / f"{member.name}.etcd").is_dir())
        self.assertRegex(a.log(), "no meaning in Flotilla: --snapshot-count")
        self.assertRegex(c.log(), "--name: does not apply")

        def listed():
            return sorted((one.get("name", ""), one.get("peerURLs"), one.get("clientURLs")) for one
                          in json.loads(a.etcdctl("member", "list", "-w", "json"))["members"])

        expected = [(one.name, [one.peer], [one.client]) for one in members]
        harness.wait_for(f"the members {expected}", lambda: listed() == expected)
        a.etcdctl("put", "key", "value")
        a.etcdctl("user", "add", "root:pw")
        a.etcdctl("user", "grant-role", "root", "root")
        a.etcdctl("auth", "enable")
        harness.wait_for("authentication", lambda: "Error" in b.etcdctl("get", "key", check=False))
        self.assertEqual(c.etcdctl("--user=root:pw", "get", "key"), "key\nvalue\n")

        # A member needs none of the initial-* flags.
        a.end()
        logged_before = len(a.log())
        a.start(flags(a.settings(initial_cluster="", initial_cluster_state="existing",
                                 initial_advertise_peer_urls="")))
        a.wait_ready()
        self.assertEqual(a.etcdctl("--user=root:pw", "get", "key"), "key\nvalue\n")

        # A removal must leave a quorum, and the removed member exits.
        def remove_c():
            members = a.etcdctl("--user=root:pw", "member", "list").splitlines()
            number, = (line.split(",")[0] for line in members if ", c, " in line)
            return a.etcdctl("--user=root:pw", "member", "remove", number, check=False)

        # Gossip reports only the death of a node that it has heard of.
        harness.wait_for("a to hear of both others", lambda: len(
            set(re.findall(r"node (\d+) is alive", a.log()[logged_before:]))) == 2)
        b.end()
        harness.wait_for("b to be missed", lambda: "is down or unreachable" in a.log())
        self.assertIn("unhealthy cluster", remove_c())
        b.start(flags(b.settings(members)))
        b.wait_ready()
        harness.wait_for("the removal", lambda: "removed from cluster" in remove_c(), pause=1)
        self.assertEqual(c.process.wait(30), 0)

    def test_a_grown_cluster_is_ready_only_when_it_survives_its_first_members(self):
        members = [self.member(name) for name in "abcde"]
        a = members[0]
        a.start(flags(a.settings()))
        a.wait_ready()
        lease = a.etcdctl("lease", "grant", "600").split()[1]
        a.etcdctl("put", "key", "value", "--lease", lease)
        for count, new in enumerate(members[1:], 2):
            a.etcdctl("member", "add", new.name, "--peer-urls", new.peer)
            new.start(flags(new.settings(members[:count], initial_cluster_state="existing")))
            if count == 3:
                harness.wait_for("its health", lambda: "is healthy" in new.etcdctl(
                    "endpoint", "health", check=False))
                self.assertEqual(harness.fetch(f"{new.metrics}/readyz")[0], 200)
            new.wait_ready()
        a.end()
        members[1].end()
        harness.wait_for("a read", lambda: new.etcdctl("get", "key", check=False) == "key\nvalue\n")
        self.assertIn("[key]", new.etcdctl("lease", "timetolive", lease, "--keys"))
        number, = (line.split(",")[0] for line in new.etcdctl("member", "list").splitlines()
                   if ", a, " in line)
        new.etcdctl("member", "remove", number)

    def test_members_that_are_not_announced_wait_for_their_replicas_too(self):
        members = a, b, c = [self.member(name) for name in "abc"]
        variables = {"FLOTILLA_ADMIT_UNANNOUNCED": "true"}
        a.start(flags(a.settings()), variables)
        a.wait_ready()
        a.etcdctl("put", "key", "value")
        for new in b, c:
            new.start(flags(new.settings(members, initial_cluster_state="existing")), variables)
        for new in b, c:
            new.wait_ready()
        a.end()
        harness.wait_for("a read", lambda: c.etcdctl("get", "key", check=False) == "key\nvalue\n")

    def test_a_node_joins_only_after_member_add(self):
        members = a, b, c = [self.member(name) for name in "abc"]
        a.start(flags(a.settings()))
        a.wait_ready()
        b.start(flags(b.settings([a, b], initial_cluster_token="another cluster")))
        c.start(flags(c.settings(members, initial_cluster_state="existing")))
        for new in b, c:
            harness.wait_for("the refusal", lambda: "expects no new member" in new.log())
        self.assertEqual(len(a.etcdctl("member", "list").splitlines()), 1)
        a.etcdctl("member", "add", b.name, "--peer-urls", b.peer)
        harness.run(harness.program("kvctl"), "--endpoints", f"127.0.0.1:{a.peer_port}",
                    "member", "add", f"127.0.0.1:{c.peer_port}")
        for new in b, c:
            new.wait_ready()

    def test_clients_and_peers_have_separate_authorities(self):
        for authority, names in (("clients", ("server", "app")), ("peers", ("a", "b", "outsider"))):
            self.certificate(authority)
            for name in names:
                self.certificate(name, authority)
        members = a, b = [self.member(name, "https", "https") for name in "ab"]
        for member in members:
            member.start(flags(member.settings(
                members, cert_file="server.crt", key_file="server.key",
                trusted_ca_file="clients.crt", peer_cert_file=f"{member.name}.crt",
                peer_key_file=f"{member.name}.key", peer_trusted_ca_file="peers.crt",
                peer_cert_allowed_cn="a,b", tls_min_version="TLS1.3")))
        for member in members:
            member.wait_ready()
        app = "--cacert=clients.crt", "--cert=app.crt", "--key=app.key"
        a.etcdctl(*app, "put", "key", "value")
        self.assertEqual(b.etcdctl(*app, "get", "key"), "key\nvalue\n")
        for port, admitted in ((a.client_port, "app"), (a.peer_port, "b")):
            holders = [one for one in (None, "app", "b", "outsider") if self.admits(port, one)]
            self.assertEqual(holders, [admitted])
            self.assertFalse(self.admits(port, admitted, ssl.TLSVersion.TLSv1_2))

    def test_only_clients_or_only_peers_use_tls(self):
        self.certificate("ca")
        self.certificate("node", "ca")
        for schemes, files in (
                (("https", "http"), {"cert_file": "node.crt", "key_file": "node.key"}),
                (("http", "https"), {"peer_cert_file": "node.crt", "peer_key_file": "node.key",
                                     "peer_trusted_ca_file": "ca.crt"})):
            with self.subTest(schemes):
                members = a, b = [self.member(name + schemes[0], *schemes) for name in "ab"]
                for member in members:
                    member.start(flags(member.settings(members, **files)))
                for member in members:
                    member.wait_ready()
                trust = ["--cacert=ca.crt"] if schemes[0] == "https" else []
                a.etcdctl(*trust, "put", "key", "value")
                self.assertEqual(b.etcdctl(*trust, "get", "key"), "key\nvalue\n")

    def test_version_and_help(self):
        self.assertRegex(self.kvd_etcd("--version").stdout,
                         r"\Aetcd Version: 3\.\d+\.\d+\nflotilla \S+\n\Z")
        self.assertIn("--initial-cluster", self.kvd_etcd("-h").stdout)

    def test_mistakes_are_reported_together_and_create_nothing(self):
        settings = self.member("a").settings(auto_tls=True, discovery_srv="example.test")
        done = self.kvd_etcd(*flags(settings), ETCD_CLIENT_CERT_AUTH="true")
        self.assertEqual(done.returncode, 2)
        for source in ("--auto-tls", "--discovery-srv", "ETCD_CLIENT_CERT_AUTH"):
            self.assertIn(f"error: {source}: ", done.stderr)
        self.assertEqual(os.listdir(self.directory), ["etcd"])

    def test_the_data_of_etcd_stays_untouched(self):
        etcd = etcd_rig.start_etcd(self.addCleanup)
        etcd.end()
        data = etcd.directory / "data"
        before = files_of(data)
        member = self.member("a")
        for more in ({"data_dir": data}, {"wal_dir": data / "member/wal"}):
            done = self.kvd_etcd(*flags(member.settings(**more)))
            self.assertNotEqual(done.returncode, 0)
            self.assertIn("nothing was changed", done.stderr)
        self.assertEqual(files_of(data), before)
        (data / "IDENTITY").touch()
        self.assertIn("move only `member`",
                      self.kvd_etcd(*flags(member.settings(data_dir=data))).stderr)


if __name__ == "__main__":
    harness.start()
    unittest.main()
