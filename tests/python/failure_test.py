#!/usr/bin/env python3
"""Both Python clients under lost responses, dead and hanging nodes, and a killed leader.

usage: failure_test.py BIN_DIRECTORY [TEST...]
"""

import asyncio
import concurrent.futures
import itertools
import signal
import socket
import threading
import time
import unittest
import unittest.mock

from support import SHORT, ClientTest, async_client, flotilla, harness, run

from flotilla import Condition, Put
from proxy import Proxy, error_status


def setUpModule():
    ClientTest.cluster = harness.start_cluster(unittest.addModuleCleanup, 1)


def add_one(txn, key="n"):
    entry = txn.get(key)
    txn.put(key, str(int(entry.value) + 1 if entry else 1))


class Proxied(ClientTest):
    def setUp(self):
        super().setUp()
        self.proxy = Proxy(self.cluster.endpoints())
        self.addCleanup(self.proxy.close)
        self.proxied = self.connect(self.proxy.address)


class LostMessages(Proxied):
    def test_a_write_applies_once(self):
        self.proxy.lose["compare_and_set"] = 2
        self.assertEqual(self.proxied.increment("n"), 1)
        self.assertEqual(len(self.proxy.requests("compare_and_set")), 3)
        self.proxy.lose["delete"] = 1
        self.assertTrue(self.proxied.delete("n"))
        self.assertEqual([one.kind for one in self.client.history("n")], ["deleted", "put"])

    def test_without_request_ids_it_applies_twice(self):
        """Shows that the test above can fail."""
        self.proxy.strip_request_ids = True
        self.proxy.lose["compare_and_set"] = 2
        self.assertEqual(self.proxied.increment("n"), 2)

    def test_a_batch_across_shards_applies_once(self):
        self.proxy.lose["batch"] = 1
        self.proxied.batch([Put(key, "v", condition=Condition.absent()) for key in "az"])
        self.assertEqual(len(self.proxy.requests("batch")), 2)

    def test_a_write_in_doubt_is_never_reported_as_failed(self):
        self.proxy.lose["put"] = 1
        self.proxy.refuse["put"] = [None] + [error_status("OVERLOADED", 8, "SAFE")] * 1000
        self.assertRaises(flotilla.OutcomeUnknownError, self.proxied.put, "k", "v", timeout=SHORT)
        self.assertEqual(self.contents(), {"k": "v"})

    def test_an_internal_error_leaves_a_write_in_doubt(self):
        self.proxy.refuse["put"] = [error_status("INTERNAL", 13, "NEVER")]
        self.assertRaises(flotilla.OutcomeUnknownError, self.proxied.put, "k", "v")

    def test_an_expired_session_is_replaced_unless_the_write_is_in_doubt(self):
        now = self.client.timestamp()
        expired = error_status("SESSION_EXPIRED", 9, "NEVER", timestamp=str(now))
        self.proxy.refuse["put"] = [expired]
        self.proxied.put("k", "1")
        old, new = (request.header for request in self.proxy.requests("put"))
        self.assertNotEqual(old.client_id, new.client_id)
        self.assertGreaterEqual(new.since, now)
        self.proxy.lose["put"] = 1
        self.proxy.refuse["put"] = [None, expired]
        self.assertRaises(flotilla.OutcomeUnknownError, self.proxied.put, "k", "2")
        self.assertEqual([one.value for one in self.client.history("k")], [b"2", b"1"])

    def test_transact_runs_again_after_a_lost_read(self):
        self.proxy.lose.update(begin=1, get=1)
        self.proxied.transact(add_one)
        self.assertEqual((len(self.proxy.requests("get")), self.contents()), (2, {"n": "1"}))
        self.assertEqual([begin.first_transaction_id > 0 for begin in self.proxy.requests("begin")],
                         [False, False, True])

    def test_transact_does_not_run_again_after_a_lost_commit(self):
        self.proxy.lose["commit"] = 1
        self.assertRaises(flotilla.OutcomeUnknownError, self.proxied.transact, add_one)
        self.assertEqual((len(self.proxy.requests("begin")), self.contents()), (1, {"n": "1"}))
        self.proxy.hold["commit"] = 1
        self.assertRaises(flotilla.OutcomeUnknownError, self.proxied.transact, add_one,
                          timeout=SHORT)
        self.assertEqual((len(self.proxy.requests("begin")), self.contents()), (2, {"n": "2"}))

    def test_repeating_a_lost_commit_does_not_report_a_failure(self):
        self.proxy.lose["commit"] = 1
        txn = self.proxied.transaction()
        txn.put("k", "v")
        for _ in range(2):
            self.assertRaises(flotilla.OutcomeUnknownError, txn.commit)
        self.assertEqual((txn.commit_timestamp, self.contents()), (None, {"k": "v"}))

    def test_requests_without_an_id_are_not_resent(self):
        self.proxy.lose.update(execute=1, DropKeyspace=1)
        with self.assertRaises(flotilla.OutcomeUnknownError):
            self.proxied.execute(success=[Put("k", "v")])
        self.assertEqual(len(list(self.client.history("k"))), 1)
        self.assertRaises(flotilla.OutcomeUnknownError, self.proxied.drop_keyspace, self.keyspace)

    def test_a_scan_continues_after_an_error(self):
        self.client.batch([Put(key, "v") for key in "abc"])
        self.proxy.refuse["scan"] = [None, error_status("FROM_THE_FUTURE", 5, "NEVER", hint="x")]
        rows = self.proxied.scan(page_size=1)
        self.assertEqual(next(rows).key, b"a")
        with self.assertRaises(flotilla.NotFoundError) as caught:
            next(rows)
        self.assertEqual((caught.exception.reason, caught.exception.metadata),
                         ("FROM_THE_FUTURE", {"hint": "x"}))
        self.assertEqual([row.key for row in rows], [b"b", b"c"])

    def test_closing_the_client_leaves_a_write_in_doubt(self):
        self.proxy.hold["put"] = 1
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            write = pool.submit(self.proxied.put, "k", "v", timeout=60)
            self.assertTrue(self.proxy.holding.wait(30))
            self.proxied.close()
            self.assertIsInstance(write.exception(10), flotilla.OutcomeUnknownError)

    def test_a_node_without_a_quorum_is_left(self):
        """It still responds to greetings, but neither to writes nor with timestamps."""
        self.proxy.hold.update(compare_and_set=100, GetTimestamp=100)
        client = self.connect([self.proxy.address, self.cluster.endpoints()], stall_timeout=0.2)
        self.assertEqual(client.increment("n"), 1)
        self.assertTrue(self.proxy.holding.is_set())

    def test_a_lost_quorum_is_reported_rather_than_the_dead_nodes(self):
        self.proxy.hold.update(get=100, GetTimestamp=100)
        dead = f"127.0.0.1:{harness.free_ports(1)[0]}"
        client = self.connect([self.proxy.address, dead], stall_timeout=0.2)
        self.assertRaises(flotilla.NoQuorumError, client.get, "k", timeout=1)


