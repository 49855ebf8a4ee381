"""Sends the same requests to Debian's etcd and to a sharded Flotilla cluster, and compares
responses, errors and watch events.

Usage: ops_etcd_differential_test.py BIN_DIRECTORY
ETCD_SEEDS=N runs N seeds, starting at ETCD_FIRST_SEED.
ETCD_SUBJECT=etcd puts a second etcd in Flotilla's place, to check the test itself.

Revisions are compared by rank, ids and terms in headers by presence, and events regardless of their
batching. DIFFERENCES lists everything else that may differ; docs/etcd.md explains it to users.
"""

import collections
import itertools
import os
import unittest
from unittest import mock

import etcd_rig
import harness
from etcd_differential import scenarios
from etcd_differential.client import Client, GrpcCall
from etcd_differential.generator import SPLIT_KEYS, Generator
from etcd_differential.mirror import ALL_KEYS, Mirror, map_fields
from etcd_differential.watches import Watches

DEFAULT_SEEDS = range(1, 5)
FIRST_SEED = int(os.environ.get("ETCD_FIRST_SEED", DEFAULT_SEEDS[0]))
SEEDS = range(FIRST_SEED, FIRST_SEED + int(os.environ.get("ETCD_SEEDS", len(DEFAULT_SEEDS))))
STEPS = 400
SUBJECT_IS_ETCD = os.environ.get("ETCD_SUBJECT") == "etcd"
UNKNOWN, INVALID_ARGUMENT, RESOURCE_EXHAUSTED = 2, 3, 8


def revision_and_key(event):
    return event["kv"]["mod_revision"], event["kv"]["key"]


def sort_lease_lists(exchange):
    for response in exchange.expected, exchange.actual:
        response.get("keys", []).sort()
        response.get("leases", []).sort(key=lambda lease: lease["ID"])


def accept_elapsed_time(exchange):
    expected, actual = exchange.expected, exchange.actual
    if "grantedTTL" in expected:
        ttl = expected["TTL"]
        if ttl - 10 <= actual.get("TTL", 0) <= min(ttl + 10, expected["grantedTTL"]):
            expected["TTL"] = actual["TTL"]


def accept_generated_id(exchange):
    if exchange.method == "LeaseGrant" and exchange.request == {"ID": 0, "TTL": mock.ANY}:
        if exchange.actual.get("ID", 0) > 0:
            exchange.expected["ID"] = exchange.actual["ID"]


def drop_compacted_details(exchange):
    if exchange.method != "WatchEvents":
        return
    for response in exchange.expected, exchange.actual:
        for event in response.pop("events", []):
            if event["kv"]["mod_revision"] == exchange.request.get("compacted"):
                event.pop("prev_kv", None)
                if "type" in event:
                    continue
            response.setdefault("events", []).append(event)


def sort_events(exchange):
    exchange.expected.get("events", []).sort(key=revision_and_key)


def keep_last_events(exchange):
    events = exchange.expected.get("events", [])
    groups = [list(group) for _, group in itertools.groupby(events, revision_and_key)]
    events[:] = [group[-1] for group in groups
                 if not (group[0]["kv"].get("version") == 1 and "type" in group[-1])]


def continue_recreated_key(exchange):
    expected = exchange.expected
    for event in expected.get("events", []) + [{"kv": kv} for kv in expected.get("kvs", [])]:
        kv = event["kv"]
        if kv.get("value") == scenarios.PUT_AFTER_DELETION:
            created = kv["mod_revision"] - 1
            kv.update(create_revision=created, version=2)
            event["prev_kv"] = {"key": kv["key"], "create_revision": created,
                                "mod_revision": created, "version": 1}


def drop_notifications(exchange):
    if exchange.method == "WatchEvents" and exchange.request.get("progress_notify"):
        exchange.actual.pop("notified", None)


def sort_ties(exchange):
    kvs = exchange.expected.get("kvs", [])
    if len(kvs) > 12 and exchange.request.get("sort_target") == "VALUE":
        kvs[:] = [kv for _, ties in itertools.groupby(kvs, lambda kv: kv["value"])
                  for kv in sorted(ties, key=lambda kv: kv["key"])]


def lower_ttl(exchange):
    if exchange.method == "LeaseGrant" and "TTL" in exchange.expected:
        exchange.expected["TTL"] = min(exchange.expected["TTL"], 100 * 365 * 86400)


