#!/usr/bin/env python3
"""Reads from disk, and writes that outrun the disk, on a real node.

usage: ops_cold_data_test.py BIN_DIRECTORY [TEST...]
"""

import concurrent.futures
import os
import signal
import sys
import time
import unittest

import harness
from harness import wait_for

sys.dont_write_bytecode = True
sys.path.insert(0, str(harness.REPOSITORY / "tests/python"))
from support import flotilla  # noqa: E402

harness.start()


def key(number):
    return b"%05d" % number


class OneNode(harness.Cluster):
    def connect(self):
        return self.enterContext(flotilla.Client(self.endpoints(), timeout=60))


class HangingReads(OneNode):
    FLAGS = ("--threads", "1", *harness.TOLERATE_SLOW_DISK)
    ROWS, VALUE, LARGE = 4000, bytes(1000), os.urandom(1 << 20)

    def setUp(self):
        """Leaves all rows in tables, and the caches empty."""
        super().setUp()
        self.hangs = self.directory / "hangs"
        self.form(1, env=lambda _: {"LD_PRELOAD": str(harness.library("disk_faults")),
                                    "READS_HANG": str(self.hangs)})
        self.client = self.connect()
        for first in range(0, self.ROWS, 500):
            self.client.batch([flotilla.Put(key(first + i), self.VALUE) for i in range(500)])
        self.client.put(b"large", self.LARGE)
        self.kvctl("group", "snapshot", "2")
        self.nodes[0].end(signal.SIGTERM)
        self.start(self.nodes[0])
        self.wait_ready()
        self.pool = self.enterContext(concurrent.futures.ThreadPoolExecutor(16))
        self.addCleanup(self.hangs.unlink, missing_ok=True)

    def waiting_reads(self):
        met = self.hangs.with_suffix(".met")
        return met.stat().st_size if met.exists() else 0

    def promptly(self, function, *arguments):
        return self.pool.submit(function, *arguments).result(timeout=10)

    def test_they_wait_together_and_hold_up_nothing_else(self):
        client = self.client
        client.get(key(0))
        self.hangs.touch()

        def locking_get(number):
            with client.transaction(pessimistic=True) as txn:
                return txn.get(key(number), lock=flotilla.Lock.UPDATE).value

        kinds = (
            lambda number: client.get(key(number)).value,
            lambda number: client.get(key(number), consistency=flotilla.Consistency.EVENTUAL).value,
            lambda number: client.batch_get([key(0), key(number)])[1].value,
            lambda number: next(iter(client.scan(start=key(number), limit=2))).value,
            locking_get)
        cold = [self.pool.submit(kind, 300 * (i + 1)) for i, kind in enumerate(2 * kinds)]
        wait_for("all reads to reach the disk", lambda: self.waiting_reads() == len(cold), 20)
        self.assertEqual(self.promptly(client.get, key(0)).value, self.VALUE)
        self.promptly(client.put, b"new", b"1")
        self.assertEqual(self.promptly(client.get, b"new").value, b"1")
        self.assertTrue(self.nodes[0].ready())
        self.assertEqual([read.done() for read in cold], [False] * len(cold))
        self.hangs.unlink()
        self.assertEqual([read.result(timeout=20) for read in cold], [self.VALUE] * len(cold))

    def test_a_large_value_is_read_from_disk_only_once(self):
        self.hangs.touch()
        first = self.pool.submit(self.client.get, b"large")
        wait_for("the read to reach the disk", self.waiting_reads, 20)
        self.hangs.unlink()
        first.result(timeout=20)
        self.hangs.touch()
        self.assertEqual(self.promptly(self.client.get, b"large").value, self.LARGE)


class Overload(OneNode):
    FLAGS = ("--memtable", "4MiB", "--compaction-rate", "4MiB", *harness.TOLERATE_SLOW_DISK)

    def test_writes_slow_down_and_do_not_stop(self):
        self.form(1)
        client, node, value = self.connect(), self.nodes[0], os.urandom(32 << 10)
        began = time.monotonic()
        for number in range(1000):
            client.put(key(number), value)
        self.assertGreater(time.monotonic() - began, 3)
        self.assertGreater(node.metric('flotilla_kv_write_stalls_total'), 0)
        self.assertNotIn("writes are stalled", node.log())


if __name__ == "__main__":
    unittest.main()
