#!/usr/bin/env python3
"""Watches of both Python clients, and the manual's recipes, against real nodes.

usage: watch_test.py BIN_DIRECTORY [TEST...]
"""

import asyncio
import concurrent.futures
import os
import re
import signal
import subprocess
import sys
import threading
import unittest
import unittest.mock

from support import REPOSITORY, SOURCE, ClientTest, async_client, flotilla, harness, run, unwrapped

from flotilla import Delete, Put, WatchEvent
from proxy import Proxy

MIB = 1 << 20


def setUpModule():
    ClientTest.cluster = harness.start_cluster(unittest.addModuleCleanup, 1)


def next_batch(watch):
    batch = watch.poll(30)
    assert batch is not None, "no batch within 30 s"
    return batch


def events(watch, count):
    found = []
    while len(found) < count:
        found += next_batch(watch).events
    return found


def keys(watch, count):
    return [event.key.decode() for event in events(watch, count)]


class CuttingProxy(Proxy):
    """Breaks a watch's stream once, after the first update for which `cut_after` is true."""

    def __init__(self, target, cut_after):
        super().__init__(target)
        self.cut_after = cut_after

    def _relay(self, method, requests, context):
        for response in super()._relay(method, requests, context):
            if not method.endswith("/Watch") or not self.cut_after:
                yield response
                continue
            kind = flotilla._proto.message_class("WatchResponse")
            for update in kind.FromString(response).updates:
                yield kind(updates=[update]).SerializeToString()
                if self.cut_after(update):
                    self.cut_after = None
                    return


