#!/usr/bin/python3
"""--auth-default on: a cluster that is closed from its first start."""

import subprocess
import unittest

import auth_rig
import harness

NOT_ALLOWED = 8


class AuthDefault(unittest.TestCase):
    def setUp(self):
        self.cluster = auth_rig.start_cluster(self.addCleanup, 1, "--auth-default", "on")

    def anonymous_put(self):
        return self.cluster.kvctl("put", "k", "v", check=False,
                                  client=("--tls-ca", self.cluster.certs / "ca.crt")).returncode

    def test_it_stays_closed_until_it_is_opened(self):
        self.assertEqual(self.anonymous_put(), NOT_ALLOWED)
        self.cluster.kvctl("put", "k", "v")
        self.cluster.add_user("ann", roles=["monitor"])
        self.assertEqual(self.anonymous_put(), NOT_ALLOWED)
        self.cluster.kvctl("auth", "disable")
        self.assertEqual(self.anonymous_put(), 0)

    def test_opening_it_first_outlasts_a_restart(self):
        self.cluster.kvctl("auth", "disable")
        self.cluster.nodes[0].end()
        self.cluster.start(self.cluster.nodes[0])
        self.cluster.wait_ready()
        self.assertEqual(self.anonymous_put(), 0)

    def test_it_stays_closed_without_the_option(self):
        node, = self.cluster.nodes
        self.cluster.kvctl("put", "k", "v")
        node.end()
        node.flags[node.flags.index("--auth-default") + 1] = "off"
        self.cluster.start(node)
        self.cluster.wait_ready()
        self.assertEqual(self.anonymous_put(), NOT_ALLOWED)

    def test_it_needs_tls(self):
        done = subprocess.run([harness.program("kvd"), "--dev", "--auth-default", "on"],
                              capture_output=True, text=True, timeout=30)
        self.assertEqual(done.returncode, 2)
        self.assertIn("would admit nobody", done.stderr)


if __name__ == "__main__":
    harness.start()
    unittest.main()
