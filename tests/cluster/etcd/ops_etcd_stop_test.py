#!/usr/bin/python3
"""Calls that meet a graceful stop get an error after which clients try another node."""

import concurrent.futures
import re
import signal
import socket
import time
import unittest

import grpc
from etcd3 import etcdrpc as pb

import etcd_rig
import harness
from delaying_proxy import DelayingProxy

CLIENTS = 16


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
