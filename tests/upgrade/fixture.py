"""What the fixture's generator and its test share: the files, and how to read a node's contents."""

import base64
import hashlib
import json
import tarfile

import etcd_rig
import harness
from etcd_json import Gateway

ARCHIVE = "data.tar.xz"
EXPECTED = "expected.json"
NEWEST_CLUSTER_VERSION = 21
# Values above this size appear in expected.json as a hash.
LITERAL_BYTES_MAX = 64


def describe(value):
    if len(value) <= LITERAL_BYTES_MAX:
        return value.decode()
    return f"{len(value)} bytes, sha256 {hashlib.sha256(value).hexdigest()}"


def row_of(found):
    """Converts a row or a result of `kvctl get` to the form that expected.json has."""
    return {"value": describe(base64.b64decode(found["value"])), "version": found["version"],
            "expires_at_ms": found.get("expires_at_ms")}


class SingleNode(harness.Cluster):
    """A cluster of one node. Its WAL segments are small, to keep the archive small."""

    FLAGS = ("--wal-segment", "1MiB", "--balance", "false")

    def allow_tls(self):
        """Lets nodes that are made later accept TLS too, which managing users needs."""
        certs = self.directory / "certs"
        harness.run(harness.program("kvctl"), "cert", "create", "--dir", certs,
                    "--hosts", "127.0.0.1")
        self.tls = ("--tls-dir", certs)
        self.FLAGS = (*self.FLAGS, *self.tls, "--tls-mode", "allow")
        self.password = self.directory / "password"
        self.password.write_text("the fixture's password")

    def access(self):
        """The users and roles, and the result of a login."""
        return {**self.json(*self.tls, "user", "list"), **self.json(*self.tls, "role", "list"),
                **self.json(*self.tls, "--user", "alice", "--password-file", self.password,
                            "auth", "status")}

    def has_etcd(self):
        return "--etcd-listen" in harness.run(harness.program("kvd"), "--help")

    def etcd(self):
        return Gateway(self.nodes[0].etcd)

    def open_copy(self, archive):
        """Replaces the node by one at a new address, on the data directory in `archive`."""
        for node in self.nodes:
            node.end()
        number = len(list(self.directory.glob("n*"))) + 1
        node = harness.Node(self.directory, number, harness.free_ports(2), self.FLAGS)
        with tarfile.open(archive) as tar:
            tar.extractall(node.directory)
        if self.has_etcd():
            etcd_rig.listen_for_etcd(node)
        self.nodes = [node]
        self.join = [node.address]
        # With --bootstrap-expect 0, a node that ignored the data would never become ready.
        node.start(self.join, 0)
        harness.wait_for("the node to be ready", lambda: node.ready() or not node.running())
        self.assertTrue(node.running(), node.log())

    def json(self, *arguments):
        return json.loads(self.kvctl("--timeout", "50s", *arguments, "-o", "json").stdout)

    def scan(self, keyspace):
        return {row["key_text"]: row_of(row)
                for row in self.json("--keyspace", keyspace, "scan")["rows"]}

    def keyspaces(self):
        return {keyspace["name"]: keyspace
                for keyspace in self.json("keyspace", "list")["keyspaces"]}

    def locks(self):
        return self.json("lock", "list")["locks"]