def refuse_long_keys(exchange):
    if exchange.method == "Put" and exchange.actual.get("code") == INVALID_ARGUMENT:
        if len(exchange.request["key"]) > (1024 if exchange.request.get("lease") else 16384):
            exchange.expected = exchange.actual


def accept_later_header(exchange):
    if "leader" in exchange.expected and "leader" in exchange.actual:
        header = exchange.expected["header"]
        header["revision"] = max(header["revision"], exchange.actual["header"]["revision"])
    if exchange.method in ("LeaseRevoke", "Lock", "Campaign"):
        if exchange.actual.get("after_commit", 0) > 0:
            exchange.expected = exchange.actual


def address_progress(exchange):
    if exchange.method == "WatchProgress" and exchange.request:
        exchange.expected["watch_id"] = exchange.request["only_started"]


def refuse_revoked_waiter(exchange):
    if exchange.request == scenarios.REVOKED_WAITER and exchange.actual.get("code") == UNKNOWN:
        if exchange.actual["error"] == "mutex: session is expired":
            exchange.expected = exchange.actual


def drop_alarm_header(exchange):
    if exchange.method == "Alarm":
        exchange.actual.pop("header", None)


def accept_transport_text(exchange):
    expected, actual = exchange.expected, exchange.actual
    if expected.get("error", "etcdserver:").startswith("etcdserver:"):
        return
    if expected.get("code") == RESOURCE_EXHAUSTED or expected.get("http") in (400, 404):
        for field in {"error", "message"} & expected.keys() & actual.keys():
            expected[field] = actual[field]


# Each entry is a name, a function that removes the difference from an Exchange, and whether it
# also occurs between two runs of etcd. The functions apply in order while the responses differ.
DIFFERENCES = (
    ("leases and their keys are listed in any order", sort_lease_lists, True),
    ("the remaining TTL depends on the time of the request", accept_elapsed_time, True),
    ("generated lease ids are arbitrary positive numbers", accept_generated_id, True),
    ("progress notifications come earlier", drop_notifications, False),
    ("the events of a revision are in key order", sort_events, False),
    ("events show a revision's net effect on each key", keep_last_events, False),
    ("a key that is deleted and put in one revision lives on", continue_recreated_key, False),
    ("the compaction revision keeps its deletions and prev_kv", drop_compacted_details, True),
    ("ties in a sorted range are in key order", sort_ties, False),
    ("a TTL above 100 years is lowered to that", lower_ttl, False),
    ("keys are limited to 16 KiB, and leased keys to 1,024 bytes", refuse_long_keys, False),
    ("LeaseRevoke, Lock and Campaign report a later revision", accept_later_header, False),
    ("beside a future watcher, progress goes to each started one", address_progress, False),
    ("Lock fails if its lease ends while it waits", refuse_revoked_waiter, False),
    ("the list of alarms has a header", drop_alarm_header, False),
    ("bad JSON, unknown paths and huge messages have other texts", accept_transport_text, False),
)

# Each method must succeed, and each error must occur, both over gRPC and through the gateway.
METHODS = ("Range", "Put", "DeleteRange", "Txn", "Compact", "Watch", "LeaseGrant", "LeaseRevoke",
           "LeaseKeepAlive", "LeaseTimeToLive", "LeaseLeases", "Lock", "Unlock", "Campaign",
           "Proclaim", "Leader", "Observe", "Resign", "Alarm")
ERRORS = (
    *(f"etcdserver: {text}" for text in (
        "key is not provided", "key not found", "value is provided", "lease is provided",
        "too many operations in txn request", "duplicate key given in txn request",
        "mvcc: required revision has been compacted",
        "mvcc: required revision is a future revision", "request is too large",
        "requested lease not found", "lease already exists", "too large lease TTL",
        "authentication is not enabled")),
    "election: no leader", "election: not leader", '"leader" field must be provided')
WATCH_OUTCOMES = ("events", "cancellations", "compacted", "fragments",
                  "mvcc: watcher range is empty",
                  "mvcc: duplicate watch ID provided on the WatchStream")


