#!/usr/bin/env python3
"""The whole API of both Python clients, and the manual's examples, against a real node.

usage: api_test.py BIN_DIRECTORY [TEST...]
"""

import asyncio
import concurrent.futures
import itertools
import os
import re
import subprocess
import sys
import threading
import time
import unittest
from datetime import datetime, timedelta, timezone

import grpc

from support import REPOSITORY, SHORT, SOURCE, ClientTest, async_client, flotilla, harness, run

from flotilla import (Compare, Condition, Consistency, Delete, DeleteRange, Entry, Get, Isolation,
                      Lock, Put)

KIB = 1 << 10
MIB = 1 << 20


def setUpModule():
    ClientTest.cluster = harness.start_cluster(unittest.addModuleCleanup, 1)


def python(program, **env):
    return subprocess.run([sys.executable, "-c", program], capture_output=True, text=True,
                          timeout=60, env={**os.environ, "PYTHONPATH": str(SOURCE), **env})


class Keys(ClientTest):
    def test_put_get_delete(self):
        client = self.client
        key, value = b"\0k\xff", bytes(range(256))
        self.assertIsNone(client.get(key))
        version = client.put(key, value)
        self.assertEqual(client.get(bytearray(key)), Entry(key, value, version))
        client.put("é", memoryview(b""))
        self.assertEqual([entry and entry.value for entry in client.batch_get(["é", "no", key])],
                         [b"", None, value])
        self.assertEqual(client.batch_get([]), [])
        self.assertEqual([client.delete(key), client.delete(key)], [True, False])
        self.assertEqual([(one.kind, one.value) for one in client.history(key)],
                         [("deleted", b""), ("put", value)])

    def test_history_has_several_pages(self):
        versions = [self.client.put("k", "v") for _ in range(105)]
        self.assertEqual([one.version for one in self.client.history("k")], versions[::-1])

    def test_ttl(self):
        self.client.put("long", "v", ttl=timedelta(hours=1))
        left = self.client.get("long").expires_at - datetime.now(timezone.utc)
        self.assertAlmostEqual(left.total_seconds(), 3600, delta=60)
        self.client.put("short", "v", ttl=0.05)
        harness.wait_for("the key to expire", lambda: self.client.get("short") is None)
        self.assertEqual(self.contents(), {"long": "v"})

    def test_conditions(self):
        client = self.client
        version = client.put("k", "1", condition=Condition.absent())
        for condition in (Condition.absent(), Condition.version_is(version + 1),
                          Condition.value_is("")):
            with self.assertRaises(flotilla.ConditionFailedError) as caught:
                client.put("k", "2", condition=condition)
            self.assertEqual(caught.exception.actual_version, version)
        client.put("k", "", condition=Condition.version_is(version))
        self.assertFalse(client.compare_and_swap("k", None, "3"))
        self.assertTrue(client.compare_and_swap("k", "", "3"))
        with self.assertRaises(flotilla.ConditionFailedError):
            client.delete("k", condition=Condition.value_is("2"))
        self.assertTrue(client.delete("k", condition=Condition.exists()))
        self.assertFalse(client.delete("k", condition=Condition.absent()))
        self.assertTrue(client.compare_and_swap("k", None, "4", ttl=60))
        self.assertIsNotNone(client.get("k").expires_at)
        self.assertTrue(client.compare_and_swap("k", "4", None))
        self.assertIsNone(client.get("k"))

    def test_increment(self):
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            totals = list(pool.map(lambda _: self.client.increment("n"), range(20)))
        self.assertEqual(sorted(totals), list(range(1, 21)))
        self.assertEqual(self.client.increment("n", -25), -5)
        for value in ("text", "1_0", str(2**63 - 1)):
            self.client.put("n", value)
            self.assertRaises(flotilla.BadRequestError, self.client.increment, "n")

    def test_batches_and_ranges(self):
        client = self.client
        version = client.batch(Put(key, "v") for key in ("a", "b", "c", "x", "y")).version
        with self.assertRaises(flotilla.ConditionFailedError) as caught:
            client.batch([Delete("a"), Put("x", "w", condition=Condition.absent())])
        self.assertEqual(caught.exception.operation, 1)
        result = client.batch([Delete("a", Condition.version_is(version)), DeleteRange("c", "y")])
        self.assertEqual((result.deleted, self.contents()), (3, {"b": "v", "y": "v"}))
        client.batch([Put(key, "v") for key in (b"p\xff", b"p\xff\xff1", b"q", b"\xff1")])
        self.assertEqual([client.delete_prefix(b"p\xff"), client.delete_prefix(b"\xff")], [2, 1])
        self.assertEqual([client.delete_range("c", "r"), client.delete_range("", "")], [1, 2])

    def test_scans_and_aggregates(self):
        client = self.client
        keys = [f"{side}/{i:02}".encode() for side in "az" for i in range(12)]
        client.batch([Put(key, str(i)) for i, key in enumerate(keys)])

        def scanned(**options):
            return [row.key for row in client.scan(page_size=5, **options)]

        self.assertEqual(scanned(), keys)
        self.assertEqual(scanned(reverse=True, limit=17), keys[::-1][:17])
        self.assertEqual(scanned(prefix="z/", consistency=Consistency.LINEARIZABLE), keys[12:])
        self.assertEqual(scanned(start="a/10", end="z/02"), keys[10:14])
        self.assertEqual(scanned(limit=0), [])
        self.assertEqual({row.value for row in client.scan(keys_only=True)}, {b""})
        self.assertEqual([client.count(), client.count(prefix="a/"), client.count(end="a/03")],
                         [24, 12, 3])
        client.put("b", "1x")
        self.assertEqual(client.aggregate(end="m", value_prefix="1", sum=True),
                         flotilla.Aggregate(count=4, size=20, sum=22, not_integers=1))
        self.assertEqual([client.aggregate(value_is="1").count,
                          client.aggregate(value_contains="x").count], [1, 1])

    def test_a_scan_reads_one_snapshot(self):
        self.client.batch([Put(key, "old") for key in "abyz"])
        rows = self.client.scan(page_size=1)
        next(rows)
        self.client.batch([Put("b", "new"), Put("c", "new"), Delete("z")])
        self.assertEqual([(row.key, row.value) for row in rows],
                         [(b"b", b"old"), (b"y", b"old"), (b"z", b"old")])

    def test_consistency_levels(self):
        client = self.client
        first = client.put("k", "1")
        between = client.timestamp()
        client.put("k", "2")
        for level in set(Consistency) - {Consistency.BOUNDED}:
            self.assertEqual(client.get("k", consistency=level).value, b"2", level)
        self.assertEqual(client.get("k", max_staleness=0).value, b"2")
        self.assertEqual(client.get("k", read_timestamp=between).value, b"1")
        self.assertEqual(client.batch_get(["k"], read_timestamp=first)[0].value, b"1")
        self.assertEqual(self.contents(read_timestamp=first), {"k": "1"})
        self.assertEqual(client.count(read_timestamp=first - 1), 0)

    def test_session_tokens(self):
        tokens = [self.client.session_token]
        self.client.put("k", "1")
        tokens.append(self.client.session_token)
        self.client.transact(lambda txn: txn.put("k", "2"))
        tokens.append(self.client.session_token)
        self.assertEqual(tokens, sorted(set(tokens)))
        other = self.connect()
        other.join_session(tokens[2])
        other.join_session(tokens[1])
        self.assertEqual(other.session_token, tokens[2])
        # The server checks the token's format and checksum.
        self.assertEqual(other.get("k", consistency=Consistency.SESSION).value, b"2")
        self.assertRaises(flotilla.BadRequestError, other.join_session, tokens[2][:-1] + "x")

    def test_keyspaces_and_status(self):
        client, name = self.client, f"{self.keyspace}-more"
        created = client.create_keyspace(name, partitioning="hash", shards=3, replicas=1,
                                         retention=120, replication="async")
        self.assertEqual(created, flotilla.Keyspace(name, created.id, "hash", 1, 3,
                                                    timedelta(minutes=2), "async", False))
        self.assertIn(created, client.list_keyspaces())
        self.assertRaises(flotilla.KeyspaceExistsError, client.create_keyspace, name)
        client.batch([Put(key, "v") for key in "abcde"], keyspace=name)
        self.assertEqual(list(self.contents(keyspace=name, page_size=2)), list("abcde"))
        self.assertIsNone(client.get("a"))
        with self.assertRaises(flotilla.ConsistencyUnavailableError):
            client.get("a", keyspace=name, consistency=Consistency.LINEARIZABLE)
        self.assertIs(client.drop_keyspace(name), True)
        self.assertRaises(flotilla.KeyspaceNotFoundError, client.put, "a", "v", keyspace=name)
        self.assertRaises(flotilla.KeyspaceNotFoundError, client.drop_keyspace, "missing")
        status = client.status()
        self.assertEqual((status.address, status.state, status.version),
                         (self.cluster.endpoints(), "serving", flotilla.__version__))
        self.assertEqual(status.groups[0].role, "leader")

    def test_errors_from_the_server(self):
        client = self.client
        self.assertRaises(flotilla.BadRangeError, list, client.scan(start="b", end="a"))
        self.assertRaises(flotilla.BadRangeError, client.count, start="b", end="a")
        self.assertRaises(flotilla.BadRequestError, client.batch, [])
        self.assertRaises(flotilla.BadRequestError, client.get, "k", read_timestamp=2**63)
        self.assertRaises(flotilla.BadRequestError, client.create_keyspace, "Not a name")
        client.close()
        client.close()
        self.assertRaises(flotilla.RequestCancelledError, client.put, "k", "v")

    def test_the_http_port_is_recognized(self):
        with self.assertRaisesRegex(flotilla.UnreachableError, "HTTP port.*--listen"):
            self.connect(self.cluster.nodes[0].http).get("a", timeout=2)

    def test_the_largest_requests_and_responses(self):
        client = self.connect(timeout=60)
        key, value = b"k" * 16 * KIB, os.urandom(8 * MIB)
        client.put(key, value)
        self.assertTrue(client.get(key).value == value)
        self.assertTrue([row.value for row in client.scan()] == [value])
        self.assertTrue(client.transact(lambda txn: txn.get(key)).value == value)
        keys, value = list("abcdefgh"), bytes(8 * MIB - 1)
        client.batch([Put(key, value) for key in keys])  # Exactly 64 MiB.
        self.assertTrue([entry.value for entry in client.batch_get(keys)] == [value] * 8)
        self.assertEqual(client.batch_get(["none"] * 100_000), [None] * 100_000)


