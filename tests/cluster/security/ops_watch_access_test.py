#!/usr/bin/env python3
"""Watches, leases and locks over plain gRPC on a secured cluster: roles, owners and bad input.

usage: ops_watch_access_test.py BIN_DIRECTORY [TEST...]
"""

import concurrent.futures
import queue
import unittest

import grpc
import harness
from auth_rig import DENIED, OK, READ, WRITE, Refusal, grant, outcome, start_cluster
from harness import wait_for

harness.start()

MINUTE = {"seconds": 60}
cluster = None


def setUpModule():
    global cluster
    cluster = start_cluster(unittest.addModuleCleanup, 1)
    cluster.root.call("Directory.CreateKeyspace", name="hashed", partitioning="PARTITIONING_HASH",
                      shards=3)
    for name in ("ann", "bob"):
        cluster.add_user(name, (READ, "default", b"m/"), (WRITE, "default", b"m/"))
    cluster.add_user("reader", (READ, "default", b"m/"))
    cluster.enable()


def new_lease(caller):
    return caller.call("Leases.Grant", ttl=MINUTE).lease.lease_id


class Case(unittest.TestCase):
    def watch(self, caller, *creates):
        """Opens a stream. Returns the iterator of its updates, and the queue of its requests."""
        requests = queue.SimpleQueue()
        requests.put({"create": creates})
        call = caller.start("Watches.Watch", iter(requests.get, None))
        self.addCleanup(requests.put, None)
        self.addCleanup(call.cancel)
        return (update for response in call for update in response.updates), requests

    def start_of(self, caller, **create):
        update = next(self.watch(caller, create)[0])
        return OK if update.HasField("created") else Refusal(update.error).reason


class Watches(Case):
    def test_a_watch_needs_read_permission_on_its_whole_range(self):
        reader = cluster.connect("reader")
        for expected, create in ((OK, {"key": b"m/1"}), (OK, {"prefix": b"m/"}), (DENIED, {}),
                                 (DENIED, {"prefix": b"m"}), (DENIED, {"start": b"m/"}),
                                 (DENIED, {"key": b"m/1", "keyspace": "hashed"}),
                                 (DENIED, {"key": b"m/1", "keyspace": "missing"})):
            self.assertEqual(self.start_of(reader, **create), expected, create)

    def test_forged_parts_show_no_other_keys(self):
        start = cluster.root.call("KV.Put", key=b"m/start").version
        cluster.root.call("KV.Batch", operations=[{"put": {"key": key}}
                                                  for key in (b"a", b"m/shown", b"z")])
        updates, _ = self.watch(cluster.connect("reader"),
                                {"prefix": b"m/", "parts": [{"checkpoint": start}]})
        events = next(update.events.events for update in updates if update.events.events)
        self.assertEqual([event.key for event in events], [b"m/shown"])

    def test_a_revoked_grant_ends_only_its_watches(self):
        cluster.add_user("carol", (READ, "default", b"x/"), (READ, "default", b"y/"))
        updates, _ = self.watch(cluster.connect("carol"), {"watch_id": 1, "prefix": b"x/"},
                                {"watch_id": 2, "prefix": b"y/"})
        self.assertTrue(all(next(updates).HasField("created") for _ in range(2)))
        cluster.change("AlterRole", name="carol", revoke=[grant(READ, "default", b"x/")])
        for key in (b"x/1", b"y/1"):
            cluster.root.call("KV.Put", key=key)
        news = (one for one in updates if one.HasField("error") or one.events.events)
        ended, changed = next(news), next(news)
        self.assertEqual((ended.watch_id, Refusal(ended.error).reason), (1, DENIED))
        self.assertEqual([event.key for event in changed.events.events], [b"y/1"])

    def test_bad_requests(self):
        for expected, create in (
                ("BAD_REQUEST", {"key": b"a", "prefix": b"a"}),
                ("BAD_RANGE", {"start": b"b", "end": b"a"}),
                ("KEY_TOO_LARGE", {"key": b"k" * 20000}),
                ("KEYSPACE_NOT_FOUND", {"keyspace": "missing"}),
                ("BAD_REQUEST", {"keyspace": "@leases"}),
                ("BAD_REQUEST", {"after_timestamp": 2**64 - 1}),
                ("BAD_REQUEST", {"checkpoint_interval": {"seconds": -1}}),
                ("BAD_REQUEST", {"parts": [{}]}),
                ("BAD_REQUEST", {"parts": [{"checkpoint": 1, "past_last_slot": 5}]}),
                ("BAD_REQUEST", {"keyspace": "hashed",
                                 "parts": [{"checkpoint": 1, "past_last_slot": 70000}]}),
                ("BAD_RANGE", {"prefix": b"a", "parts": [{"checkpoint": 1, "start": b"x"}]})):
            self.assertEqual(self.start_of(cluster.root, **create), expected, str(create)[:80])

    def test_a_malformed_message_ends_the_stream(self):
        refusal = cluster.root.probe("/flotilla.v1.Watches/Watch", b"\xff\xff")
        self.assertEqual(refusal.reason, "BAD_REQUEST")

    def test_watches_of_one_stream_all_get_small_and_large_events(self):
        ids = range(120, 140)
        updates, _ = self.watch(cluster.root, *({"watch_id": i, "key": b"shared"} for i in ids))
        created = (update for update in updates if update.HasField("created"))
        self.assertCountEqual([next(created).watch_id for _ in ids], ids)
        events = ((one.watch_id, event.value) for one in updates for event in one.events.events)
        for value in (b"", b"s" * 400, bytes(range(256)) * 400):
            cluster.root.call("KV.Put", key=b"shared", value=value)
            self.assertEqual(dict(next(events) for _ in ids), dict.fromkeys(ids, value))

    def test_an_id_in_use_ends_the_stream(self):
        updates, requests = self.watch(cluster.root, {"watch_id": 1})
        next(updates)
        requests.put({"create": [{"watch_id": 1}]})
        with self.assertRaises(grpc.RpcError) as caught:
            list(updates)
        self.assertEqual(Refusal.of_call(caught.exception).reason, "BAD_REQUEST")


