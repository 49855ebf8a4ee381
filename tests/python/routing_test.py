#!/usr/bin/env python3
"""Both Python clients batch concurrent calls, and send them to the leaders of their shards.

usage: routing_test.py BIN_DIRECTORY [TEST...]
"""

import asyncio
import concurrent.futures
import contextlib
import signal
import threading
import unittest
import unittest.mock

from support import ClientTest, async_client, flotilla, harness, run

from flotilla import _pipeline, _transport
from flotilla._hash import xxh64
from proxy import Proxy

KEYS = [f"{letter}{number}".ljust(number * 9, "-") for letter in "az" for number in range(10)]


def setUpModule():
    ClientTest.cluster = cluster = harness.Measurement()
    cluster.FLAGS = (*harness.TOLERATE_SLOW_DISK, "--balance", "false")
    cluster.setUp()
    unittest.addModuleCleanup(cluster.doCleanups)
    cluster.form(3)


class Routing(ClientTest):
    def lead(self, keyspace, *nodes):
        """The nodes take turns at leading the keyspace's shards."""
        shards = self.cluster.json("shard", "list", "--keyspace", keyspace)["shards"]
        for number, shard in enumerate(shards):
            node_id = int(nodes[number % len(nodes)].metric("flotilla_node_id"))
            self.cluster.kvctl("leader", "transfer", "--group", shard["group_id"], str(node_id))

    def received(self, client, keys=KEYS, **options):
        """Writes and reads the keys. Returns how many of those requests each node got."""
        def counts():
            return [node.metric("flotilla_pipelined_requests_total") or 0
                    for node in self.cluster.nodes]

        before = counts()
        for key in keys:
            client.put(key, key, **options)
            self.assertEqual(client.get(key, **options).value, key.encode())
        return [after - earlier for after, earlier in zip(counts(), before)]

    def wait_until_received(self, client, expected, **options):
        harness.wait_for(f"the nodes to get {expected} requests",
                         lambda: self.received(client, **options) == expected)

    def test_requests_follow_leaders_and_splits(self):
        first, second, third = self.cluster.nodes
        self.lead(self.keyspace, second, third)
        client = self.connect(first.address)
        self.wait_until_received(client, [0, 20, 20])
        self.lead(self.keyspace, first, second)
        self.wait_until_received(client, [20, 20, 0])
        last = self.cluster.json("shard", "list", "--keyspace", self.keyspace)["shards"][-1]
        self.cluster.kvctl("shard", "split", last["group_id"], "--at", "z5")
        self.lead(self.keyspace, first, second, third)
        self.wait_until_received(client, [20, 10, 10])

    def test_hash_keyspaces(self):
        name = f"{self.keyspace}-hash"
        self.cluster.kvctl("keyspace", "create", name, "--partitioning", "hash", "--shards", "2")
        self.lead(name, *self.cluster.nodes[1:])
        upper = 2 * sum(xxh64(key.encode()) >> 63 for key in KEYS)
        self.wait_until_received(self.connect(self.cluster.nodes[0].address),
                                 [0, 40 - upper, upper], keyspace=name)
        for key in KEYS:
            slot = self.cluster.json("shard", "explain", "--keyspace", name, key)["slot"]
            self.assertEqual(xxh64(key.encode()) >> 48, int(slot))

    def test_transactions_go_to_a_known_leader(self):
        first, second, third = self.cluster.nodes
        client = self.connect(first.address)

        def coordinator(txn, key="k"):
            txn.put(key, "v")
            return getattr(txn, "target", txn)._state._link[0].address

        name = f"{self.keyspace}-one"
        self.client.create_keyspace(name)
        self.lead(name, second)
        harness.wait_for("a transaction at the leader",
                         lambda: client.transact(coordinator, keyspace=name) == second.address)

        self.lead(self.keyspace, second, third)
        for key, leader in ("a", second), ("z", third), ("a", second):
            harness.wait_for(f"a transaction at the leader of {key}", lambda: client.transact(
                lambda txn: coordinator(txn, key)) == leader.address, 20)

        endpoints = getattr(client, "target", client)._state.endpoints
        released = self.enterContext(unittest.mock.patch.object(
            endpoints, "release", wraps=endpoints.release))

        def executing_node(key):
            client.execute(success=[flotilla.Put(key, "v")])
            return released.call_args.args[0].address

        harness.wait_for("one-request transactions at the leaders", lambda: [
            executing_node(key) for key in "az"] == [second.address, third.address])

    def test_routing_can_be_turned_off(self):
        self.lead(self.keyspace, self.cluster.nodes[1])
        client = self.connect(self.cluster.nodes[0].address, route_to_leaders=False)
        self.assertEqual(self.received(client, 3 * KEYS), [120, 0, 0])

    def redirect(self, client, node, address):
        """From now on, the node's address leads the client elsewhere. Returns the attempts."""
        endpoints = getattr(client, "target", client)._state.endpoints
        connect, attempts = endpoints._connect, []

        def redirected(wanted):
            attempts.append(wanted)
            return connect(address if wanted == node.address else wanted)

        endpoints._connect = redirected
        return attempts

    def test_a_leader_whose_address_leads_elsewhere_gets_requests_through_an_endpoint(self):
        first, second, _ = self.cluster.nodes
        self.lead(self.keyspace, second)
        foreign = harness.start_cluster(self.addCleanup, 1)
        for address in foreign.endpoints(), f"127.0.0.1:{harness.free_ports(1)[0]}":
            client = self.connect(first.address)
            attempts = self.redirect(client, second, address)
            harness.wait_for("a second attempt to connect", lambda: self.assertEqual(
                self.received(client), [40, 0, 0]) or attempts.count(second.address) > 1)
        self.assertFalse(foreign.nodes[0].metric("flotilla_pipelined_requests_total"))

    @unittest.mock.patch("flotilla._pipeline.IDLE_SECONDS", 0.05)
    def test_another_cluster_takes_a_leaders_address_while_the_client_is_idle(self):
        first, second, _ = self.cluster.nodes
        self.lead("default", second)
        client = self.connect(first.address, timeout=60)
        self.wait_until_received(client, [0, 40, 0], keyspace="default")
        background = getattr(client, "target", client)._state.background
        harness.wait_for("the streams to end", lambda: not background._stops)
        second.end()
        self.addCleanup(self.cluster.wait_ready)
        self.addCleanup(self.cluster.start, second)
        foreign = harness.Measurement()
        foreign.setUp()
        self.addCleanup(foreign.doCleanups)
        with unittest.mock.patch.object(harness, "free_ports", return_value=[
                int(address.rpartition(":")[2]) for address in (second.address, second.http)]):
            foreign.form(1)
        client.status()  # gRPC notices the closed connection only while it polls.
        client.put("k", "ours", keyspace="default")
        self.assertEqual(foreign.rows(), {})
        self.assertEqual(self.cluster.rows("k", nodes=[first]), {"k": "ours"})

    def test_a_frozen_leader_is_left_and_each_write_applies_once(self):
        first, second, _ = self.cluster.nodes
        self.lead(self.keyspace, second)
        client = self.connect(first.address, stall_timeout=0.3, timeout=60)
        self.wait_until_received(client, [0, 40, 0])
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            counts = pool.map(lambda n: [client.increment(f"n{n}") for _ in range(60)], range(8))
            harness.wait_for("the first increments", lambda: client.get("n0"), pause=0.001)
            second.send(signal.SIGSTOP)
            try:
                self.assertEqual(list(counts), 8 * [list(range(1, 61))])
            finally:
                second.send(signal.SIGCONT)
        self.cluster.healthy_status()


