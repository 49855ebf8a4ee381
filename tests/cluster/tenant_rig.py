"""A cluster with TLS, authentication and the etcd API, and the clients of its tenants."""

import functools
import json
import re
import subprocess
import sys
import tempfile

import auth_rig
import etcd_rig
import harness
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

sys.path.append(str(harness.REPOSITORY / "tests/cluster/etcd"))
from etcd_differential.client import Client, Method  # noqa: E402

ALL_KEYS = {"key": b"\0", "range_end": b"\0"}
NO_SPACE = "etcdserver: mvcc: database space exceeded"
TOO_MANY = "etcdserver: too many requests"
DENIED = "etcdserver: permission denied"


@functools.cache
def served_methods():
    """Every Method that kvd serves, by name. It has more than Debian's .proto files."""
    table = (harness.REPOSITORY / "server/etcd/api/method_table.cc").read_text()
    paths = dict(re.findall(r'"(\w+\.\w+\.\w+)",\s+"([\w/-]+)"', table))
    with tempfile.NamedTemporaryFile() as output:
        harness.run("protoc", "-Iproto", "--include_imports", f"--descriptor_set_out={output.name}",
                    *(f"etcd/{name}.proto" for name in ("server", "lock", "election")),
                    cwd=harness.REPOSITORY)
        files = descriptor_pb2.FileDescriptorSet.FromString(output.read()).file
    factory = message_factory.MessageFactory(descriptor_pool.DescriptorPool())
    for file in files:
        factory.pool.Add(file)
    names = [file.name for file in files]
    types = (factory.GetMessages(names) if hasattr(factory, "GetMessages")  # Until protobuf 6.
             else message_factory.GetMessageClassesForFiles(names, factory.pool))
    found = {}
    for file in files:
        for service in file.service:
            for method in service.method:
                prefix = f"{file.package}.{service.name}"
                if path := paths.pop(f"{prefix}.{method.name}", None):
                    found[method.name] = Method(
                        f"/{prefix}/{method.name}", [f"/v3/{path}"], types[method.input_type[1:]],
                        types[method.output_type[1:]], method.server_streaming)
    assert not paths, paths
    return found


class Load:
    """tests/bench/tenant_load.go, which runs until finish()."""

    def __init__(self, add_cleanup, mode, *options):
        self.process = subprocess.Popen(
            [etcd_rig.go_program("tests/bench/tenant_load.go"), "-mode", mode, *options],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        add_cleanup(self.end)
        assert self.process.stdout.readline() == "ready\n", f"the load {mode} did not start"

    def finish(self):
        """Returns its report."""
        return json.loads(self.process.communicate(timeout=120)[0])

    def end(self):
        with self.process:
            self.process.kill()


class TenantCluster(auth_rig.SecureCluster):
    def form(self, count, env=None, prepare=None):
        super().form(count, env, lambda node: (prepare(node), etcd_rig.listen_for_etcd(node)))
        self.etcd_endpoints = [node.etcd for node in self.nodes]

    def tenant(self, name, *flags):
        """Creates the tenant, and returns its client."""
        self.kvctl("tenant", "create", name, *flags)
        return self.client(name)

    def files(self, user):
        return [self.certs / name for name in ("ca.crt", f"{user}.key", f"{user}.crt")]

    def client(self, user, nodes=None, table=None):
        client = Client([node.etcd for node in nodes or self.nodes], False, self.files(user),
                        table or served_methods())
        self.addCleanup(client.close)
        return client

    def etcdctl(self, user, *arguments, **options):
        authority, key, certificate = self.files(user)
        return harness.run("etcdctl", "--endpoints", f"https://{self.nodes[0].etcd}",
                           "--cacert", authority, "--key", key, "--cert", certificate, *arguments,
                           timeout=60, **options)

    def load_options(self, user):
        authority, key, certificate = self.files(user)
        return ["-endpoints", ",".join(self.etcd_endpoints), "-ca", authority, "-key", key,
                "-cert", certificate]

    def findings(self):
        """The doctor's findings, by rule."""
        report = json.loads(self.kvctl("doctor", "-o", "json", check=False).stdout)
        return {one["rule"]: one for one in report["findings"]}


def start_cluster(add_cleanup, count, *flags, enable=True):
    cluster = TenantCluster()
    cluster.setUp()
    add_cleanup(cluster.doCleanups)
    cluster.form_secure(count, flags, audit_file=False)
    if enable:
        cluster.enable()
    return cluster


def contents(client, **options):
    """The value and the lease of each key."""
    found = client.require("Range", {**ALL_KEYS, **options})
    return {kv["key"]: (kv.get("value", b""), kv.get("lease", 0)) for kv in found.get("kvs", [])}


def leases(client):
    return sorted(lease["ID"] for lease in client.require("LeaseLeases", {}).get("leases", []))


def put(client, key, value=b"v", **fields):
    """Returns the revision."""
    return client.require("Put", {"key": key, "value": value, **fields})["header"]["revision"]
