#!/usr/bin/env python3
"""Leases, locks and fences of both Python clients, against real nodes.

usage: lease_test.py BIN_DIRECTORY [TEST...]
"""

import asyncio
import concurrent.futures
import os
import signal
import subprocess
import sys
import threading
import time
import unittest
from datetime import timedelta

from support import SOURCE, ClientTest, async_client, flotilla, harness, run

from flotilla import Condition, Contender, LeasedKey, Put
from flotilla._proto import message_class
from proxy import Proxy

MAKERS = (flotilla.Client, async_client)


def setUpModule():
    ClientTest.cluster = harness.start_cluster(unittest.addModuleCleanup, 1)


def wait_for_waiters(client, name, count):
    harness.wait_for(f"{count} waiters", lambda: client.describe_lock(name).waiting == count,
                     pause=0.01)


class Leases(ClientTest):
    def test_grant_renew_inspect_list_revoke(self):
        client = self.client
        one, other = client.grant_lease(60), client.grant_lease(timedelta(seconds=90.0004))
        client.put("k", "v", lease=one.id)
        self.assertEqual(client.inspect_lease(one, keys=True).keys,
                         [LeasedKey(self.keyspace, b"k")])
        self.assertLessEqual({one.id, other.id},
                             {lease.id for lease in client.list_leases(page_size=1)})
        client.revoke_lease(one)
        self.assertEqual(client.keep_alive([one, other.id]), [None, timedelta(seconds=90)])
        self.assertEqual((client.keep_alive([]), self.contents()), ([], {}))
        for call in (client.revoke_lease, client.inspect_lease,
                     lambda lease: client.put("k", "v", lease=lease),
                     lambda lease: client.transact(lambda txn: txn.put("k", "v", lease=lease))):
            self.assertRaises(flotilla.LeaseNotFoundError, call, one)

    def test_every_kind_of_put_attaches_and_the_block_revokes(self):
        client = self.client
        with client.lease(60) as lease:
            client.put("a", "v", lease=lease)
            client.put("b", "v", lease=lease, condition=Condition.absent())
            client.compare_and_swap("c", None, "v", lease=lease)
            client.increment("d", lease=lease)
            client.batch([Put("x", "v", lease=lease.id), Put("stays", "v")])
            client.execute(success=[Put("y", "v", lease=lease.id)])
            client.transact(lambda txn: txn.put("z", "v", lease=lease))
            self.assertEqual((len(self.contents()), lease.alive), (8, True))
            self.assertFalse(lease.wait_lost(0))
        self.assertEqual((self.contents(), lease.alive), ({"stays": "v"}, False))
        lease.revoke()

    def test_a_revocation_whose_response_is_lost_succeeds(self):
        proxy = Proxy(self.cluster.endpoints())
        self.addCleanup(proxy.close)
        proxy.lose["Revoke"] = 1
        self.connect(proxy.address).revoke_lease(self.client.grant_lease(60))
        self.assertEqual(len(proxy.requests("Revoke")), 2)

    def test_mistakes(self):
        client = self.client
        with client.lease() as lease, self.connect().lease() as foreign:
            mistakes = {
                TypeError: [
                    lambda: client.lease("10s"), lambda: client.put("k", "v", lease="1f"),
                    lambda: client.put("k", "v", lease=True), lambda: client.keep_alive(lease.id),
                    lambda: client.put("k", "v", fence=7), lambda: client.transaction(fence=lease),
                    lambda: client.lock("l", lease=lease.id), lambda: client.lock(None)],
                flotilla.BadRequestError: [
                    lambda: client.lease(0.5), lambda: client.put("k", "v", lease=0),
                    lambda: client.put("k", "v", lease=lease, ttl=1), lambda: client.lock(""),
                    lambda: client.lock("l", value=bytes(4097)),
                    lambda: client.lock("l", lease=lease, ttl=5),
                    lambda: client.lock("l", lease=foreign), lambda: client.lock("l", timeout=-1)],
                flotilla.KeyspaceNotFoundError: [lambda: client.lock("l", keyspace="missing")]}
            for kind, calls in mistakes.items():
                for number, call in enumerate(calls):
                    with self.subTest(kind=kind, number=number):
                        self.assertRaises(kind, call)
        self.assertRaises(flotilla.LeaseNotFoundError, client.lock, "l", lease=lease)

    def test_closing_the_client_ends_renewals_and_waits(self):
        lock = self.client.lock("l")
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            waiter = pool.submit(self.client.lock, "l")
            wait_for_waiters(self.client, "l", 1)
            self.client.close()
            self.assertIsInstance(waiter.exception(10), flotilla.RequestCancelledError)
        self.assertEqual((lock.held, lock.lease.alive), (False, False))


