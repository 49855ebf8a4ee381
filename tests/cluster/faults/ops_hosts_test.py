#!/usr/bin/env python3
"""Real kvd processes on real hosts: disks, mounts, permissions, IPv6, names, cgroups, health.

The program moves itself into mount and network namespaces of its own. Where it may not, it skips
the tests that change mounts, names or network settings.

usage: ops_hosts_test.py BIN_DIRECTORY [TEST...]
"""

import ctypes
import os
import pathlib
import shutil
import signal
import socket
import socketserver
import subprocess
import threading
import time
import unittest

import harness
import namespaces
from harness import wait_for

harness.start()
LIBC = ctypes.CDLL(None, use_errno=True)


def has_ipv6():
    try:
        with socket.socket(socket.AF_INET6) as probe:
            probe.bind(("::1", 0))
    except OSError:
        return False
    return True


needs_namespaces = unittest.skipUnless(namespaces.enter(mounts=True),
                                       "needs mount and network namespaces")
needs_ipv6 = unittest.skipUnless(has_ipv6(), "the host has no IPv6")


def port_of(address):
    return int(address.rsplit(":", 1)[1])


def http_ready(host, port):
    try:
        with socket.create_connection((host, port), timeout=10) as connection:
            connection.sendall(b"GET /readyz HTTP/1.0\r\n\r\n")
            return b" 200 " in connection.recv(100)
    except OSError:
        return False


class NoSuchName(socketserver.BaseRequestHandler):
    """Answers every DNS query with NXDOMAIN."""

    def handle(self):
        query, server = self.request
        server.sendto(query[:2] + b"\x81\x83" + query[4:], self.client_address)


class Host(harness.Cluster):
    FLAGS = ("--wal-segment", "1MiB", "--disk-reserve", "8MiB", "--balance", "false")

    def mount(self, *arguments):
        subprocess.run(["mount", *arguments], check=True)
        self.addCleanup(subprocess.run, ["umount", "-l", arguments[-1]], capture_output=True)

    def mount_disk(self, path):
        path.mkdir(parents=True, exist_ok=True)
        self.mount("-t", "tmpfs", "-o", "size=32m", "none", path)

    def replace_file(self, path, text):
        """Returns the file that this process and its children now see at `path`."""
        private = self.directory / pathlib.Path(path).name
        private.write_text(text)
        self.mount("--bind", private, path)
        return private

    def set_names(self, text):
        server = socketserver.UDPServer(("127.0.0.1", 53), NoSuchName)
        threading.Thread(target=server.serve_forever, args=(0.05,)).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        self.replace_file("/etc/resolv.conf", "nameserver 127.0.0.1\n")
        return self.replace_file("/etc/hosts", text)

    def one_node(self, prepare=None):
        self.form(1, prepare=prepare)
        self.kvctl("put", "k", "v")
        return self.nodes[0]

    def check_restart(self, node):
        node.end()
        self.start(node)
        self.wait_ready()
        self.assertEqual(self.kvctl("get", "k").stdout, "v")

    def link_wal(self, node):
        node.data.mkdir()
        (node.directory / "fast").mkdir()
        (node.data / "wal").symlink_to(node.directory / "fast")