class AsyncRouting(Routing):
    make = async_client

    def test_calls_that_are_cancelled_early_leave_a_frozen_endpoint(self):
        first, second, _ = self.cluster.nodes
        self.lead(self.keyspace, second)
        client = self.connect([first.address, second.address], stall_timeout=1,
                              route_to_leaders=False)
        client.put("k", "v")

        def get_in_time():
            with contextlib.suppress(asyncio.TimeoutError):
                return run(asyncio.wait_for(client.target.get("k"), 0.4))

        first.send(signal.SIGSTOP)
        try:
            harness.wait_for("a get to succeed", get_in_time, 30)
        finally:
            first.send(signal.SIGCONT)
        self.cluster.healthy_status()

    def test_calls_that_are_cancelled_early_also_leave_a_frozen_leader(self):
        first, second, _ = self.cluster.nodes
        self.lead(self.keyspace, second)
        client = self.connect(first.address, stall_timeout=2)
        self.wait_until_received(client, [0, 40, 0])

        def put_in_time():
            with contextlib.suppress(asyncio.TimeoutError):
                return run(asyncio.wait_for(client.target.put("k", "v"), 0.4))

        second.send(signal.SIGSTOP)
        try:
            harness.wait_for("a put to succeed", put_in_time, 30)
        finally:
            second.send(signal.SIGCONT)
        self.cluster.healthy_status()
        self.lead(self.keyspace, second)
        self.wait_until_received(client, [0, 40, 0])