class DifferentialTest(unittest.TestCase):
    SCENARIOS = scenarios.ALL
    ERRORS = ERRORS

    @classmethod
    def setUpClass(cls):
        cleanup = cls.addClassCleanup
        cls.reference = Client(etcd_rig.start_etcd(cleanup).etcd_endpoints, is_etcd=True)
        cleanup(cls.reference.close)
        server = (etcd_rig.start_etcd(cleanup) if SUBJECT_IS_ETCD
                  else etcd_rig.start_flotilla(cleanup, 3, SPLIT_KEYS))
        cls.subject = Client(server.etcd_endpoints, SUBJECT_IS_ETCD)
        cleanup(cls.subject.close)

    def setUp(self):
        self.seen = collections.Counter()

    def mirror(self):
        differences = {name: remove for name, remove, within_etcd in DIFFERENCES
                       if within_etcd or not SUBJECT_IS_ETCD}
        return Mirror(self.reference, self.subject, differences, self.seen)

    def test_responses_agree(self):
        for seed in SEEDS:
            with self.subTest(seed=seed), self.mirror() as mirror:
                Generator(mirror, seed).run(STEPS)
        for scenario in self.SCENARIOS:
            with self.subTest(scenario.__name__), self.mirror() as mirror:
                scenario(mirror)
        compared = sum(n for (kind, _), n in self.seen.items() if kind in ("grpc", "gateway"))
        print(f"compared {compared} responses; tolerated:")
        for name, _, _ in DIFFERENCES:
            print(f"{self.seen['difference', name]:6} {name}")
        if set(DEFAULT_SEEDS) <= set(SEEDS):
            self.check_coverage()

    def check_coverage(self):
        wanted = [*itertools.product(("grpc", "gateway"), METHODS + self.ERRORS),
                  *(("watch", outcome) for outcome in WATCH_OUTCOMES)]
        if not SUBJECT_IS_ETCD:
            # A difference that no longer occurs must leave the table.
            wanted += [("difference", name) for name, _, within_etcd in DIFFERENCES
                       if not within_etcd]
        self.assertEqual([item for item in wanted if not self.seen[item]], [], "never occurred")

    def run_tampered(self, field, change):
        """Runs a short sequence in which `change` alters `field` of the subject's responses."""
        def tamper(response):
            return {**response, field: change(response[field])} if field in response else response

        with self.mirror() as mirror, Watches(mirror) as watches:
            watches.create({**ALL_KEYS, "prev_kv": True})
            for key in b"a", b"z", b"a":
                mirror.call("Put", {"key": key, "value": b"v"})
            call, stream = self.subject.call, watches.subject.call
            stream.receive = lambda: tamper(GrpcCall.receive(stream))
            with mock.patch.object(self.subject, "call", lambda *a, **k: tamper(call(*a, **k))):
                mirror.call("Range", ALL_KEYS)
                mirror.call("Range", {}, gateway=True)
            if field == "events":
                watches.compare()

    def test_tampered_responses_are_noticed(self):
        def add(field, amount):
            return lambda part: map_fields(
                part, lambda name, value: value + amount if name == field else value)

        self.run_tampered("events", list)
        for number, (field, change) in enumerate((
                ("kvs", add("value", b"x")), ("kvs", add("mod_revision", 1)),
                ("kvs", lambda kvs: kvs[::-1]), ("kvs", lambda kvs: kvs[1:]),
                ("header", lambda header: {**header, "revision": 1}),
                ("error", str.upper), ("code", lambda _: 2), ("http", lambda _: 500),
                ("events", add("version", 1)), ("events", lambda events: events + events[-1:]),
                ("events", lambda events: [{"kv": event["kv"]} for event in events]))):
            with self.subTest(field, number=number):
                with self.assertRaisesRegex(AssertionError, rf"responses differ\n\w+\.{field}"):
                    self.run_tampered(field, change)

    @unittest.skipIf(SUBJECT_IS_ETCD, "these requests crash etcd 3.4")
    def test_requests_that_crash_etcd_are_refused(self):
        self.subject.require("Put", {"key": b"a", "value": b"kept"})
        requests = [("Txn", {"success": [{"request_delete_range": ALL_KEYS},
                                         scenarios.put(b"a", **{flag: True})]})
                    for flag in ("ignore_value", "ignore_lease")]
        for sort in {"sort_target": 9}, {"sort_target": -1, "sort_order": 2}, {"sort_order": 9}:
            read = {**ALL_KEYS, **sort}
            requests += [("Range", read), ("Txn", {"success": [{"request_range": read}]})]
        for (method, request), gateway in itertools.product(requests, (False, True)):
            with self.subTest(request=request, gateway=gateway):
                response = self.subject.call(method, request, gateway=gateway)
                self.assertEqual(response.get("code"), INVALID_ARGUMENT, response)
        for _ in self.subject.endpoints:
            kv, = self.subject.require("Range", {"key": b"a"})["kvs"]
            self.assertEqual(kv["value"], b"kept")


if __name__ == "__main__":
    harness.start()
    unittest.main()