class Transactions(ClientTest):
    def test_commit_and_rollback(self):
        client = self.client
        client.batch([Put("a", "1"), Put("b", "1")])
        with client.transaction() as txn:
            self.assertGreater(txn.id, 0)
            txn.put("z", "2", ttl=60)
            txn.delete("a")
            txn.put(self.keyspace, "2", keyspace="default")
            self.assertEqual(txn.batch_get(["a", "z"])[0], None)
            self.assertEqual(txn.get("z").version, 0)
            self.assertEqual([row.key for row in txn.scan(page_size=1, reverse=True)], [b"z", b"b"])
            self.assertEqual(self.contents(), {"a": "1", "b": "1"})
        self.assertEqual(self.contents(), {"b": "1", "z": "2"})
        self.assertIsNotNone(client.get("z").expires_at)
        self.assertEqual(client.get(self.keyspace, keyspace="default").version,
                         txn.commit_timestamp)
        self.assertRaises(flotilla.BadRequestError, txn.get, "a")
        with self.assertRaises(KeyError), client.transaction() as txn:
            txn.put("c", "3")
            raise KeyError
        with client.transaction() as txn:
            txn.put("c", "3")
            txn.rollback()
        self.assertIsNone(client.get("c"))
        txn = client.transaction()
        txn.put("c", "4")
        self.assertEqual(txn.commit(), client.get("c").version)

    def test_more_writes_than_are_buffered(self):
        with self.client.transaction() as txn:
            for i in range(1100):
                txn.put(f"{i}", "v")
        self.assertEqual(self.client.count(), 1100)

    def test_isolation_levels(self):
        for isolation, sees, commits in ((Isolation.READ_UNCOMMITTED, b"2", True),
                                         (Isolation.READ_COMMITTED, b"2", True),
                                         (Isolation.REPEATABLE_READ, b"1", True),
                                         (Isolation.SERIALIZABLE, b"1", False)):
            self.client.put("k", "1")
            txn = self.client.transaction(isolation=isolation)
            txn.get("k")
            self.client.put("k", "2")
            self.assertEqual(txn.get("k").value, sees, isolation)
            txn.put("other", "v")
            if commits:
                txn.commit()
            else:
                self.assertRaises(flotilla.TxnConflictError, txn.commit)

    def test_read_only(self):
        version = self.client.put("k", "1")
        self.client.put("k", "2")
        with self.client.transaction(read_timestamp=version) as txn:
            self.assertEqual((txn.read_timestamp, txn.get("k").value), (version, b"1"))
            self.assertRaises(flotilla.BadRequestError, txn.put, "k", "3")

    def test_savepoints(self):
        with self.client.transaction() as txn:
            txn.put("a", "1")
            first = txn.savepoint()
            txn.put("b", "1")
            second = txn.savepoint()
            txn.put("c", "1", keyspace="missing")
            self.assertRaises(flotilla.KeyspaceNotFoundError, txn.get, "a")
            txn.rollback_to(first)
        self.assertEqual(self.contents(), {"a": "1"})
        with self.client.transaction() as txn:
            self.assertRaises(flotilla.BadRequestError, txn.rollback_to, second)

    def test_a_failed_buffered_write_fails_the_commit(self):
        with self.assertRaises(flotilla.KeyspaceNotFoundError), self.client.transaction() as txn:
            txn.put("a", "1", keyspace="missing")
            txn.put("b", "1")
        self.assertEqual(self.contents(), {})
        with self.assertRaises(flotilla.KeyspaceNotFoundError):
            self.client.transact(self.fail, keyspace="missing")

    def test_locks(self):
        client = self.client
        client.batch([Put(key, "v") for key in "abc"])
        with client.transaction(pessimistic=True) as holder:
            holder.get("a", lock=Lock.UPDATE)
            holder.put("b", "w")
            with client.transaction(lock_timeout=0.05) as txn:
                self.assertRaises(flotilla.LockTimeoutError, txn.get, "a", lock=Lock.SHARE)
                with self.assertRaises(flotilla.LockTimeoutError):
                    txn.batch_get(["b"], lock=Lock.UPDATE, nowait=True)
                self.assertEqual([row.key for row in txn.scan(lock=Lock.UPDATE, skip_locked=True)],
                                 [b"c"])
            holder.rollback()
        with client.transaction() as one, client.transaction() as two:
            for txn in (one, two):
                self.assertEqual(txn.get("b", lock=Lock.SHARE, nowait=True).value, b"v")

    def test_a_long_lock_wait_is_not_a_stall(self):
        client = self.connect(stall_timeout=0.2, timeout=SHORT)
        with self.client.transaction() as holder:
            holder.get("k", lock=Lock.UPDATE)
            started = time.monotonic()
            with client.transaction(lock_timeout=SHORT + 0.2) as txn:
                self.assertRaises(flotilla.LockTimeoutError, txn.get, "k", lock=Lock.UPDATE)
            self.assertGreaterEqual(time.monotonic() - started, SHORT + 0.19)

    def test_a_transaction_expires(self):
        txn = self.client.transaction(timeout=SHORT)
        txn.get("k", lock=Lock.UPDATE)
        txn.put("k", "late")
        self.client.transact(lambda other: other.get("k", lock=Lock.UPDATE))
        self.assertRaises(flotilla.TxnAbortedError, txn.commit)
        self.assertIsNone(self.client.get("k"))

    def test_transact_retries_conflicts(self):
        seen = []

        def double(txn):
            seen.append(int(txn.get("k").value))
            if len(seen) < 3:
                self.client.increment("k")
            txn.put("k", str(2 * seen[-1]))
            return "result"

        self.client.put("k", "1")
        self.assertEqual(self.client.transact(double), "result")
        self.assertEqual((seen, self.contents()), ([1, 2, 3], {"k": "6"}))

    def test_transact_gives_up_at_its_timeout(self):
        with self.client.transaction() as holder:
            holder.get("k", lock=Lock.UPDATE)
            with self.assertRaises(flotilla.LockTimeoutError):
                self.client.transact(lambda txn: txn.get("k", lock=Lock.UPDATE, nowait=True),
                                     timeout=SHORT)

    def test_transact_reports_the_conflict_if_its_timeout_ends_a_later_attempt(self):
        attempts = itertools.count()

        def body(txn):
            if next(attempts) > 0:
                time.sleep(SHORT)
            txn.get("k", lock=Lock.UPDATE, nowait=True)

        with self.client.transaction() as holder:
            holder.get("k", lock=Lock.UPDATE)
            with self.assertRaises(flotilla.LockTimeoutError):
                self.client.transact(body, timeout=SHORT)
        self.assertEqual(next(attempts), 2)

    def test_transact_retries_a_deadlock_even_if_the_function_hides_it(self):
        barrier, deadlocks = threading.Barrier(2), []

        def cross(first, second):
            attempts = itertools.count()

            def body(txn):
                txn.put(first, first)
                if next(attempts) == 0:
                    barrier.wait(30)
                try:
                    txn.put(second, first)
                except flotilla.DeadlockError as error:
                    deadlocks.append(error)
            self.client.transact(body, pessimistic=True)

        with concurrent.futures.ThreadPoolExecutor(2) as pool:
            list(pool.map(cross, "ab", "ba"))
        self.assertEqual(len(deadlocks), 1)
        self.assertIn(self.contents(), ({"a": "a", "b": "a"}, {"a": "b", "b": "b"}))

    def test_transact_does_not_retry_errors_of_the_function(self):
        for error in (KeyError(), flotilla.TxnConflictError("of another transaction")):
            calls = []

            def body(txn):
                calls.append(txn.put("k", "v"))
                raise error

            self.assertRaises(type(error), self.client.transact, body)
            self.assertEqual(len(calls), 1)
        self.assertRaises(flotilla.BadRequestError, self.client.transact, lambda txn: txn.commit())
        self.assertIsNone(self.client.get("k"))

    def test_execute(self):
        def claim(owner):
            return self.client.execute(compare=[Compare("k", Condition.absent())],
                                       success=[Put("k", owner), Delete("z"), Get("z")],
                                       failure=[Get("k"), Get("none", keyspace="default")])

        self.client.put("z", "v")
        won, lost = claim("a"), claim("b")
        self.assertEqual((won.succeeded, won.results), (True, [None]))
        self.assertEqual((lost.succeeded, lost.results),
                         (False, [Entry(b"k", b"a", won.timestamp), None]))


