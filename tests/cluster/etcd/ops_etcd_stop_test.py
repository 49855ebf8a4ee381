#!/usr/bin/python3
"""Calls that meet a graceful stop get an error after which clients try another node."""

import concurrent.futures
import signal
import time
import unittest

import grpc
from etcd3 import etcdrpc as pb

import etcd_rig
import harness

CLIENTS = 16


class GracefulStop(unittest.TestCase):
    def put_until_refused(self, kv):
        with self.assertRaises(grpc.RpcError) as raised:
            for _ in range(100_000):
                kv.Put(pb.PutRequest(key=b"k"), timeout=20)
        return raised.exception.code()

    def test_no_call_is_reported_as_cancelled(self):
        cluster = etcd_rig.start_flotilla(self.addCleanup, 1)
        [node] = cluster.nodes
        options = [("grpc.enable_http_proxy", 0), ("grpc.use_local_subchannel_pool", 1)]
        for _ in range(5):
            with (grpc.insecure_channel(node.etcd, options) as channel,
                  concurrent.futures.ThreadPoolExecutor(CLIENTS) as pool):
                kv = pb.KVStub(channel)
                kv.Put(pb.PutRequest(key=b"k"), timeout=20)
                codes = pool.map(self.put_until_refused, [kv] * CLIENTS)
                time.sleep(0.1)
                node.end(signal.SIGTERM)
                self.assertEqual(set(codes), {grpc.StatusCode.UNAVAILABLE})
            self.assertEqual(node.process.returncode, 0)
            cluster.start(node)
            cluster.wait_ready()


if __name__ == "__main__":
    harness.start()
    unittest.main(verbosity=2)
