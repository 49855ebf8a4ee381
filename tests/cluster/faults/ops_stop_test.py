#!/usr/bin/python3
"""A node that stops gracefully leaves no write of a plain gRPC client in doubt."""

import concurrent.futures
import signal
import time
import unittest

import grpc

import harness

harness.start()
from auth_rig import message_class  # noqa: E402

CLIENTS = 16


class GracefulStop(harness.Cluster):
    def put_until_refused(self, put):
        request = message_class("flotilla.v1.PutRequest")(key=b"k").SerializeToString()
        with self.assertRaises(grpc.RpcError) as raised:
            for _ in range(100_000):
                put(request, timeout=20)
        return raised.exception.code()

    def test_a_follower_finishes_the_writes_that_it_has_forwarded(self):
        self.form(3)
        for _ in range(3):
            follower = self.others(self.wait_for_leader())[0]
            with (grpc.insecure_channel(follower.address) as channel,
                  concurrent.futures.ThreadPoolExecutor(CLIENTS) as pool):
                codes = pool.map(self.put_until_refused,
                                 [channel.unary_unary("/flotilla.v1.KV/Put")] * CLIENTS)
                time.sleep(0.5)
                follower.end(signal.SIGTERM)
                self.assertEqual(set(codes), {grpc.StatusCode.UNAVAILABLE})
            self.start(follower)
            self.wait_ready()


if __name__ == "__main__":
    unittest.main()