class AsyncKeys(Keys):
    make = async_client


class AsyncTransactions(Transactions):
    make = async_client


class Asyncio(ClientTest):
    make = async_client

    def test_many_tasks(self):
        client = self.client.target

        async def main():
            await asyncio.gather(*(client.put(f"{i}", "v") for i in range(500)))
            async with client.transaction() as txn:
                return await asyncio.gather(*(txn.get(f"{i}") for i in range(20)))

        self.assertEqual([entry.key for entry in run(main())], [b"%d" % i for i in range(20)])
        self.assertEqual(self.client.count(), 500)

    def test_cancelling_transact_releases_its_locks(self):
        client = self.client.target

        async def main():
            locked = asyncio.Event()

            async def body(txn):
                await txn.put("k", "cancelled")
                locked.set()
                await asyncio.Event().wait()

            task = asyncio.ensure_future(client.transact(body, pessimistic=True, timeout=60))
            await locked.wait()
            task.cancel()
            await asyncio.wait([task])
            self.assertTrue(task.cancelled())
            return await client.transact(lambda txn: txn.get("k", lock=Lock.UPDATE))

        self.assertIsNone(run(main()))

    def test_a_cancelled_request_ends_its_transaction(self):
        with self.client.transaction() as holder:
            holder.get("k", lock=Lock.UPDATE)
            txn = self.client.transaction()
            txn.put("other", "v")
            with self.assertRaises((asyncio.TimeoutError, concurrent.futures.TimeoutError)):
                run(asyncio.wait_for(txn.target.get("k", lock=Lock.UPDATE), 0.1))
        self.assertRaises(flotilla.RequestCancelledError, txn.commit)
        self.assertEqual(self.contents(), {})

    def test_another_event_loop_is_refused(self):
        with self.assertRaisesRegex(RuntimeError, "another event loop"):
            asyncio.run(self.client.target.get("k"))

    def test_the_blocking_client_refuses_a_function_whose_body_would_not_run(self):
        async def coroutine(txn):
            await txn.put("k", "v")

        def generator(txn):
            yield txn.put("k", "v")

        with flotilla.Client(self.cluster.endpoints()) as client:
            for body in coroutine, generator:
                self.assertRaises(TypeError, client.transact, body)