class AsyncLeases(Leases):
    make = async_client


class SlowRevokeProxy(Proxy):
    """Delays the first Revoke until `proceed` is set."""

    def __init__(self, target):
        super().__init__(target)
        self.proceed = threading.Event()

    def _inspect(self, name, payload):
        inspected = super()._inspect(name, payload)
        if name == "Revoke" and not self.holding.is_set():
            self.holding.set()
            self.proceed.wait(30)
        return inspected


class Revocations(ClientTest):
    def test_one_succeeds_if_the_block_that_it_ends_overtakes_it(self):
        for kind in ("lease", "lock"):
            proxy = SlowRevokeProxy(self.cluster.endpoints())
            self.addCleanup(proxy.close)
            client = self.connect(proxy.address)
            with self.subTest(kind), concurrent.futures.ThreadPoolExecutor(1) as pool:
                with client.lease(60) if kind == "lease" else client.lock("l", ttl=60) as held:
                    lease = held if kind == "lease" else held.lease
                    revocation = pool.submit(client.revoke_lease, lease.id)
                    self.assertTrue(held.wait_lost(30) and proxy.holding.wait(30))
                proxy.proceed.set()
                self.assertIsNone(revocation.exception(30))
                self.assertRaises(flotilla.LeaseNotFoundError, client.revoke_lease, lease.id)

    def test_one_fails_if_another_client_has_revoked_the_lease(self):
        with self.client.lease(60) as lease:
            self.connect().revoke_lease(lease.id)
            self.assertRaises(flotilla.LeaseNotFoundError, self.client.revoke_lease, lease.id)