class LogOnItsOwnDisk(Host):
    def test_a_symbolic_link(self):
        node = self.one_node(self.link_wal)
        self.assertTrue(list((node.directory / "fast").glob("*.log")))
        self.check_restart(node)

    def test_files_of_the_file_system_are_left_alone(self):
        names = ("wal/lost+found", "wal/.snapshot", "groups/lost+found")

        def prepare(node):
            for name in names:
                (node.data / name).mkdir(parents=True)

        node = self.one_node(prepare)
        self.check_restart(node)
        for name in names:
            self.assertTrue((node.data / name).is_dir(), name)

    def test_swapped_disks_are_refused_until_they_are_put_back(self):
        def swap():
            links = [node.data / "wal" for node in self.nodes]
            targets = [link.readlink() for link in links]
            for link, target in zip(links, reversed(targets)):
                link.unlink()
                link.symlink_to(target)

        self.form(2, prepare=self.link_wal)
        self.kvctl("put", "k", "v")
        for node in self.nodes:
            node.end()
        swap()
        for node in self.nodes:
            self.start(node)
            self.assertEqual(node.process.wait(timeout=20), 1)
            self.assertIn("holds the log of another node", node.log())
        swap()
        for node in self.nodes:
            self.start(node)
        self.wait_ready()
        self.assertEqual(self.kvctl("get", "k").stdout, "v")

    def test_a_copy_or_fork_never_uses_the_log_of_the_original(self):
        def assert_refused(node, text):
            node.start([node.address], 1)
            self.assertEqual(node.process.wait(timeout=20), 1)
            self.assertIn(text, node.log())

        def link(node, target):
            (node.data / "wal").unlink()
            (node.data / "wal").symlink_to(target)

        original = self.one_node(self.link_wal)
        own_log = original.directory / "fast"
        original.end()
        copy = harness.Node(self.directory, 2, harness.free_ports(2), self.FLAGS)
        self.addCleanup(copy.end)
        shutil.copytree(original.data, copy.data, symlinks=True)
        copied_log = shutil.copytree(own_log, copy.directory / "fast")
        self.check_restart(original)
        assert_refused(copy, "another kvd may be using this log")

        original.end()
        copy.flags += ["--fork-cluster", "staging"]
        assert_refused(copy, "points to the log of the original node")
        link(copy, copied_log)
        copy.start([copy.address], 1)
        self.wait_ready([copy])
        self.kvctl("put", "k", "fork", nodes=[copy])
        copy.end()

        link(original, copied_log)
        assert_refused(original, "holds the log of another node, from a fork")
        link(original, own_log)
        self.check_restart(original)

    def test_a_disk_that_is_not_mounted_is_not_an_empty_log(self):
        self.form(1)
        node = harness.Node(self.directory, 2, harness.free_ports(2), self.FLAGS)
        self.nodes.append(node)
        node.start(self.join, 0)
        self.wait_ready()
        node.end()
        wal = node.data / "wal"
        wal.rename(node.directory / "disk")
        (wal / "lost+found").mkdir(parents=True)
        node.start(self.join, 0)
        self.assertEqual(node.process.wait(timeout=20), 1)
        self.assertIn("If the log has its own disk, mount it", node.log())
        self.assertEqual(os.listdir(wal), ["lost+found"])
        shutil.rmtree(wal)
        (node.directory / "disk").rename(wal)
        node.start(self.join, 0)
        self.wait_ready()

    @needs_namespaces
    def test_a_mount_point_has_the_disk_reserve_too(self):
        node = self.one_node(lambda node: self.mount_disk(node.data / "wal"))
        ballast = node.data / "wal/ballast"
        ballast.write_bytes(bytes(24 << 20))
        wait_for("the warning", lambda: f"free in {node.data}/wal, less than" in node.log())
        wait_for("a refusal", lambda: "is full" in self.kvctl(
            "put", "a", "b", "--timeout", "1s", check=False).stderr)
        ballast.unlink()
        wait_for("writes", lambda: self.kvctl("put", "a", "b", check=False).returncode == 0)


class ParentThatCannotBeListed(Host):
    def start(self, node):
        def obey_permissions():
            # Without these capabilities root is refused too. Other users never had them.
            drop_from_bounding_set, dac_override, dac_read_search = 24, 1, 2
            for capability in (dac_override, dac_read_search):
                LIBC.prctl(drop_from_bounding_set, capability, 0, 0, 0)

        node.start(self.join, 1, before=obey_permissions)

    def test_the_node_starts(self):
        def prepare(node):
            parent = node.directory / "parent"
            node.data = parent / "data"
            node.data.mkdir(parents=True)
            parent.chmod(0o111)
            self.addCleanup(parent.chmod, 0o755)

        self.check_restart(self.one_node(prepare))


class ChangedStorage(Host):
    def check_stops(self, node, at_once=True):
        if at_once:
            self.assertNotEqual(
                self.kvctl("put", "other", "w", "--timeout", "300ms", check=False).returncode, 0)
        self.assertEqual(node.process.wait(timeout=20), 1)
        self.assertRegex(node.log(), "critical .*\n(.*\n)*error: .*the storage changed")

    @staticmethod
    def replace_by_copy(path):
        shutil.copytree(path, f"{path}.copy", symlinks=True)
        path.rename(f"{path}.old")
        os.rename(f"{path}.copy", path)

    def test_deleted_log(self):
        node = self.one_node()
        shutil.rmtree(node.data / "wal")
        self.check_stops(node)

    def test_renamed_data_directory(self):
        node = self.one_node()
        node.data.rename(node.directory / "moved")
        self.check_stops(node)
        node.data = node.directory / "moved"
        self.check_restart(node)

    def test_log_replaced_by_a_copy(self):
        node = self.one_node()
        self.replace_by_copy(node.data / "wal")
        self.check_stops(node)

    def test_log_overwritten_in_place(self):
        node = self.one_node()
        segment = max((node.data / "wal").glob("*.log"))
        older = segment.read_bytes()
        self.kvctl("put", "k", "newer")
        node.send(signal.SIGSTOP)  # so that no write of its own overlaps
        segment.write_bytes(older)
        time.sleep(0.01)  # the check applies to a log that has paused
        node.send(signal.SIGCONT)
        self.check_stops(node)

    def test_data_replaced_while_the_log_is_elsewhere(self):
        node = self.one_node(self.link_wal)
        self.replace_by_copy(node.data)
        self.check_stops(node, at_once=False)

    def test_one_group_replaced(self):
        node = self.one_node()
        self.replace_by_copy(node.data / "groups/2")
        self.check_stops(node, at_once=False)

    @needs_namespaces
    def test_unmounted_log(self):
        node = self.one_node(lambda node: self.mount_disk(node.data / "wal"))
        subprocess.run(["umount", "-l", node.data / "wal"], check=True)
        self.check_stops(node)

    @needs_namespaces
    def test_mounted_over(self):
        node = self.one_node()
        self.mount_disk(node.data)
        self.check_stops(node)

    def test_backups_and_replaced_identity_files_are_harmless(self):
        node = self.one_node()
        subprocess.run(["cp", "-al", node.data, node.directory / "backup"], check=True)
        for path in node.data.rglob("*.log"):
            os.utime(path)
        shutil.copy(node.data / "IDENTITY", node.data / "IDENTITY.copy")
        (node.data / "IDENTITY.copy").rename(node.data / "IDENTITY")
        end = time.monotonic() + 0.7  # two rounds of the monitor
        while time.monotonic() < end:
            self.kvctl("put", "k", "v")