class Programs(ClientTest):
    def test_the_examples_of_the_manual(self):
        """The examples form one program, and `# prints` comments give its output."""
        text = (REPOSITORY / "docs/python.md").read_text()
        program = "\n".join(re.findall(r"```python\n(.*?)```", text, re.S))
        expected = re.findall(r"# prints (.*)", program)
        self.assertGreater(len(expected), 5)
        result = python(program.replace("127.0.0.1:7101", self.cluster.endpoints()))
        self.assertEqual((result.stderr, result.stdout.splitlines()), ("", expected))

    def test_a_closed_async_client_leaves_no_backlog_of_wake_ups(self):
        """Freeing the last channel deadlocks if gRPC's poller is blocked on a full socket."""
        result = python(f"""
import asyncio, contextlib, flotilla, gc, grpc, socket
def backlog():
    unread = []
    for one in gc.get_objects():
        if isinstance(one, socket.socket) and one.fileno() >= 0:
            with contextlib.suppress(BlockingIOError):
                unread.append(len(one.recv(4096, socket.MSG_PEEK | socket.MSG_DONTWAIT)))
    return sum(unread)
async def main():
    async with grpc.aio.insecure_channel("127.0.0.1:1"):  # Keeps the poller. It never connects.
        async with flotilla.AsyncClient({self.cluster.endpoints()!r}, timeout=30) as client:
            watches = await asyncio.gather(*(client.watch(str(n)) for n in range(200)))
        print(len(watches), backlog())
        await asyncio.sleep(0.2)
for _ in range(3):
    asyncio.run(main())
""")
        # A busy machine can delay the poller's last events, so the best attempt counts.
        self.assertIn("200 0", result.stdout.splitlines(), result.stderr)

    def test_an_async_client_that_was_never_closed_can_be_freed(self):
        for burst in ("client.watch(str(n))", "client.count(prefix=str(n))"):
            with self.subTest(burst):
                result = python(f"""
import asyncio, faulthandler, flotilla, gc
faulthandler.dump_traceback_later(50, exit=True)
async def main():
    client = flotilla.AsyncClient({self.cluster.endpoints()!r}, timeout=30)
    print(len(await asyncio.gather(*({burst} for n in range(200)))))
for _ in range(3):
    asyncio.run(main())
    gc.collect()
""")
                self.assertEqual((result.stdout, result.stderr), ("200\n" * 3, ""))

    def test_proxy_variables_are_ignored(self):
        proxy = f"http://127.0.0.1:{harness.free_ports(1)[0]}"
        result = python(
            f"import flotilla; print(flotilla.Client({self.cluster.endpoints()!r}).status().state)",
            http_proxy=proxy, https_proxy=proxy, grpc_proxy=proxy, no_proxy="", no_grpc_proxy="")
        self.assertEqual(result.stdout, "serving\n", result.stderr)

    def fork(self, use_first, **env):
        """With a shared request id, the server would take one process's writes for retries."""
        result = python(f"""
import os, signal, flotilla
client = flotilla.Client({self.cluster.endpoints()!r}, keyspace={self.keyspace!r}, timeout=3)
if {use_first}:
    client.put("parent0", "v")
child = os.fork()
signal.alarm(30)
try:
    for i in range(20):
        client.put(f"{{'parent' if child else 'child'}}{{i}}", "v")
except Exception as error:
    print(type(error).__name__, flush=True)
if not child:
    os._exit(0)
print(os.waitpid(child, 0)[1])
""", **env)
        return result.stdout, self.client.count(prefix="parent"), self.client.count(prefix="child")

    def test_fork_before_first_use(self):
        self.assertEqual(self.fork(False), ("0\n", 20, 20))

    @unittest.skipUnless(grpc.__version__.startswith("1.51."), "newer gRPC ends the child")
    def test_fork_after_use_with_grpc_fork_support(self):
        self.assertEqual(self.fork(True, GRPC_ENABLE_FORK_SUPPORT="1"), ("0\n", 20, 20))

    def test_fork_after_use_is_refused_in_the_child(self):
        self.assertEqual(self.fork(True), ("RuntimeError\n0\n", 20, 0))


if __name__ == "__main__":
    harness.start()
    unittest.main()