class Batching(ClientTest):
    def at_once(self, client, calls):
        """Returns the results and exceptions of (method, arguments...)."""
        with concurrent.futures.ThreadPoolExecutor(32) as pool:
            futures = [pool.submit(getattr(client, name), *rest) for name, *rest in calls]
        return [one.exception() or one.result() for one in futures]

    def test_concurrent_calls_share_messages_and_get_their_own_results(self):
        messages = []

        def counting(*arguments):
            messages.append(_transport.merged(*arguments))
            return messages[-1]

        for module in "_blocking", "_asyncio_transport":
            self.enterContext(unittest.mock.patch(f"flotilla.{module}.merged", counting))
        values = [str(n).encode() * (20_000 if n % 100 == 0 else 1) for n in range(500)]
        self.at_once(self.client, [("put", f"k{n}", one) for n, one in enumerate(values)])
        found = self.at_once(self.client, [("get", f"k{n}") for n in range(500)]
                             + [("delete_range", "z", "a"), ("get", "missing")])
        self.assertEqual([one.value for one in found[:500]], values)
        self.assertIsInstance(found[500], flotilla.BadRangeError)
        self.assertIsNone(found[501])
        requests = [len(_pipeline.message_class("PipelineRequest").FromString(one).requests)
                    for one in messages]
        self.assertGreater(sum(requests), max(500, 1.5 * len(messages)))

    def streams(self):
        """Returns the list of the shared streams that are opened from now on."""
        opened, make = [], _pipeline._SharedStream

        def recording(*arguments):
            opened.append(make(*arguments))
            return opened[-1]

        self.enterContext(unittest.mock.patch("flotilla._pipeline._SharedStream", recording))
        return opened

    @unittest.mock.patch("flotilla._pipeline.IDLE_SECONDS", 60)
    def test_a_single_caller_gets_a_stream_only_after_many_requests(self):
        streams = self.streams()
        client = self.connect(self.cluster.nodes[0].address, route_to_leaders=False)
        for expected in 0, 1:
            for number in range(_pipeline.LONE_REQUESTS_MAX // 2):
                client.put("k", str(number))
                self.assertEqual(client.get("k").value, str(number).encode())
            self.assertEqual(len(streams), expected)

    @unittest.mock.patch("flotilla._pipeline.IDLE_SECONDS", 60)
    def test_a_single_caller_that_may_fork_gets_no_stream(self):
        streams = self.streams()
        client = self.connect(self.cluster.nodes[0].address, route_to_leaders=False)
        client.put("k", "v")
        with unittest.mock.patch.dict("os.environ", GRPC_ENABLE_FORK_SUPPORT="1"):
            for _ in range(2 * _pipeline.LONE_REQUESTS_MAX):
                self.assertEqual(client.get("k").value, b"v")
        self.assertEqual(streams, [])

    def test_optimistic_transactions_share_a_stream_and_end_separately(self):
        streams = self.streams()
        with contextlib.ExitStack() as stack:
            for number in range(50):
                txn = stack.enter_context(self.client.transaction())
                txn.put(f"k{number}", str(number))
                self.assertIsNone(txn.get(f"k{number}x"))
                if number % 2:
                    txn.rollback()
            self.assertTrue(self.client.execute(success=[flotilla.Put("z", "z")]).succeeded)
        self.assertEqual(len(streams), 1)
        self.assertEqual(self.contents(), {"z": "z"} | {f"k{n}": str(n) for n in range(0, 50, 2)})

    def test_an_interrupted_transaction_frees_its_locks_and_spares_the_others(self):
        with self.client.transaction() as other:
            other.put("z", "kept")
            with self.assertRaises(KeyboardInterrupt), self.client.transaction() as txn:
                txn.get("a", lock=flotilla.Lock.UPDATE)
                raise KeyboardInterrupt
            self.client.put("a", "free", timeout=5)
        self.assertEqual(self.contents(), {"a": "free", "z": "kept"})

    @unittest.mock.patch("flotilla._pipeline.IDLE_SECONDS", 0.05)
    def test_an_abandoned_transaction_does_not_keep_its_stream(self):
        streams = self.streams()
        self.client.transaction(timeout=1).get("a")
        harness.wait_for("the end of the stream", lambda: streams[0].ended)

    def test_a_broken_stream_repeats_no_write(self):
        proxy = Proxy(self.cluster.nodes[0].address)
        self.addCleanup(proxy.close)
        client = self.connect(proxy.address, route_to_leaders=False, timeout=60)
        proxy.lose["compare_and_set"] = 6
        self.assertEqual(self.at_once(client, [("increment", f"n{n}") for n in range(200)]),
                         200 * [1])
        self.assertGreater(len(proxy.requests("compare_and_set")), 206)

    @unittest.mock.patch("flotilla._pipeline.IDLE_SECONDS", 0.05)
    def test_an_unused_stream_is_closed(self):
        self.at_once(self.client, [("get", "k")] * 100)
        background = getattr(self.client, "target", self.client)._state.background
        harness.wait_for("the stream and its threads to end", lambda: not background._stops and all(
            one.name != "flotilla-stream" for one in threading.enumerate()))
        self.assertEqual(self.at_once(self.client, [("get", "k")] * 100), [None] * 100)


class AsyncBatching(Batching):
    make = async_client

    def at_once(self, client, calls):
        async def main():
            return await asyncio.gather(
                *(getattr(client.target, name)(*rest) for name, *rest in calls),
                return_exceptions=True)
        return run(main())

    def test_close_returns_after_transactions_were_cancelled_at_any_step(self):
        async def cancel_and_close(pessimistic):
            client = flotilla.AsyncClient(self.cluster.endpoints())
            await client.get("k")
            for turns in range(30):
                task = asyncio.create_task(
                    client.transact(lambda txn: txn.put("k", "v"), pessimistic=pessimistic))
                for _ in range(turns % 10):
                    await asyncio.sleep(0)
                task.cancel()
                await asyncio.gather(task, return_exceptions=True)
                await asyncio.sleep(0.005)
            return await asyncio.wait([asyncio.create_task(client.close())], timeout=10)

        for pessimistic in False, True:
            self.assertEqual(asyncio.run(cancel_and_close(pessimistic))[1], set())


if __name__ == "__main__":
    harness.start()
    unittest.main(verbosity=2)