class Locks(ClientTest):
    def test_waiters_are_served_in_order_and_observed(self):
        client = self.client
        for stray in ("not-a-contender", "0" * 16, "3fa9c2d47b10e865"):
            client.put(f"l/{stray}", "v")

        def hold(name):
            with client.lock("l", value=name) as lock:
                return lock.fence.token

        with client.observe_lock("l") as changes, concurrent.futures.ThreadPoolExecutor(3) as pool:
            self.assertIsNone(changes.poll(30).holder)
            with client.lock("l", value="first") as lock:
                waiters = []
                for name in "abc":
                    waiters.append(pool.submit(hold, name))
                    wait_for_waiters(client, "l", len(waiters))
                queue = client.describe_lock("l")
                self.assertEqual(queue.holder, Contender(lock.lease.id, lock.fence.token, b"first"))
            self.assertEqual([waiter.result(30) for waiter in waiters],
                             [waiter.token for waiter in queue.waiters])
            self.assertEqual([changes.poll(30).holder for _ in range(5)],
                             [queue.holder, *queue.waiters, None])

    def test_a_fence_from_kvctl(self):
        script = ("import flotilla, os, sys; fence = flotilla.Fence.parse(os.environ[sys.argv[2]]);"
                  "flotilla.Client(sys.argv[1], keyspace=fence.keyspace)"
                  ".put('k', 'v', fence=fence)")
        self.cluster.kvctl("--keyspace", self.keyspace, "lock", "run", "a b:c", "--", "env",
                           f"PYTHONPATH={SOURCE}", sys.executable, "-c", script,
                           self.cluster.endpoints(), "FLOTILLA_FENCE")
        self.assertEqual(self.client.get("k").value, b"v")
        for text in ("", "12", "a:b:0", "a::1"):
            self.assertRaises(ValueError, flotilla.Fence.parse, text)

    def test_giving_up_leaves_the_queue(self):
        client = self.client
        with client.lock("l"), client.lease() as lease:
            for options in ({}, {"lease": lease}):
                self.assertIsNone(client.try_lock("l", **options))
                self.assertRaises(flotilla.LockTimeoutError, client.lock, "l", timeout=0.05,
                                  **options)
            self.assertEqual((client.describe_lock("l").waiting, lease.alive), (0, True))
        with client.try_lock("l") as lock:
            self.assertTrue(lock.held)

    def test_a_lease_is_one_contender_and_outlives_its_lock(self):
        client = self.client
        with client.lease() as lease:
            with client.lock("l", lease=lease) as old:
                self.assertRaises(flotilla.BadRequestError, client.lock, "l", lease=lease)
                self.assertEqual(client.describe_lock("l").holder.token, old.fence.token)
            with client.lock("l", lease=lease) as new:
                old.release()
                self.assertEqual(client.describe_lock("l").holder.token, new.fence.token)
                self.assertEqual((old.held, new.held), (False, True))

    def test_every_kind_of_write_is_fenced(self):
        client = self.client

        def in_block(fence):
            with client.transaction(fence=fence, pessimistic=True) as txn:
                txn.put("k", "v")

        writes = [
            lambda fence: client.put("k", "v", fence=fence),
            lambda fence: client.put("k", "v", condition=Condition.exists(), fence=fence),
            lambda fence: client.compare_and_swap("k", "v", "w", fence=fence),
            lambda fence: client.delete("k", condition=Condition.exists(), fence=fence),
            lambda fence: client.delete("k", fence=fence),
            lambda fence: client.delete_range("j", "l", fence=fence),
            lambda fence: client.delete_prefix("k", fence=fence),
            lambda fence: client.increment("n", fence=fence),
            lambda fence: client.batch([Put("k", "v"), Put("z", "v")], fence=fence),
            lambda fence: client.execute(success=[Put("k", "v")], fence=fence),
            lambda fence: client.transact(lambda txn: txn.put("k", "v"), fence=fence), in_block]
        with client.lock("l") as lock:
            for write in writes:
                write(lock.fence)
        before = list(client.scan())
        for number, write in enumerate(writes):
            with self.subTest(number):
                self.assertRaises(flotilla.LockLostError, write, lock.fence)
        self.assertEqual(list(client.scan()), before)


class AsyncLocks(Locks):
    make = async_client

    def test_cancellation_leaves_the_queue_and_releases(self):
        client = self.client.target

        async def hold(**options):
            async with client.lock("l", **options):
                await asyncio.sleep(60)

        async def main():
            async with client.lease(600) as lease:
                holder = asyncio.create_task(hold(ttl=600))
                while (await client.describe_lock("l")).holder is None:
                    self.assertFalse(holder.done())
                for options in ({"ttl": 600}, {"lease": lease}):
                    waiter = asyncio.create_task(client.lock("l", **options))
                    await asyncio.to_thread(wait_for_waiters, self.client, "l", 1)
                    waiter.cancel()
                    await asyncio.to_thread(wait_for_waiters, self.client, "l", 0)
                holder.cancel()
                await asyncio.wait([holder])
                self.assertIsNone((await client.describe_lock("l")).holder)

        run(main())


