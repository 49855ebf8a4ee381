"""Three nodes of Flotilla or of etcd with default settings, behind one interface."""

import contextlib
import os
import pathlib
import shutil
import signal
import subprocess
import tempfile

import etcd_rig
import harness
from delaying_proxy import DelayingProxy
from etcd_json import Gateway

DIRECTORY_GROUP = 1  # Its leader issues the timestamps.
# The smaller disk is below Flotilla's default reserve.
DISK_MIB, FULL_DISK_MIB = 768, 250


class System(contextlib.ExitStack):
    """Its `nodes` have a `process`. `endpoint(node)` is the address of a node's etcd API."""

    def signal(self, node, how):
        node.process.send_signal(how)
        if how in (signal.SIGKILL, signal.SIGTERM):
            node.process.wait(timeout=30)

    @contextlib.contextmanager
    def delayed_syncs(self, milliseconds):
        """Works on both systems, since Go makes its system calls without the C library."""
        tracers = [subprocess.Popen(
            ["strace", "-f", "-o", os.devnull, "-e", "trace=fsync,fdatasync", "-e",
             f"inject=fsync,fdatasync:delay_enter={milliseconds}ms", "-p", str(node.process.pid)],
            stderr=subprocess.PIPE, text=True) for node in self.nodes if node.running()]
        try:
            for tracer in tracers:
                line = tracer.stderr.readline()
                assert "attached" in line, line
            yield
        finally:
            for tracer in tracers:
                tracer.terminate()
            for tracer in tracers:
                tracer.communicate(timeout=30)


class Flotilla(System):
    name = "Flotilla"

    def form(self, own_disks, delay, split):
        def prepare(node):
            etcd_rig.listen_for_etcd(node)
            if delay:
                proxy = self.enter_context(DelayingProxy(node.address, delay))
                node.flags += ["--advertise", proxy.address]
            if own_disks:
                node.data.mkdir()
                harness.run("mount", "-t", "tmpfs", "-o", f"size={DISK_MIB}m", "none", node.data)
                self.callback(harness.run, "umount", "--lazy", node.data)

        self.cluster = self.enter_context(harness.Measurement())
        self.cluster.form(3, prepare=prepare)
        self.cluster.kvctl("keyspace", "create", etcd_rig.KEYSPACE,
                           *(["--split-at", "m"] if split else []))
        self.cluster.healthy_status()
        self.nodes = self.cluster.nodes

    def endpoint(self, node):
        return node.etcd

    def leads(self, node):
        return node.metric(f'flotilla_raft_leader{{group="{DIRECTORY_GROUP}"}}') == 1

    def start(self, node):
        self.cluster.start(node)

    def set_full(self, full):
        for node in self.nodes:
            size = FULL_DISK_MIB if full else DISK_MIB
            harness.run("mount", "-o", f"remount,size={size}m", node.data)


class Etcd(System):
    name = "etcd"

    def form(self, _own_disks, delay, _split):
        def prepare(node):
            if delay:
                node.advertised_peer = self.enter_context(DelayingProxy(node.peer, delay)).address

        directory = pathlib.Path(tempfile.mkdtemp(prefix="etcd-"))
        self.callback(shutil.rmtree, directory, ignore_errors=True)
        self.nodes = etcd_rig.start_etcd_cluster(self.callback, directory, 3, prepare=prepare)

    def endpoint(self, node):
        return node.address

    def leads(self, node):
        status = Gateway(node.address).call("maintenance/status")
        return status.get("leader") == status["header"]["member_id"]

    def start(self, node):
        node.spawn()

    def set_full(self, full):
        """Raises the alarm that its quota of 2 GiB would."""
        Gateway(self.nodes[0].address).call("maintenance/alarm", memberID=1, alarm="NOSPACE",
                                            action="ACTIVATE" if full else "DEACTIVATE")