class AsyncLostMessages(LostMessages):
    make = async_client

    @unittest.mock.patch("flotilla._asyncio.IN_FLIGHT_MAX", 1)
    def test_requests_queue_but_not_for_long_behind_a_slow_one(self):
        self.proxy.hold["put"] = 1
        client = self.connect(self.proxy.address, stall_timeout=0.7).target

        async def main():
            slow, queued, patient = (asyncio.ensure_future(client.put(key, "v", timeout=timeout))
                                     for key, timeout in (("a", 60), ("b", 0.1), ("c", 30)))
            await asyncio.wait([queued])
            self.assertIsInstance(queued.exception(), flotilla.DeadlineExceededError)
            await patient
            self.assertTrue(slow.cancel())

        run(main())
        self.assertEqual([put.key for put in self.proxy.requests("put")], [b"a", b"c"])

    def test_a_cancelled_write_releases_its_request_id(self):
        self.proxy.hold["put"] = 1

        async def main():
            task = asyncio.ensure_future(self.proxied.target.put("a", "v"))
            await asyncio.to_thread(self.proxy.holding.wait, 30)
            await self.proxied.target.put("b", "v")
            task.cancel()
            await asyncio.wait([task])
            await self.proxied.target.put("c", "v")

        run(main())
        self.assertEqual([(put.header.sequence, put.header.acknowledged_below)
                          for put in self.proxy.requests("put")], [(1, 1), (2, 1), (3, 3)])


