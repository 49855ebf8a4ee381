"""Servers of the etcd API on loopback: Debian's etcd, and Flotilla with --etcd-listen.

Both have `etcd_endpoints`, a list of HOST:PORT. `add_cleanup` registers a server's removal; pass
TestCase.addCleanup, addClassCleanup or ExitStack.callback.
"""

import functools
import os
import pathlib
import shutil
import subprocess
import tempfile

import harness

KEYSPACE = "etcd"
PROGRAM = os.environ.get("BENCH_ETCD") or "etcd"


@functools.cache
def go_program(source, *more):
    """Builds Go files of the repository against Debian's copy of etcd's client."""
    tools = harness.REPOSITORY / "build/tools"
    program = tools / pathlib.Path(source).stem
    harness.run("go", "build", "-o", program, source, *more, cwd=harness.REPOSITORY, timeout=600,
                env={**os.environ, "GO111MODULE": "off", "CGO_ENABLED": "0",
                     "GOPATH": "/usr/share/gocode", "GOCACHE": tools / "go-cache"})
    return program


class Etcd:
    """An etcd member. It can be ended and started again on the same data and ports."""

    def __init__(self, directory, flags=(), name="only"):
        self.name = name
        self.directory = directory
        self.flags = list(flags)
        self.address, self.peer = (f"127.0.0.1:{port}" for port in harness.free_ports(2))
        self.advertised_peer = self.peer
        self.etcd_endpoints = [self.address]
        self.members = [self]
        self.process = None

    def start(self):
        self.spawn()
        self.wait_healthy()

    def spawn(self):
        members = ",".join(f"{one.name}=http://{one.advertised_peer}" for one in self.members)
        client = f"http://{self.address}"
        with open(self.directory / "etcd.log", "a") as log:
            self.process = subprocess.Popen(
                [PROGRAM, "--name", self.name, "--data-dir", self.directory / "data",
                 "--listen-client-urls", client, "--advertise-client-urls", client,
                 "--listen-peer-urls", f"http://{self.peer}",
                 "--initial-advertise-peer-urls", f"http://{self.advertised_peer}",
                 "--initial-cluster", members, *self.flags],
                stdout=log, stderr=log, stdin=subprocess.DEVNULL)

    def wait_healthy(self):
        health = f"http://{self.address}/health"
        harness.wait_for("etcd to be healthy",
                         lambda: not self.running() or harness.fetch(health)[0] == 200)
        if not self.running():
            raise AssertionError(f"etcd has ended:\n{self.log()[-2000:]}")

    def log(self):
        return (self.directory / "etcd.log").read_text(errors="replace")

    def running(self):
        return self.process is not None and self.process.poll() is None

    def end(self):
        if self.running():
            self.process.kill()
            self.process.wait(timeout=20)


def start_etcd(add_cleanup, flags=()):
    """Returns a healthy, empty Etcd."""
    directory = pathlib.Path(tempfile.mkdtemp(prefix="etcd-"))
    add_cleanup(shutil.rmtree, directory, ignore_errors=True)
    etcd = Etcd(directory, flags)
    add_cleanup(etcd.end)
    etcd.start()
    return etcd


def start_etcd_cluster(add_cleanup, directory, count, flags=(), prepare=lambda member: None):
    """Returns the healthy members. Their data and logs stay in `directory`."""
    members = [Etcd(directory / f"e{n}", flags, f"e{n}") for n in range(1, count + 1)]
    for member in members:
        prepare(member)
    for member in members:
        member.members = members
        member.directory.mkdir()
        add_cleanup(member.end)
        member.spawn()
    for member in members:
        member.wait_healthy()
    return members


def listen_for_etcd(node):
    """Gives a harness.Node the address `node.etcd`. Suits `prepare` of Cluster.form."""
    node.etcd = f"127.0.0.1:{harness.free_ports(1)[0]}"
    node.flags += ["--etcd-listen", node.etcd]


def start_flotilla(add_cleanup, count=3, split_at=(), flags=()):
    """Returns a ready harness.Cluster. Without `split_at`, kvd creates the keyspace itself."""
    cluster = harness.Measurement()
    cluster.FLAGS = (*harness.TOLERATE_SLOW_DISK, *flags)
    cluster.setUp()
    add_cleanup(cluster.doCleanups)
    cluster.form(count, prepare=listen_for_etcd)
    cluster.etcd_endpoints = [node.etcd for node in cluster.nodes]
    if split_at:
        cluster.kvctl("keyspace", "create", KEYSPACE,
                      *(word for key in split_at for word in ("--split-at", key)))
    return cluster
