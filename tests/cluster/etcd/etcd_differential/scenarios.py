"""Fixed sequences for blocking calls, limits and rare cases. Each takes a fresh Mirror."""

import contextlib
import functools

import harness

from .client import methods
from .mirror import ALL_KEYS, FAR_FUTURE
from .watches import Watches

REQUEST_BYTES_MAX = 1536 * 1024
OPERATIONS_MAX = 128
PUT_AFTER_DELETION = b"put after deletion"
DELETE_FROM_B = {"request_delete_range": {"key": b"b", "range_end": b"\0"}}
REVOKED_WAITER = {"name": b"m", "lease": 4}


def put(key, value=b"", **fields):
    return {"request_put": {"key": key, "value": value, **fields}}


@contextlib.contextmanager
def in_flight(mirror, method, request, gateway):
    """Starts a call on both servers. Yields a function that compares their next responses."""
    expected = mirror.reference.start(method, request, gateway)
    actual = mirror.subject.start(method, mirror.translate(request), gateway)
    with contextlib.closing(expected), contextlib.closing(actual):
        yield lambda: mirror.compare(method, request, expected.receive(), actual.receive())


def wait_for_key(mirror, key):
    """Waits for the key that a blocked call writes, and ranks its commit."""
    def revision(client):
        kv, = harness.wait_for(key, lambda: client.require("Range", {"key": key}).get("kvs"))
        return kv["mod_revision"]

    mirror.ranks.observe(*map(revision, mirror.clients))


def locks(mirror, gateway=False):
    call = functools.partial(mirror.call, gateway=gateway)
    for lease in 1, 0x2b, -3, 4:
        call("LeaseGrant", {"ID": lease, "TTL": 600})
    call("Lock", {"name": b"m", "lease": 9})
    for name in b"m", b"m", b"":
        call("Lock", {"name": name, "lease": 1})
    with in_flight(mirror, "Lock", {"name": b"m", "lease": 0x2b}, gateway) as second:
        wait_for_key(mirror, b"m/2b")
        with in_flight(mirror, "Lock", {"name": b"m", "lease": -3}, gateway) as third:
            wait_for_key(mirror, b"m/-3")
            call("Range", ALL_KEYS)
            call("Unlock", {"key": b"m/1"})
            second()
            call("LeaseRevoke", {"ID": 0x2b})
            third()
    with in_flight(mirror, "Lock", REVOKED_WAITER, gateway) as revoked:
        wait_for_key(mirror, b"m/4")
        call("LeaseRevoke", {"ID": 4})
        call("Unlock", {"key": b"m/-3"})
        revoked()
    for key in b"m/-3", b"":
        call("Unlock", {"key": key})
    call("Range", ALL_KEYS)


def elections(mirror, gateway=False):
    call = functools.partial(mirror.call, gateway=gateway)
    name = {"name": b"m"}
    for lease in 1, 2:
        call("LeaseGrant", {"ID": lease, "TTL": 600})
    call("Leader", name)
    call("Campaign", {**name, "lease": 9})
    for _ in range(2):
        first = call("Campaign", {**name, "lease": 1, "value": b"first"})["leader"]
    for method in "Proclaim", "Resign":
        call(method, {})
        call(method, {"leader": {**first, "rev": first["rev"] - 1}})
    with in_flight(mirror, "Observe", name, gateway) as observe:
        observe()
        call("Proclaim", {"leader": first, "value": b"proclaimed"})
        observe()
        with in_flight(mirror, "Campaign", {**name, "lease": 2, "value": b"2"}, gateway) as elected:
            wait_for_key(mirror, b"m/2")
            call("Leader", name)
            call("Resign", {"leader": first})
            second = elected()["leader"]
        observe()
    call("Proclaim", {"leader": first, "value": b"deposed"})
    call("Range", ALL_KEYS)
    call("Resign", {"leader": second})
    call("Leader", name)


def gateway_locks(mirror):
    locks(mirror, gateway=True)


def gateway_elections(mirror):
    elections(mirror, gateway=True)


def comparisons(mirror):
    """Every target and result, below, at and above the stored value, on keys and on ranges."""
    mirror.call("LeaseGrant", {"ID": 5, "TTL": 600})
    for key in b"b", b"b", b"d":
        mirror.call("Put", {"key": key, "value": b"5", "lease": 5})
    now = mirror.ranks.current
    operands = {"version": range(4), "create_revision": (0, now - 3, now - 2, now - 1),
                "mod_revision": (0, now - 2, now - 1, now), "value": (b"", b"4", b"5", b"\xff"),
                "lease": (-1, 0, 5, 6)}
    for key, end in (b"b", b""), (b"c", b""), (b"a", b"z"), (b"e", b"\0"):
        mirror.call("Txn", {"success": [
            {"request_txn": {"compare": [
                {"key": key, "range_end": end, "target": target, "result": result, field: value}]}}
            for target, (field, values) in enumerate(operands.items())
            for value in values for result in range(4)]})


