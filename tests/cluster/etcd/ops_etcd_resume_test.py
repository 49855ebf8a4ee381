#!/usr/bin/env python3
"""Conditions that pass, such as a restart, an election or a limit, end no client for good."""

import concurrent.futures
import queue
import signal
import ssl
import subprocess
import time
import unittest

import auth_rig
import grpc
import harness
from auth_rig import READ, WRITE
from etcd_json import Gateway, Refused
from harness import wait_for

PASSWORD = "correct horse battery"
WATCH_K, PROGRESS = b"\x0a\x03\x0a\x01k", b"\x1a\x00"


class Resuming(unittest.TestCase):
    def start(self, count, *flags):
        self.cluster = cluster = auth_rig.SecureCluster()
        self.enterContext(cluster)
        cluster.certs = cluster.directory / "certs"
        cluster.cert("--hosts", "127.0.0.1")
        cluster.FLAGS = ("--tls-dir", cluster.certs, *harness.TOLERATE_SLOW_DISK, *flags)
        self.addresses = [f"127.0.0.1:{port}" for port in harness.free_ports(count)]
        cluster.form(count, prepare=lambda node: node.flags.extend(
            ("--etcd-listen", self.addresses[node.number - 1])))
        cluster.root = cluster.connect("root")
        self.gateway("root").put(b"k", b"before")
        grants = (READ, "etcd", b""), (WRITE, "etcd", b"")
        cluster.add_user("app", *grants, password=PASSWORD)
        cluster.add_user("kube", *grants)

    def gateway(self, user=None, token=None):
        certs = self.cluster.certs
        tls = ssl.create_default_context(cafile=certs / "ca.crt")
        if user:
            tls.load_cert_chain(certs / f"{user}.crt", certs / f"{user}.key")
        return Gateway(self.addresses[0], tls, token and {"Authorization": token})

    def watch(self, name):
        """Starts `etcdctl watch` with a password, and returns the file of its output."""
        output = self.cluster.directory / name
        with open(output, "w") as file:
            process = subprocess.Popen(
                ["etcdctl", "--endpoints", f"https://{self.addresses[0]}", "--cacert",
                 self.cluster.certs / "ca.crt", "--dial-timeout", "30s",
                 "--user", f"app:{PASSWORD}", "watch", "k", "--rev", "1"], stdout=file, stderr=file)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return output

    def wait_until_seen(self, value, outputs):
        def seen():
            texts = [output.read_text() for output in outputs]
            self.assertEqual([text for text in texts if "Error" in text or "canceled" in text], [])
            return all(value in text for text in texts)

        wait_for(f"all watches to see {value}", seen)

    def open_stream(self, metadata=()):
        files = [(self.cluster.certs / name).read_bytes()
                 for name in ("ca.crt", "kube.key", "kube.crt")]
        channel = self.enterContext(grpc.secure_channel(
            self.addresses[0], grpc.ssl_channel_credentials(*files),
            [("grpc.enable_http_proxy", 0)]))
        requests = queue.SimpleQueue()
        self.addCleanup(requests.put, None)
        requests.put(WATCH_K)
        return requests, channel.stream_stream("/etcdserverpb.Watch/Watch")(
            iter(requests.get, None), 60, metadata)

    def test_watches_outlast_auth_enable_and_a_restart(self):
        self.start(1)
        outputs = [self.watch(f"w{i}") for i in range(24)]
        self.wait_until_seen("before", outputs)
        self.cluster.enable()
        self.gateway("root").put(b"k", b"enabled")
        self.wait_until_seen("enabled", outputs)
        node, = self.cluster.nodes
        node.end()
        self.cluster.start(node)
        self.cluster.wait_ready()
        self.gateway("root").put(b"k", b"restarted")
        self.wait_until_seen("restarted", outputs)

    def test_a_watch_outlasts_a_node_that_starts_before_its_quorum(self):
        self.start(3)
        self.cluster.enable()
        outputs = [self.watch("w")]
        self.wait_until_seen("before", outputs)
        for node in self.cluster.nodes:
            node.end()
        self.cluster.start(self.cluster.nodes[0])
        time.sleep(5)  # The client reconnects meanwhile.
        for node in self.cluster.nodes[1:]:
            self.cluster.start(node)
        self.cluster.wait_ready()
        self.gateway("root").put(b"k", b"restarted")
        self.wait_until_seen("restarted", outputs)

    def test_limits_delay_logins_and_streams_and_use_extends_a_token(self):
        self.start(1, "--token-lifetime", "2s", "--user-streams", "1")
        self.cluster.enable()

        def log_in(_=None):
            return self.gateway().call("auth/authenticate", name="app", password=PASSWORD)["token"]

        with concurrent.futures.ThreadPoolExecutor(60) as pool:
            self.assertEqual(len(set(pool.map(log_in, range(60)))), 60)
        idle, busy = self.gateway(token=log_in()), self.gateway(token=log_in())
        for _ in range(10):
            busy.put(b"k")
            time.sleep(0.3)
        with self.assertRaisesRegex(Refused, "invalid auth token"):
            idle.put(b"k")

        self.cluster.kvctl("user", "limit", "kube", "--requests-per-second", "2")
        requests, stream = self.open_stream()
        for _ in range(4):
            requests.put(WATCH_K)
        # Field 4 says that the watch was canceled.
        self.assertEqual([next(stream)[-2:] for _ in range(5)], [b"\x18\x01"] * 5)
        self.assertEqual(self.open_stream()[1].code(), grpc.StatusCode.UNAVAILABLE)

    def test_calls_wait_while_the_rights_cannot_be_confirmed(self):
        self.start(3, "--election-timeout", "1s", "--auth-staleness", "500ms", "--balance", "false")
        self.cluster.enable()
        ids = {one["address"]: one["node_id"] for one in self.cluster.json("node", "list")["nodes"]}
        leader = self.cluster.nodes[2]
        self.cluster.kvctl("leader", "transfer", ids[leader.address], "--group", "1")
        requests, stream = self.open_stream()
        next(stream)
        leader.send(signal.SIGSTOP)
        time.sleep(0.7)  # The rights are stale now, and no election has begun.
        requests.put(PROGRESS)
        self.gateway("kube").put(b"k", b"elected")
        self.assertTrue(any(b"elected" in response for response in stream))


if __name__ == "__main__":
    harness.start()
    unittest.main(verbosity=2)