class DeadEndpoints(ClientTest):
    def setUp(self):
        super().setUp()
        self.hanging, self.refusing = (self.socket(listen) for listen in (True, False))

    def socket(self, listen):
        own = socket.socket()
        self.addCleanup(own.close)
        own.bind(("127.0.0.1", 0))
        if listen:
            own.listen()
        return f"127.0.0.1:{own.getsockname()[1]}"

    def test_they_are_skipped(self):
        client = self.connect([self.refusing, self.hanging, self.cluster.endpoints()],
                              stall_timeout=0.15)
        self.assertTrue(client.execute(success=[Put("k", "v")]).succeeded)

    def test_a_write_that_was_never_sent_has_failed(self):
        for endpoint in (self.refusing, self.hanging):
            started = time.monotonic()
            with self.assertRaises(flotilla.UnreachableError) as caught:
                self.connect(endpoint).put("k", "v", timeout=0.2)
            self.assertLess(time.monotonic() - started, 1.5)
            self.assertIn(endpoint, str(caught.exception))

    def test_a_timeout_moves_the_next_call_to_another_node(self):
        client = self.connect([self.hanging, self.cluster.endpoints()], stall_timeout=60)
        self.assertRaises(flotilla.UnreachableError, client.get, "k", timeout=0.1)
        self.assertIsNone(client.get("k"))


class AsyncDeadEndpoints(DeadEndpoints):
    make = async_client


class SlowProbes(Proxied):
    """A timeout that ends during a probe says little about the node."""

    def test_short_timeouts_do_not_make_a_node_unreachable(self):
        other = Proxy(self.cluster.endpoints())
        self.addCleanup(other.close)
        client = self.connect([self.proxy.address, other.address], stall_timeout=60)
        client.put("k", "v")
        self.proxy.hold["get"] = 1
        self.proxy.hold["Pipeline"] = other.hold["Pipeline"] = 10
        # The request itself, the probe of a new connection, and that of the first one.
        for _ in range(3):
            self.assertRaises(flotilla.DeadlineExceededError, client.get, "k", timeout=0.05)
        self.proxy.hold.clear()
        other.hold.clear()
        self.assertEqual(client.get("k").value, b"v")

    def test_a_lasting_silence_does(self):
        client = self.connect(self.proxy.address, stall_timeout=0.5)
        client.put("k", "v")
        self.proxy.hold.update(get=1, Pipeline=100)
        errors = []
        for _ in range(14):
            with self.assertRaises(flotilla.UnavailableError) as caught:
                client.get("k", timeout=0.1)
            errors.append(type(caught.exception))
        # Also after the client has replaced the connection.
        self.assertEqual(set(errors[7:]), {flotilla.UnreachableError})


class AsyncSlowProbes(SlowProbes):
    make = async_client