class Addresses(Host):
    def listen_on(self, host, advertised):
        ports = harness.free_ports(2)
        node = harness.Node(self.directory, 1, ports,
                            (*self.FLAGS, "--advertise", f"{advertised}:{ports[0]}"))
        node.address, node.http = (f"{host}:{port}" for port in ports)
        self.nodes = [node]
        node.start([f"{advertised}:{ports[0]}"], 1)
        return node

    def check_served_on(self, node, *hosts):
        for host in hosts:
            wait_for(f"HTTP on {host}", lambda: http_ready(host.strip("[]"), port_of(node.http)))
            self.kvctl("put", "k", "v", endpoints=[f"{host}:{port_of(node.address)}"])

    @needs_ipv6
    def test_the_ipv6_wildcard_is_dual_stack(self):
        self.check_served_on(self.listen_on("[::]", "[::1]"), "[::1]", "127.0.0.1")

    @needs_ipv6
    def test_a_cluster_on_ipv6_only(self):
        for number in (1, 2):
            ports = harness.free_ports(2)
            node = harness.Node(self.directory, number, ports, self.FLAGS)
            node.address, node.http = (f"[::1]:{port}" for port in ports)
            self.nodes.append(node)
        self.join = [node.address for node in self.nodes]
        for node in self.nodes:
            self.start(node)
        for node in self.nodes:
            self.check_served_on(node, "[::1]")
            self.assertFalse(http_ready("127.0.0.1", port_of(node.http)))

    @needs_ipv6
    @needs_namespaces
    def test_a_name_of_both_families(self):
        self.set_names("127.0.0.1 both.test\n::1 both.test\n")
        self.check_served_on(self.listen_on("both.test", "both.test"), "[::1]", "127.0.0.1")

    @needs_ipv6
    @needs_namespaces
    def test_a_host_without_ipv6(self):
        self.set_names("127.0.0.1 both.test\n::1 both.test\n")
        switch = pathlib.Path("/proc/sys/net/ipv6/conf/lo/disable_ipv6")
        if not os.access(switch, os.W_OK):
            self.skipTest("/proc/sys is read-only")
        switch.write_text("1")
        self.addCleanup(switch.write_text, "0")
        for host in ("[::]", "both.test"):
            node = self.listen_on(host, "127.0.0.1")
            self.check_served_on(node, "127.0.0.1")
            node.end()
            shutil.rmtree(node.directory)

    def form_with_a_named_peer(self):
        hosts = self.set_names("127.0.0.2 peer.test\n")
        ports = harness.free_ports(4)
        name = f"peer.test:{ports[2]}"
        staying = harness.Node(self.directory, 1, ports[:2], self.FLAGS)
        moving = harness.Node(self.directory, 2, ports[2:], (*self.FLAGS, "--advertise", name))
        moving.address = f"127.0.0.2:{ports[2]}"
        self.nodes, self.join = [staying, moving], [staying.address, name]
        for node in self.nodes:
            self.start(node)
        self.wait_ready()
        wait_for("gossip", lambda: " is alive" in staying.log())
        return hosts, staying, moving, ports[2]

    @needs_namespaces
    def test_a_peer_is_reached_soon_although_its_old_address_is_silent(self):
        hosts, staying, moving, port = self.form_with_a_named_peer()
        # A stopped process keeps its connections open, like a host that has vanished.
        moving.send(signal.SIGSTOP)
        silent = moving.process
        self.addCleanup(silent.wait)
        self.addCleanup(silent.kill)
        moving.data = shutil.copytree(moving.data, moving.directory / "moved")
        moving.address = f"127.0.0.3:{port}"
        moving.http = f"127.0.0.1:{harness.free_ports(1)[0]}"
        hosts.write_text("127.0.0.3 peer.test\n")
        self.start(moving)
        wait_for("the new process", lambda: harness.fetch(f"http://{moving.http}/healthz")[0])

        def connections_to(host):
            listed = subprocess.run(["ss", "-Htnp", "state", "established", "dst", host],
                                    capture_output=True, text=True, check=True).stdout
            return listed.count(f"pid={staying.process.pid},")

        # One connection carries Raft's messages, and one carries snapshots.
        wait_for("both streams", lambda: connections_to("127.0.0.3") >= 2, seconds=2)
        self.kvctl("put", "k", "v", "--timeout", "2s", nodes=[staying])

    @needs_namespaces
    def test_a_peer_is_reached_soon_after_its_name_changes(self):
        hosts, staying, moving, port = self.form_with_a_named_peer()
        # The name disappears with the node, as that of a pod does, and then has a new address.
        hosts.write_text("")
        moving.end()
        wait_for("the loss to be noticed", lambda: "is down" in staying.log())
        with socket.create_server(("127.0.0.2", port)) as old_address:
            old_address.settimeout(10)
            old_address.accept()[0].close()  # without an answer from DNS, it is still tried
        moving.address = f"127.0.0.3:{port}"
        with socket.create_server(("127.0.0.3", port)) as new_address:
            new_address.settimeout(2)
            hosts.write_text("127.0.0.3 peer.test\n")
            new_address.accept()[0].close()
        self.start(moving)
        self.kvctl("put", "k", "v", "--timeout", "20s", nodes=[staying])


