#!/usr/bin/python3
"""Calls that meet a graceful stop get an error after which clients try another node."""

import concurrent.futures
import re
import signal
import socket
import threading
import time
import unittest

import grpc
from etcd3 import etcdrpc as pb

import etcd_rig
import harness
from delaying_proxy import DelayingProxy

CLIENTS = 16
DIRECTORY_LEADER = 'flotilla_raft_leader{group="1"}'


class GracefulStop(unittest.TestCase):
    def put_until_refused(self, kv, pause):
        time.sleep(pause)
        with self.assertRaises(grpc.RpcError) as raised:
            for _ in range(100_000):
                kv.Put(pb.PutRequest(key=b"k"), timeout=20)
        return raised.exception.code()

    def test_no_call_is_reported_as_cancelled(self):
        self.check_stops(5)

    def test_nor_is_that_of_a_distant_client(self):
        self.check_stops(1, delay=0.15)

    def check_stops(self, stops, delay=0):
        cluster = etcd_rig.start_flotilla(self.addCleanup, 1)
        [node] = cluster.nodes
        options = [("grpc.enable_http_proxy", 0), ("grpc.use_local_subchannel_pool", 1)]
        address = node.etcd
        if delay:
            address = self.enterContext(DelayingProxy(address, delay)).address
        for _ in range(stops):
            with (grpc.insecure_channel(address, options) as channel,
                  concurrent.futures.ThreadPoolExecutor(CLIENTS) as pool):
                kv = pb.KVStub(channel)
                kv.Put(pb.PutRequest(key=b"k"), timeout=20)
                codes = pool.map(self.put_until_refused, [kv] * CLIENTS,
                                 [2 * delay * n / CLIENTS for n in range(CLIENTS)])
                time.sleep(0.1 + 2 * delay)
                node.end(signal.SIGTERM)
                self.assertEqual(set(codes), {grpc.StatusCode.UNAVAILABLE})
            self.assertEqual(node.process.returncode, 0)
            cluster.start(node)
            cluster.wait_ready()

    def open_watches(self, node, done):
        """Opens one watch after the other, as an API server does. Returns their errors."""
        errors = set()
        request = pb.WatchRequest(create_request=pb.WatchCreateRequest(key=b"k"))
        with grpc.insecure_channel(node.etcd, [("grpc.enable_http_proxy", 0)]) as channel:
            while not done.is_set():
                stream = pb.WatchStub(channel).Watch(iter([request]), timeout=20,
                                                     metadata=[("hasleader", "true")])
                try:
                    self.assertTrue(next(stream).created)
                except grpc.RpcError as error:
                    errors.add(error.details())
                stream.cancel()
        return errors

    def test_watches_that_require_a_leader_move_while_the_leader_changes(self):
        cluster = etcd_rig.start_flotilla(self.addCleanup)
        for how in signal.SIGTERM, signal.SIGTERM, signal.SIGKILL:
            leader = harness.wait_for("the directory's leader", lambda: next(
                (node for node in cluster.nodes if node.metric(DIRECTORY_LEADER) == 1), None))
            done = threading.Event()
            with self.subTest(how), concurrent.futures.ThreadPoolExecutor(CLIENTS) as pool:
                errors = [pool.submit(self.open_watches, node, done)
                          for node in cluster.nodes * 4 if node is not leader]
                try:
                    time.sleep(0.5)
                    leader.end(how)
                    cluster.kvctl("put", "k", "v")
                finally:
                    done.set()
                self.assertEqual(set().union(*(one.result() for one in errors)), set())
            cluster.start(leader)
            cluster.wait_ready()
            cluster.healthy_status()

    def test_connections_have_keepalives(self):
        [node] = etcd_rig.start_flotilla(self.addCleanup, 1).nodes
        host, port = node.etcd.split(":")
        client = self.enterContext(socket.create_connection((host, port)))
        # Timer 2 of the server's socket.
        row = rf":{int(port):04X} \w+:{client.getsockname()[1]:04X} 01 \S+ 02:"
        harness.wait_for("the timer", lambda: re.search(row, harness.run("cat", "/proc/net/tcp")))


if __name__ == "__main__":
    harness.start()
    unittest.main(verbosity=2)