class Time(ClientTest):
    """These tests wait for TTLs, so each drives both clients at once."""

    def clients(self, endpoints=None):
        clients = [make(endpoints or self.cluster.endpoints(), keyspace=self.keyspace)
                   for make in MAKERS]
        for client in clients:
            self.addCleanup(client.close)
        return clients

    def test_renewals_are_shared_and_losses_are_noticed(self):
        proxy = Proxy(self.cluster.endpoints())
        self.addCleanup(proxy.close)
        clients = self.clients(proxy.address)
        kept = [client.lease(2) for client in clients]
        revoked = [client.lease(2) for client in clients]
        locks = [client.lock(f"l{i}", ttl=2) for i, client in enumerate(clients)]
        for lease, lock in zip(revoked, locks):
            self.client.revoke_lease(lease.id)
            self.client.delete(lock.fence.key)
        self.assertEqual([one.wait_lost(30) for one in revoked + locks], [True] * 4)
        self.assertEqual([lease.alive for lease in kept + [lock.lease for lock in locks]],
                         [True] * 4)
        self.assertGreater(max(len(message_class("KeepAliveRequest").FromString(one).lease_ids)
                               for one in proxy.requests("KeepAlive")), 1)
        # The server still renews them, but the client cannot know that.
        proxy.hold["KeepAlive"] = 1000
        silent_since = time.monotonic()
        for lease in kept:
            self.assertLess(time.monotonic() + lease.remaining.total_seconds(), silent_since + 2)
        self.assertEqual([lease.wait_lost(30) for lease in kept], [True, True])

    def test_a_paused_holder_cannot_write(self):
        program = f"""
import flotilla
client = flotilla.Client({self.cluster.endpoints()!r}, keyspace={self.keyspace!r})
with client.lock("l", ttl=1) as lock:
    client.put("k", "old holder", fence=lock.fence)
    print(lock.held, flush=True)
    input()
    try:
        client.put("k", "paused holder", fence=lock.fence)
    except flotilla.LockLostError as error:
        print(error.reason, lock.held)
"""
        with subprocess.Popen([sys.executable, "-c", program], stdin=subprocess.PIPE,
                              stdout=subprocess.PIPE, text=True,
                              env={**os.environ, "PYTHONPATH": str(SOURCE)}) as holder:
            try:
                self.assertEqual(holder.stdout.readline(), "True\n")
                holder.send_signal(signal.SIGSTOP)
                with self.client.lock("l", timeout=30) as lock:
                    self.client.put("k", "new holder", fence=lock.fence)
                    holder.send_signal(signal.SIGCONT)
                    self.assertEqual(holder.communicate("\n", 30)[0], "LOCK_LOST False\n")
                    self.assertEqual(self.client.describe_lock("l").holder.token, lock.fence.token)
            finally:
                holder.kill()
        self.assertEqual(self.client.get("k").value, b"new holder")


class Failures(unittest.TestCase):
    def test_holders_and_waiters_survive_a_frozen_node(self):
        cluster = harness.start_cluster(self.addCleanup, 3)
        frozen = cluster.nodes[0]
        ttl = 4
        with concurrent.futures.ThreadPoolExecutor(2) as pool:
            # Holders do not probe, so only the timeout of a renewal moves them to another node.
            holders = [make(cluster.endpoints(), stall_timeout=60) for make in MAKERS]
            waiters = [make(cluster.endpoints(), stall_timeout=0.3) for make in MAKERS]
            try:
                locks = [client.lock(f"l{i}", ttl=ttl) for i, client in enumerate(holders)]
                waits = [pool.submit(client.lock, f"l{i}") for i, client in enumerate(waiters)]
                for i, client in enumerate(waiters):
                    wait_for_waiters(client, f"l{i}", 1)
                places = [waiters[0].describe_lock(f"l{i}").waiters[0].token for i in range(2)]
                frozen.send(signal.SIGSTOP)
                self.assertFalse(locks[0].wait_lost(ttl))
                for lock, wait, place in zip(locks, waits, places):
                    self.assertEqual((lock.held, wait.done()), (True, False))
                    lock.release()
                    self.assertEqual(wait.result(30).fence.token, place)
            finally:
                for client in holders + waiters:
                    client.close()


if __name__ == "__main__":
    harness.start()
    unittest.main()