class LeasesAndLocks(Case):
    def test_a_lease_belongs_to_its_owner_and_the_administrators(self):
        ann, bob = cluster.connect("ann"), cluster.connect("bob")
        lease = new_lease(ann)
        ann.call("KV.Put", key=b"m/own", lease_id=lease)
        cluster.root.call("KV.Put", key=b"secret", lease_id=lease)
        self.assertEqual(list(bob.call("Leases.KeepAlive", lease_ids=[lease]).ttl_ms), [0])
        for method in ("Leases.Revoke", "Leases.Inspect"):
            self.assertEqual(outcome(bob.call, method, lease_id=lease), "LEASE_NOT_FOUND")
        for caller, listed in ((ann, True), (bob, False), (cluster.root, True)):
            self.assertEqual(lease in [one.lease_id for one in caller.call("Leases.List").leases],
                             listed)
        self.assertEqual(list(ann.call("Leases.KeepAlive", lease_ids=[lease]).ttl_ms), [60000])
        shown = ann.call("Leases.Inspect", lease_id=lease, keys=True)
        self.assertEqual((shown.lease.owner, [one.key for one in shown.keys]), ("ann", [b"m/own"]))
        self.assertEqual(outcome(cluster.connect("reader").call, "Leases.Grant", ttl=MINUTE),
                         DENIED)
        cluster.root.call("Leases.Revoke", lease_id=lease)
        self.assertFalse(ann.call("KV.Get", key=b"m/own").found)

    def test_leases_are_listed_in_pages(self):
        granted = {new_lease(cluster.root) for _ in range(5)}
        listed, after = [], 0
        for _ in range(100):
            page = cluster.root.call("Leases.List", after=after, limit=2)
            listed += [one.lease_id for one in page.leases]
            if not (after := page.next_after):
                break
        self.assertEqual(listed, sorted(set(listed)))
        self.assertLessEqual(granted, set(listed))

    def test_locks_and_fences_need_rights(self):
        ann = cluster.connect("ann")
        lease = new_lease(ann)
        self.assertEqual(outcome(ann.call, "Locks.Acquire", name=b"job", lease_id=lease), DENIED)
        self.assertEqual(outcome(ann.call, "Locks.Describe", name=b"job"), DENIED)
        self.assertEqual(outcome(cluster.connect("reader").call, "Locks.Release", name=b"m/job",
                                 lease_id=lease), DENIED)
        fence = cluster.root.call("Locks.Acquire", name=b"job", lease_id=lease).fence
        self.assertEqual(outcome(ann.call, "KV.Put", header={"fence": fence}, key=b"m/1"), DENIED)
        self.assertEqual(outcome(ann.call, "Transactions.Execute", fence=fence), DENIED)

    def test_a_waiter_that_loses_its_rights_stops_waiting(self):
        cluster.add_user("dave", (READ, "default", b"d/"), (WRITE, "default", b"d/"))
        dave = cluster.connect("dave")
        cluster.root.call("Locks.Acquire", name=b"d/job", lease_id=new_lease(cluster.root))
        with concurrent.futures.ThreadPoolExecutor() as pool:
            waiter = pool.submit(outcome, dave.call, "Locks.Acquire", name=b"d/job",
                                 lease_id=new_lease(dave))
            wait_for("the waiter", lambda: dave.call("Locks.Describe", name=b"d/job").count == 2)
            cluster.change("AlterRole", name="dave", revoke=[grant(WRITE, "default", b"d/")])
            self.assertEqual(waiter.result(), DENIED)

    def test_a_repeated_fenced_write_gets_its_first_result(self):
        root = cluster.root
        lease = new_lease(root)
        fence = root.call("Locks.Acquire", name=b"once", lease_id=lease).fence

        def put(sequence):
            return root.call("KV.Put", key=b"k", header={"client_id": 77, "sequence": sequence,
                                                         "fence": fence}).version

        first = put(1)
        self.assertTrue(root.call("Locks.Release", name=b"once", lease_id=lease).released)
        self.assertEqual(put(1), first)
        self.assertEqual([outcome(put, 2), outcome(put, 2)], ["LOCK_LOST"] * 2)

    def test_bad_requests(self):
        lease = new_lease(cluster.root)
        for expected, method, fields in (
                ("BAD_REQUEST", "Leases.Grant", {}),
                ("BAD_REQUEST", "Leases.Grant", {"ttl": {"seconds": 2**62}}),
                ("BAD_REQUEST", "Leases.KeepAlive", {"lease_ids": [lease] * 10001}),
                ("BAD_REQUEST", "Leases.List", {"limit": 10001}),
                ("LEASE_NOT_FOUND", "KV.Put", {"key": b"k", "lease_id": 2**64 - 1}),
                ("BAD_REQUEST", "KV.Put", {"key": b"k", "lease_id": lease, "ttl": MINUTE}),
                ("KEY_TOO_LARGE", "KV.Put", {"key": b"k" * 1025, "lease_id": lease}),
                ("BAD_REQUEST", "KV.Put", {"key": b"k", "header": {"fence": {"key": b"k"}}}),
                ("BAD_REQUEST", "KV.Get", {"key": b"k", "header": {"keyspace": "@leases"}}),
                ("BAD_REQUEST", "Locks.Acquire", {"name": b"l"}),
                ("BAD_REQUEST", "Locks.Acquire", {"name": b"l" * 1001, "lease_id": lease}),
                ("BAD_REQUEST", "Locks.Acquire", {"name": b"l", "lease_id": lease,
                                                  "wait": {"seconds": -1}}),
                ("VALUE_TOO_LARGE", "Locks.Acquire", {"name": b"l", "lease_id": lease,
                                                      "value": b"v" * 4097}),
                ("LEASE_NOT_FOUND", "Locks.Acquire", {"name": b"l", "lease_id": 5})):
            self.assertEqual(outcome(cluster.root.call, method, **fields), expected,
                             str((method, fields))[:100])


if __name__ == "__main__":
    unittest.main()
