#!/usr/bin/env python3
"""The C++ client does not use another cluster's node to which a member's address leads.

usage: foreign_address_test.py BIN_DIRECTORY [TEST...]
"""

import subprocess
import time
import unittest

import harness
from harness import wait_for

# A client asks for the members with its first response after a second.
DISCOVERY_SECONDS = 3


class ForeignAddress(harness.Cluster):
    FLAGS = harness.TOLERATE_SLOW_DISK

    def setUp(self):
        super().setUp()
        self.foreign = harness.start_cluster(self.addCleanup, 1)
        self.form(1)
        self.node = self.nodes[0]
        self.node.flags += ["--advertise", self.foreign.endpoints()]
        self.restart()
        wait_for("the foreign address to be advertised",
                 lambda: self.foreign.endpoints() in self.kvctl("member", "list").stdout)

    def restart(self):
        self.node.end()
        self.node.start([self.node.address], 0)
        self.wait_ready()

    def background(self, *arguments):
        process = subprocess.Popen(
            [harness.program("kvctl"), "--endpoints", self.endpoints(), *arguments],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        self.enterContext(process)
        self.addCleanup(process.kill)
        return process

    def test_writes_go_through_the_endpoint(self):
        expected = {f"k{number}": "v" for number in range(100)}
        harness.run(*self.shell(), timeout=60, input="".join(f"put {key} v\n" for key in expected))
        self.assertEqual(self.foreign.rows(), {})
        self.assertEqual(self.rows(), expected)

    def test_a_transaction_does_not_fail_over(self):
        shell = self.background("--timeout", "3s", "shell")
        print("txn -c 'begin; put first v; commit'", file=shell.stdin, flush=True)
        wait_for("the first commit", self.rows)
        time.sleep(DISCOVERY_SECONDS)
        self.node.end()
        output, _ = shell.communicate("txn -c 'begin; put second v; commit'\n", timeout=30)
        self.assertEqual(self.foreign.rows(), {})
        self.assertIn("another cluster", output)

    def test_a_watch_and_a_lease_wait_for_their_own_cluster(self):
        start = self.kvctl("timestamp", "-o", "plain").stdout.split()[0]
        watch = self.background("--timeout", "60s", "watch", "k", "--from", start, "--count", "1")
        keeper = self.background("lease", "keep-alive",
                                 self.kvctl("lease", "grant", "6s").stdout.strip())
        time.sleep(DISCOVERY_SECONDS)
        self.node.end()
        self.assertIn("was not renewed within its TTL", keeper.communicate(timeout=30)[0])
        self.foreign.kvctl("put", "k", "foreign")
        self.restart()
        self.kvctl("put", "k", "ours")
        self.assertIn("ours", watch.communicate(timeout=30)[0])


if __name__ == "__main__":
    harness.start()
    unittest.main()
