#!/usr/bin/env python3
"""One tenant floods three nodes, and a quiet one must notice no failure. Its requests have 2 s, and
its lease 3 s."""

import time
import unittest

import harness
import tenant_rig

FLOOD_SECONDS = 6


class Floods(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = tenant_rig.start_cluster(cls.addClassCleanup, 3, "--memory", "1GiB")

    def check(self, mode):
        loads = {}
        for name in "quiet", mode:
            self.cluster.kvctl("tenant", "create", f"{mode}-{name}")
            self.addCleanup(self.cluster.kvctl, "tenant", "drop", f"{mode}-{name}", "--yes",
                            "--purge")
            loads[name] = tenant_rig.Load(self.addCleanup, name, "-at-least", "21",
                                          *self.cluster.load_options(f"{mode}-{name}"))
        time.sleep(FLOOD_SECONDS)
        # On a slow machine the flood lasts longer.
        flood, quiet = loads[mode].finish(), loads["quiet"].finish()
        print(mode, quiet, flood)
        self.assertEqual(quiet["failed"], {})
        self.assertEqual(quiet["event"]["count"], quiet["put"]["count"])
        self.assertGreater(quiet["put"]["count"], 25 * FLOOD_SECONDS)
        self.assertGreater(flood["flood"]["count"], 20)

    def test_lists(self):
        self.check("lists")

    def test_large_writes(self):
        self.check("writes")

    def test_slow_watches(self):
        self.check("watches")

    def test_small_writes(self):
        self.check("small")

    def test_short_leases(self):
        self.check("leases")


if __name__ == "__main__":
    harness.start()
    unittest.main()