class Failover(unittest.TestCase):
    """Threads on a Client and tasks on an AsyncClient, which both talk to the leader at first."""

    WORKERS = 3

    @classmethod
    def setUpClass(cls):
        cls.cluster = harness.start_cluster(cls.addClassCleanup, 3)

    def connect(self, **options):
        self.cluster.wait_ready()
        self.leader = self.cluster.wait_for_leader()
        endpoints = self.cluster.endpoints([self.leader, *self.cluster.others(self.leader)])
        clients = [make(endpoints, timeout=60, **options)
                   for make in (flotilla.Client, async_client)]
        for client in clients:
            self.addCleanup(client.close)
        return clients

    def strand(self, pool, make, kind, call):
        """Starts a call that the leader applies, but whose response a proxy withholds."""
        proxy = Proxy(self.leader.address)
        self.addCleanup(proxy.close)
        proxy.hold[kind] = 1
        client = make([proxy.address, *(node.address for node in self.cluster.others(self.leader))],
                      timeout=60, stall_timeout=60)
        self.addCleanup(client.close)
        result = pool.submit(call, client, f"stranded/{kind}/{make.__name__}")
        self.assertTrue(proxy.holding.wait(30))
        return proxy, result

    def test_a_frozen_leader(self):
        clients = self.connect(stall_timeout=0.3)
        transactions = [client.transaction() for client in clients]
        for txn in transactions:
            txn.put("frozen/txn", "v")
        self.leader.send(signal.SIGSTOP)
        self.addCleanup(self.leader.send, signal.SIGCONT)

        def carry_on(client, txn):
            client.put("frozen/put", "v")
            self.assertRaises(flotilla.UnreachableError, txn.get, "k")
            self.assertRaises(flotilla.UnreachableError, txn.commit)

        with concurrent.futures.ThreadPoolExecutor(2) as pool:
            list(pool.map(carry_on, clients, transactions))
        self.assertEqual(len(list(clients[0].history("frozen/put"))), 2)

    def test_a_killed_leader(self):
        blocking, awaited = clients = self.connect()
        blocking.batch([Put(f"row/{i:02}", "old") for i in range(30)])
        scans = [client.scan(prefix="row/", page_size=4) for client in clients]
        rows = [list(itertools.islice(scan, 6)) for scan in scans]
        blocking.batch([Put(f"row/{i:02}", "new") for i in range(40)])
        stop = threading.Event()
        self.addCleanup(stop.set)
        names = [f"{kind}{i}" for kind in ("thread", "task") for i in range(self.WORKERS)]
        increments = {name: [] for name in names}
        committed = {name: [] for name in names}
        unknown = []

        # Each transaction adds one to its worker's total and logs its number under the new total.
        def record(txn, name, number):
            total = int(getattr(txn.get(f"total/{name}"), "value", 0)) + 1
            txn.put(f"total/{name}", str(total))
            txn.put(f"log/{name}/{total:06}", str(number))

        async def record_async(txn, name, number):
            total = int(getattr(await txn.get(f"total/{name}"), "value", 0)) + 1
            await txn.put(f"total/{name}", str(total))
            await txn.put(f"log/{name}/{total:06}", str(number))

        def numbers():
            return itertools.takewhile(lambda _: not stop.is_set(), range(100_000))

        def count(name):
            for _ in numbers():
                increments[name].append(blocking.increment(f"count/{name}"))

        async def count_async(name):
            for _ in numbers():
                increments[name].append(await awaited.target.increment(f"count/{name}"))

        def transact(name):
            for number in numbers():
                try:
                    blocking.transact(lambda txn: record(txn, name, number))
                    committed[name].append(number)
                except flotilla.OutcomeUnknownError:
                    unknown.append((name, number))

        async def transact_async(name):
            for number in numbers():
                try:
                    await awaited.target.transact(lambda txn: record_async(txn, name, number))
                    committed[name].append(number)
                except flotilla.OutcomeUnknownError:
                    unknown.append((name, number))

        def wait_for_progress():
            goals = [(done, len(done) + 5) for done in (*increments.values(), *committed.values())]
            harness.wait_for("every worker to make progress",
                             lambda: any(worker.done() for worker in workers)
                             or all(len(done) >= goal for done, goal in goals))

        with concurrent.futures.ThreadPoolExecutor(4 * self.WORKERS + 4) as pool:
            workers = [pool.submit(work, name) for name in names[:self.WORKERS]
                       for work in (count, transact)]
            workers += [pool.submit(run, work(name)) for name in names[self.WORKERS:]
                        for work in (count_async, transact_async)]
            try:
                wait_for_progress()
                # The workers may be between requests at the kill. These calls certainly are not.
                makers = (flotilla.Client, async_client)
                writes = [self.strand(pool, make, "compare_and_set",
                                      lambda client, key: client.increment(key)) for make in makers]
                commits = [self.strand(pool, make, "commit", lambda client, key: client.transact(
                    lambda txn: add_one(txn, key))) for make in makers]
                self.leader.end(signal.SIGKILL)
                self.addCleanup(self.cluster.start, self.leader)
                for proxy, _ in writes + commits:
                    proxy.close()
                wait_for_progress()
            finally:
                stop.set()
            for worker in workers:
                worker.result()

        self.assertEqual([result.result() for _, result in writes], [1, 1])
        for _, result in commits:
            self.assertIsInstance(result.exception(), flotilla.OutcomeUnknownError)
        self.assertEqual([row.value for row in blocking.scan(prefix="stranded/")], [b"1"] * 4)
        for seen, scan in zip(rows, scans):
            self.assertEqual([(row.key, row.value) for row in (*seen, *scan)],
                             [(b"row/%02d" % i, b"old") for i in range(30)])
        for name in names:
            total = int(blocking.get(f"count/{name}").value)
            self.assertEqual(increments[name], list(range(1, total + 1)))
            logged = [int(row.value) for row in blocking.scan(prefix=f"log/{name}/")]
            self.assertEqual(len(logged), len(set(logged)), "a transaction was applied twice")
            self.assertEqual([number for number in logged if (name, number) not in unknown],
                             committed[name])


if __name__ == "__main__":
    harness.start()
    unittest.main()