class Watches(ClientTest):
    def test_key_prefix_range_and_keyspace(self):
        client = self.client
        client.put("a", "before")
        watches = [client.watch("a"), client.watch(prefix="a"), client.watch(start="ab", end="z"),
                   client.watch()]
        for key in ("z", "ab", "n", "a"):
            client.put(key, "v")
        for watch, expected in zip(watches, ("a", "ab a", "ab n", "z ab n a")):
            self.assertEqual(keys(watch, len(expected.split())), expected.split())
            self.assertIsNone(watch.poll())

    def test_events_from_a_timestamp_with_previous_values(self):
        client = self.client
        first = client.put("a", "")
        both = client.batch([Delete("a"), Put("z", "1")]).version
        client.put("z", "2", ttl=0.05)
        with client.watch(after_timestamp=first, previous_values=True) as watch:
            deleted, put, short, expired = events(watch, 4)
        self.assertEqual([deleted, put], [WatchEvent("deleted", b"a", None, both, None, b"", first),
                                          WatchEvent("put", b"z", b"1", both)])
        self.assertEqual((short.previous_value, expired.kind), (b"1", "expired"))
        self.assertIsNotNone(short.expires_at)
        batch = flotilla.WatchBatch([deleted, put, short], short.timestamp, False, 0)
        self.assertEqual(batch.transactions(), [[deleted, put], [short]])

    def test_an_empty_snapshot_is_reported(self):
        with self.client.watch(snapshot=True) as watch:
            self.assertTrue(watch.in_snapshot)
            while watch.in_snapshot:
                batch = next_batch(watch)
                self.assertEqual((batch.snapshot, batch.events), (True, []))

    def test_a_position_covers_only_what_was_returned(self):
        client = self.client
        with client.watch(prefix="k") as watch:
            client.put("k1", "v")
            self.assertEqual(keys(watch, 1), ["k1"])
            with client.watch(prefix="k") as other:
                client.put("k2", "v")
                events(other, 1)
            position = watch.position
        self.assertEqual(keys(self.connect().watch(prefix="k", position=position), 1), ["k2"])
        for wrong in ({"prefix": ""}, {"key": "k"}, {"prefix": "k", "keyspace": "default"},
                      {"prefix": "k", "after_timestamp": 1}):
            self.assertRaises(flotilla.BadRequestError, client.watch, position=position, **wrong)
        for corrupt in ("", "é", position[:-8], position[:9] + "AAAA" + position[13:]):
            self.assertRaises(flotilla.BadRequestError, client.watch, prefix="k", position=corrupt)

    def test_a_position_is_refused_by_a_later_keyspace_of_the_same_name(self):
        for per_shard in (False, True):
            with self.client.watch(per_shard=per_shard) as watch:
                position = watch.position
            self.client.drop_keyspace(self.keyspace)
            self.client.create_keyspace(self.keyspace, split_keys=["m"])
            with self.assertRaisesRegex(flotilla.TimestampTooOldError, "was dropped"):
                self.client.watch(position=position)

    def test_a_position_is_refused_by_another_cluster(self):
        other = harness.start_cluster(self.addCleanup, 1)
        with flotilla.Client(other.endpoints()) as there, there.watch(keyspace="default") as watch:
            position = watch.position
        with self.assertRaisesRegex(flotilla.TimestampTooOldError, "another cluster"):
            self.client.watch(keyspace="default", position=position)

    def test_per_shard_with_a_snapshot(self):
        self.client.batch([Put("a", "1"), Put("z", "1")])
        with self.client.watch(per_shard=True, snapshot=True) as watch:
            self.assertEqual((watch.parts, sorted(keys(watch, 2))), (2, ["a", "z"]))
            while watch.in_snapshot:
                self.assertEqual(next_batch(watch).events, [])
            position = watch.position
        self.client.batch([Put("b", "1"), Put("y", "1")])
        with self.client.watch(position=position) as watch:
            batches = [next_batch(watch), next_batch(watch)]
        self.assertEqual({one.part: one.events[0].key for one in batches}, {0: b"b", 1: b"y"})

    def cut(self, cut_after):
        proxy = CuttingProxy(self.cluster.endpoints(), cut_after)
        self.addCleanup(proxy.close)
        return proxy, self.connect(proxy.address)

    def test_a_stream_that_breaks_within_a_transaction_or_a_snapshot(self):
        names = [f"{side}{i:02}" for side in "az" for i in range(12)]
        proxy, client = self.cut(lambda update: update.events.fragment)
        with client.watch() as watch:
            self.client.batch([Put(name, bytes(MIB // 4)) for name in names])
            self.assertEqual([event.key.decode() for event in next_batch(watch).events], names)
        self.assertEqual(len(proxy.requests("Watch")), 2)
        proxy, client = self.cut(lambda update: update.events.HasField("snapshot_from"))
        with client.watch(snapshot=True) as watch:
            self.client.put("b", "later")
            self.assertEqual(keys(watch, len(names) + 1), [*names, "b"])
        self.assertEqual(len(proxy.requests("Watch")), 2)

    @unittest.mock.patch("flotilla._watch._QUEUE_BYTES_MAX", 1)
    def test_a_watch_that_is_not_read_stops_reading(self):
        names = [f"k{i:02}" for i in range(20)]
        with self.client.watch() as slow, self.client.watch() as fast:
            for name in names:
                self.client.put(name, "v")
                self.assertEqual(keys(fast, 1), [name])
            self.assertEqual(len(unwrapped(slow)._state._queue._entries), 1)
            self.assertEqual(keys(slow, len(names)), names)

    def test_mistakes(self):
        client = self.client
        for kind, options in (
                (TypeError, {"key": 1}), (TypeError, {"position": 5}),
                (flotilla.BadRequestError, {"key": ""}),
                (flotilla.BadRequestError, {"key": "k", "prefix": "k"}),
                (flotilla.BadRequestError, {"checkpoint_interval": 0.1}),
                (flotilla.BadRequestError, {"after_timestamp": 2**62}),
                (flotilla.BadRangeError, {"start": "z", "end": "a"}),
                (flotilla.KeyspaceNotFoundError, {"keyspace": "missing"})):
            with self.subTest(options), self.assertRaises(kind):
                client.watch(**options).poll(10)
        dead = self.connect(f"127.0.0.1:{harness.free_ports(1)[0]}")
        self.assertRaises(flotilla.UnreachableError, dead.watch, timeout=0.1)

    def test_closing(self):
        closed, orphan = self.client.watch(), self.client.watch()
        with concurrent.futures.ThreadPoolExecutor(2) as pool:
            readers = [pool.submit(list, watch) for watch in (closed, orphan)]
            closed.close()
            self.assertEqual(readers[0].result(10), [])
            self.assertRaises(flotilla.RequestCancelledError, closed.poll)
            self.client.close()
            self.assertIsInstance(readers[1].exception(10), flotilla.RequestCancelledError)

    def test_a_watch_that_is_dropped_ends(self):
        running = unwrapped(self.client)._state.background._stops
        watch = self.client.watch()
        self.assertEqual(len(running), 1)
        del watch
        harness.wait_for("the watch to end", lambda: self.client.timestamp() and not running, 10)


class AsyncWatches(Watches):
    make = async_client

    def test_cancelling_a_wait_loses_nothing(self):
        client = self.client.target

        async def main():
            async with client.watch("k") as watch:
                with self.assertRaises(asyncio.TimeoutError):
                    await asyncio.wait_for(watch.__anext__(), 0.01)
                version = await client.put("k", "v")
                self.assertEqual((await watch.poll(30)).events[0].timestamp, version)

        run(main())


class Once(ClientTest):
    def test_checkpoints_and_then_a_permanent_error(self):
        with self.client.watch(checkpoints=True) as watch:
            start = watch.checkpoint
            batch = next_batch(watch)
            self.assertEqual((batch.events, batch.checkpoint), ([], watch.checkpoint))
            self.assertGreaterEqual(batch.checkpoint, start)
            self.client.drop_keyspace(self.keyspace)
            with self.assertRaises(flotilla.KeyspaceNotFoundError):
                for _ in range(30):
                    next_batch(watch)

    def test_the_recipes_of_the_manual(self):
        """Each is a program, and `# prints` comments give its output."""
        text = (REPOSITORY / "docs/recipes.md").read_text()
        programs = re.findall(r"```python\n(.*?)```", text, re.S)
        self.assertEqual(len(programs), 4)

        def check(program):
            result = subprocess.run(
                [sys.executable, "-c", program.replace("127.0.0.1:7101", self.cluster.endpoints())],
                capture_output=True, text=True, timeout=60,
                env={**os.environ, "PYTHONPATH": str(SOURCE)})
            self.assertEqual((result.stderr, result.stdout.splitlines()),
                             ("", re.findall(r"# prints (.*)", program)))

        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            list(pool.map(check, programs))

    def test_the_recipes_candidate_campaigns_again_after_losing_its_lease(self):
        recipe = {"flotilla": flotilla}
        text = (REPOSITORY / "docs/recipes.md").read_text()
        exec(re.search(r"def campaign.*?\n\n", text, re.S)[0], recipe)
        stop = threading.Event()
        with (flotilla.Client(self.cluster.endpoints(), keyspace=self.keyspace) as client,
              concurrent.futures.ThreadPoolExecutor(1) as pool):
            def holder():
                return client.describe_lock("scheduler").holder

            campaign = pool.submit(recipe["campaign"], client, "ada", stop)
            try:
                client.revoke_lease(harness.wait_for("a leader", holder).lease_id)
                harness.wait_for("a leader again", holder)
            finally:
                stop.set()
            campaign.result()


class Mirror:
    """A copy of a keyspace. Each event must continue its key's history, and its part's order."""

    def __init__(self, client, per_shard):
        self.watch = client.watch(snapshot=True, previous_values=True, per_shard=per_shard,
                                  checkpoints=True)
        self.rows = {}
        self.checkpoints = {}

    def follow(self, test, until):
        for _ in range(100_000):
            if not self.watch.in_snapshot and self.watch.checkpoint >= until:
                return
            batch = next_batch(self.watch)
            order = [event.timestamp for event in batch.events]
            if not batch.snapshot and order:
                test.assertEqual(order, sorted(order))
                test.assertGreater(order[0], self.checkpoints[batch.part])
                test.assertLessEqual(order[-1], batch.checkpoint)
            self.checkpoints[batch.part] = batch.checkpoint
            for transaction in batch.transactions():
                for event in transaction:
                    test.assertEqual(self.rows.pop(event.key, (None, 0)),
                                     (event.previous_value, event.previous_version))
                    if event.kind == "put":
                        self.rows[event.key] = (event.value, event.timestamp)
                if self.watch.parts == 1 and not batch.snapshot:
                    test.assertEqual(self.rows[b"a"], self.rows[b"z"], "half of a transaction")
        test.fail("the mirror did not catch up")


class Failures(unittest.TestCase):
    def test_mirrors_equal_their_source_after_kills_a_pause_and_splits(self):
        cluster = harness.start_cluster(self.addCleanup, 3)
        first, second, third = cluster.nodes

        def connect(make, nodes):
            client = make(cluster.endpoints(nodes), keyspace="source", timeout=60,
                          stall_timeout=0.3)
            self.addCleanup(client.close)
            return client

        source = connect(flotilla.Client, [third, second, first])
        source.create_keyspace("source", split_keys=["m"])
        versions = [source.batch([Put("a", "0"), Put("z", "0")]).version]
        mirrors = [Mirror(connect(make, cluster.nodes), per_shard)
                   for make in (flotilla.Client, async_client) for per_shard in (False, True)]
        stop = threading.Event()

        def write():
            for i in range(1, 100_000):
                if stop.is_set():
                    return
                versions.append(source.batch([
                    Put("a", str(i)), Put("z", str(i)), Put(f"{'cgpt'[i % 4]}{i % 23}", str(i)),
                    Delete(f"{'gptc'[i % 4]}{i % 17}")]).version)

        def catch_up():
            goal = len(versions) + 10
            harness.wait_for("more writes", lambda: len(versions) >= goal or writer.done())
            until = versions[-1]
            for mirror in mirrors:
                mirror.follow(self, until)

        def split(index, key):
            shards = cluster.json("--keyspace", "source", "shard", "list")["shards"]
            cluster.kvctl("--keyspace", "source", "shard", "split", str(shards[index]["group_id"]),
                          "--at", key)

        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            writer = pool.submit(write)
            try:
                split(0, "e")
                catch_up()
                # Only the missing checkpoints tell the watches to leave this node.
                first.send(signal.SIGSTOP)
                catch_up()
                first.end()
                cluster.start(first)
                cluster.wait_ready()
                split(-1, "r")
                second.end()
                catch_up()
            finally:
                stop.set()
            writer.result()
        expected = {row.key: (row.value, row.version) for row in source.scan()}
        for mirror in mirrors:
            mirror.follow(self, versions[-1])
            self.assertEqual(mirror.rows, expected)


if __name__ == "__main__":
    harness.start()
    unittest.main()