def operation_limits(mirror):
    for count in OPERATIONS_MAX, OPERATIONS_MAX + 1:
        puts = [put(b"k%03d" % i, b"%d" % (i % 3)) for i in range(count)]
        for request in ({"success": puts}, {"failure": puts}, {"compare": [{"key": b"a"}] * count},
                        {"success": [{"request_txn": {"success": puts[1:]}}]}):
            mirror.call("Txn", request)
    mirror.call("Txn", {"success": puts}, gateway=True)
    mirror.call("Range", {**ALL_KEYS, "limit": 100})
    for order in "ASCEND", "DESCEND":
        mirror.call("Range", {**ALL_KEYS, "sort_target": "VALUE", "sort_order": order})
    mirror.call("DeleteRange", {**ALL_KEYS, "prev_kv": True})


def size_limits(mirror):
    # etcd counts an internal header of varying length, so the boundary is only approached.
    for gateway in False, True:
        for size in REQUEST_BYTES_MAX - 64, REQUEST_BYTES_MAX, 5 << 19, 3 << 20:
            mirror.call("Put", {"key": b"a", "value": b"v" * size}, gateway=gateway)
        mirror.call("Range", ALL_KEYS, gateway=gateway)
    half = b"v" * (REQUEST_BYTES_MAX // 2)
    mirror.call("Txn", {"success": [put(b"a", half)], "failure": [put(b"z", half)]})


def key_limits(mirror):
    for size in 16384, 16385:
        mirror.call("Put", {"key": b"k" * size})


def leased_key_limits(mirror):
    mirror.call("LeaseGrant", {"ID": 1, "TTL": 600})
    for size in 1024, 1025:
        mirror.call("Put", {"key": b"k" * size, "lease": 1})


def lease_across_shards(mirror):
    """Keys leave a lease in every possible way, and its revocation deletes the rest together."""
    with Watches(mirror) as watches:
        watches.create({**ALL_KEYS, "prev_kv": True})
        for lease, other in (-1, 2), (2, -1):
            for each in lease, other:
                mirror.call("LeaseGrant", {"ID": each, "TTL": 600})
            mirror.call("Txn", {"success": [put(bytes([key]), lease=lease) for key in b"zyedcba"]})
            for fields in ({"key": b"b"}, {"key": b"c", "lease": other},
                           {"key": b"d", "ignore_lease": True}):
                mirror.call("Put", fields)
            mirror.call("DeleteRange", {"key": b"e"})
            mirror.call("LeaseTimeToLive", {"ID": lease, "keys": True})
            mirror.call("LeaseRevoke", {"ID": lease})
            mirror.call("Range", ALL_KEYS)
        watches.compare()


def lease_limits(mirror):
    for lease, ttl in enumerate((600, -1, 0, 1, 2, 2**31 - 1, 9_000_000_000)):
        mirror.call("LeaseGrant", {"ID": lease, "TTL": ttl})


def watch_edges(mirror):
    with Watches(mirror) as watches:
        watches.compare()
        for request in ({**ALL_KEYS, "prev_kv": True}, {"key": b"a", "watch_id": 1},
                        {"key": b"b", "watch_id": 1}, {}, {"key": b"b", "range_end": b"b"},
                        {**ALL_KEYS, "filters": [7]}, {**ALL_KEYS, "progress_notify": True}):
            watches.create(request)
        for stream in watches.streams:
            stream.call.send({})
        mirror.call("Txn", {"success": [put(b"z"), put(b"b"), put(b"a"), put(b"\0")]})
        mirror.call("Txn", {"success": [put(b"a"), DELETE_FROM_B]})
        watches.compare()
        now = mirror.ranks.current
        for gateway, revision in (True, now), (False, now), (True, FAR_FUTURE):
            mirror.call("Compact", {"revision": revision, "physical": True}, gateway=gateway)
        for start in now - 1, now:
            watches.cancel(watches.create({**ALL_KEYS, "start_revision": start, "prev_kv": True}))


def double_writes(mirror):
    """A transaction puts and deletes the same key, which etcd's check for duplicates overlooks."""
    mirror.call("Txn", {"success": [put(b"a"), put(b"z", lease=77), DELETE_FROM_B]})
    with Watches(mirror) as watches:
        watches.create({**ALL_KEYS, "prev_kv": True})
        for operations in ([put(b"c"), put(b"z"), DELETE_FROM_B],
                           [DELETE_FROM_B, put(b"z", PUT_AFTER_DELETION)]):
            mirror.call("Put", {"key": b"z"})
            mirror.call("Txn", {"success": operations})
            mirror.call("Range", ALL_KEYS)
            watches.compare()


def invalid_requests(mirror):
    for gateway in False, True:
        for operation in (put(b"a", b"v", ignore_value=True), put(b"a", lease=1, ignore_lease=True),
                          {}, {"request_range": {"key": b"a", "revision": -1}}):
            mirror.call("Txn", {"success": [operation]}, gateway=gateway)


def progress_before_start(mirror):
    with Watches(mirror) as watches:
        watches.create({**ALL_KEYS, "start_revision": FAR_FUTURE})
        mirror.call("Put", {"key": b"a"})
        started = watches.create(ALL_KEYS)
        for stream in watches.streams:
            stream.call.send({"progress_request": {}})
        mirror.compare("WatchProgress", {"only_started": started},
                       *(stream.call.receive() for stream in watches.streams))


def future_watch(mirror):
    """The rank of a future revision is known only once it has passed, so etcd watches then."""
    def write():
        mirror.call("Txn", {"success": [put(b"a"), put(b"z")]})
        return mirror.ranks.commits[-1]

    with Watches(mirror) as watches:
        revisions = [write() for _ in range(8)]
        start = 2 * revisions[-1] - revisions[0]
        watches.subject.create({**ALL_KEYS, "start_revision": start})
        harness.wait_for("the start revision", lambda: write() >= start, pause=0)
        watches.reference.create({**ALL_KEYS, "start_revision": mirror.ranks.current})
        write()
        watches.compare()


def fragments(mirror):
    for key in b"a", b"c", b"e", b"z":
        mirror.call("Put", {"key": key, "value": key * 700_000})
    with Watches(mirror) as fragmented, Watches(mirror) as whole:
        fragmented.create({**ALL_KEYS, "prev_kv": True, "fragment": True})
        whole.create({**ALL_KEYS, "prev_kv": True})
        mirror.call("DeleteRange", ALL_KEYS)
        for watches in fragmented, whole:
            watches.compare()
            mirror.compare("WatchFragments", {},
                           *({"fragmented": stream.fragments > 0} for stream in watches.streams))
        mirror.seen["watch", "fragments"] += fragmented.reference.fragments


def gateway_watch(mirror):
    request = {"create_request": {**ALL_KEYS, "prev_kv": True}}
    with in_flight(mirror, "Watch", request, gateway=True) as receive:
        receive()
        for method in "Put", "Put", "DeleteRange":
            mirror.call(method, {"key": b"\xfb\xff"})
            receive()
    request = {"create_request": {"key": b"a", "start_revision": mirror.compacted - 1}}
    with in_flight(mirror, "Watch", request, gateway=True) as receive:
        receive()
        receive()


def gateway_syntax(mirror):
    call = functools.partial(mirror.call, gateway=True)
    call("Txn", {"success": [put(b"a"), put(b"b")]})
    for fields in ('"range_end": "AA==", "limit": 1', '"rangeEnd": "AA==", "countOnly": true',
                   '"range_end": "AA==", "sort_order": 2', '"unknown": {"a": [1]}',
                   '"limit": null', '"limit": "x"', '"limit": 1.5', '"range_end": "!"',
                   '"range_end": 5', '"sort_order": "SIDEWAYS"'):
        call("Range", '{"key": "YQ==", %s}' % fields)
    for body in "", "{}", "{", "[]", "text":
        call("Range", body)
    call("Range", "", verb="GET")
    for path in "/v3beta/kv/range", "/v3/kv/unknown", "/unknown":
        call("Range", {"key": b"a"}, path=path)
    call("LeaseGrant", '{"ID": 9223372036854775807, "TTL": 600}')
    lease = {"ID": (1 << 63) - 1}
    for method, request in ("LeaseLeases", ""), ("LeaseTimeToLive", lease), ("LeaseRevoke", lease):
        for path in methods()[method].http_paths:
            call(method, request, path=path)


def administration(mirror):
    for gateway in False, True:
        mirror.call("Alarm", {}, gateway=gateway)
        mirror.call("Authenticate", {"name": "nobody", "password": "none"}, gateway=gateway)
        for method in "UserList", "RoleList", "Defragment":
            mirror.call(method, {}, gateway=gateway)


ALL = (locks, elections, comparisons, operation_limits, size_limits, key_limits, leased_key_limits,
       lease_across_shards, lease_limits, watch_edges, future_watch, fragments, gateway_locks,
       gateway_elections, gateway_watch, gateway_syntax, administration, double_writes,
       invalid_requests, progress_before_start)