class ControlGroups(Host):
    @needs_namespaces
    def test_caches_and_threads_fit_the_limits(self):
        # Files with limits cover every cgroup hierarchy, in this mount namespace only.
        mounts = [line.split() for line in pathlib.Path("/proc/mounts").read_text().splitlines()]
        points = [pathlib.Path(mount[1]) for mount in mounts if mount[2] in ("cgroup", "cgroup2")]
        if not points:
            self.skipTest("no cgroup hierarchy is mounted")
        for point in points:
            self.mount_disk(point)
            for name, text in {"memory.high": 256 << 20, "memory.limit_in_bytes": 256 << 20,
                               "cpu.max": "50000 100000", "cpu.cfs_quota_us": 50000,
                               "cpu.cfs_period_us": 100000}.items():
                (point / name).write_text(f"{text}\n")
        node = self.one_node()
        wait_for("the limits", lambda: "limits: 256 MiB of memory, 1 CPUs" in node.log(), 10)
        self.assertIn("a block cache of 64 MiB, a write buffer of 32 MiB", node.log())
        threads = [path.read_text().strip()
                   for path in pathlib.Path(f"/proc/{node.process.pid}/task").glob("*/comm")]
        self.assertEqual([name for name in threads if name.startswith("pool-")], ["pool-0"])


class GrpcHealth(Host):
    SERVING, NOT_SERVING = b"\x08\x01", b"\x08\x02"
    SERVICES = ("", "flotilla.v1.KV", "flotilla.v1.Transactions", "flotilla.v1.Cluster",
                "flotilla.v1.Directory")

    @staticmethod
    def request(service):
        return bytes([0x0a, len(service)]) + service.encode()

    def test_each_service_has_a_status_that_is_sent_only_when_it_changes(self):
        import grpc  # it may start threads, which must not precede enter_namespaces()

        node = self.one_node()
        with grpc.insecure_channel(node.address, [("grpc.enable_http_proxy", 0)]) as channel:
            check = channel.unary_unary("/grpc.health.v1.Health/Check")
            watch = channel.unary_stream("/grpc.health.v1.Health/Watch")
            for service in self.SERVICES:
                wait_for(f"'{service}'", lambda: check(self.request(service)) == self.SERVING)
            with self.assertRaises(grpc.RpcError) as unknown:
                check(self.request("flotilla.v1.Nothing"))
            self.assertEqual(unknown.exception.code(), grpc.StatusCode.NOT_FOUND)

            quiet = watch(self.request(""), timeout=1.5)  # six times the polling period
            self.assertEqual(next(quiet), self.SERVING)
            with self.assertRaises(grpc.RpcError):
                next(quiet)

            stream = watch(self.request("flotilla.v1.KV"), timeout=60)
            self.assertEqual(next(stream), self.SERVING)
            node.send(signal.SIGTERM)
            self.assertEqual(next(stream), self.NOT_SERVING)


if __name__ == "__main__":
    unittest.main()
