"""Seeded random requests, valid and invalid. They depend only on the seed and etcd's responses."""

import random

from .mirror import ALL_KEYS, FAR_FUTURE
from .watches import Watches

SPLIT_KEYS = ("a/2", "b", "c", "d", "e", "k064", "m/2", "z")
# Go sorts up to 12 elements stably, so with 12 keys even the ties of sorted ranges must agree.
KEYS = (b"\0", b"a", b"a\0", b"a/1", b"a/2", b"b", b"c", b"c\xff", b"d", b"e", b"y", b"\xff\xff")
BOUNDS = (*KEYS, b"a/", b"a0", b"bb", b"z", b"\xff\xff\xff")
VALUES = (b"", b"\0", b"1", b"10", b"2", b"\xfb\xff\xfe", b"v" * 5000)
LEASES = (1, -7, (1 << 63) - 1, -(1 << 63))
WATCH_IDS = (1, 2, 5, 1 << 40)
WATCHERS_MAX = 12
GATEWAY_SHARE = 0.2
COMPARE_FIELDS = ("version", "create_revision", "mod_revision", "value", "lease")  # by target


def requests_of(kind, branch, nested=False):
    """Yields each request of one kind in a branch, and whether it is in a nested transaction."""
    for operation in branch:
        if kind in operation:
            yield operation[kind], nested
        if txn := operation.get("request_txn"):
            yield from requests_of(kind, txn["success"] + txn["failure"], nested=True)


def may_write_twice(branch):
    """etcd's check for duplicate keys overlooks open-ended deletions and some nested ones, and it
    can then panic. The scenario double_writes covers such transactions."""
    for delete, nested_delete in requests_of("request_delete_range", branch):
        start, end = delete["key"], delete.get("range_end", delete["key"] + b"\0")
        for put, nested_put in requests_of("request_put", branch):
            overlooked = end == b"\0" or (nested_delete and nested_put and put["key"] < end)
            if overlooked and put["key"] >= start:
                return True
    return False


class Generator:
    def __init__(self, mirror, seed):
        self.mirror = mirror
        self.random = random.Random(seed)
        self.pick = self.random.choice
        self.stored = []  # the keys, with their metadata, at the last full read

    def chance(self, probability):
        return self.random.random() < probability

    def some(self, probability, **fields):
        return {name: value for name, value in fields.items() if self.chance(probability)}

    def key(self):
        return b"" if self.chance(0.01) else self.pick(KEYS)

    def span(self, single=0.3):
        """A key, or an open-ended, ordinary, empty or inverted range."""
        if self.chance(single):
            return {"key": self.key()}
        if self.chance(0.3):
            return {"key": self.pick((b"\0", self.key())), "range_end": b"\0"}
        start, end = sorted(self.random.choices(BOUNDS, k=2), reverse=self.chance(0.1))
        return {"key": start, "range_end": end}

    def revision(self):
        ranks, compacted = self.mirror.ranks, self.mirror.compacted
        if self.chance(0.3):
            return self.pick((-1, 0, FAR_FUTURE, compacted - 1, compacted, ranks.current))
        return self.random.randint(max(compacted, ranks.current - 15), ranks.current)

    def range(self):
        return {
            **self.span(),
            **self.some(0.4, limit=self.pick((-1, 1, 1, 2, 3, 5, 100)),
                        sort_order=self.pick(range(3)), sort_target=self.pick(range(5))),
            **self.some(0.25, revision=self.revision()),
            **self.some(0.1, serializable=True, keys_only=True, count_only=True,
                        min_mod_revision=self.revision(), max_mod_revision=self.revision(),
                        min_create_revision=self.revision(), max_create_revision=self.revision())}

    def put(self):
        request = {"key": self.key(), **self.some(0.5, prev_kv=True),
                   **self.some(0.07, ignore_value=True, ignore_lease=True),
                   **self.some(0.4, lease=self.pick(LEASES))}
        if "ignore_value" not in request or self.chance(0.2):
            request["value"] = self.pick(VALUES)
        return request

    def delete_range(self):
        return {**self.span(single=0.7), **self.some(0.5, prev_kv=True)}

    def comparison(self):
        target = self.pick(range(5))
        # An operand of the wrong kind counts as zero.
        operand = self.pick(range(5)) if self.chance(0.05) else target
        field = COMPARE_FIELDS[operand]
        value = (self.pick(range(-1, 4)), self.revision(), self.revision(), self.pick(VALUES),
                 self.pick((0, *LEASES)))[operand]
        span = self.span(single=0.7)
        if self.stored and self.chance(0.4):
            kv = self.pick(self.stored)
            span, value = {"key": kv["key"]}, kv.get(field, value)
        return {**span, "target": target, "result": self.pick(range(4)),
                **self.some(0.9, **{field: value})}

    def operation(self, depth):
        if self.chance(0.005):
            return {}
        if depth < 3 and self.chance(0.15):
            return {"request_txn": self.txn(depth + 1)}
        make = self.pick((self.range, self.range, self.put, self.put, self.delete_range))
        request = make()
        if request.get("revision", 0) < 0:
            del request["revision"]  # The scenario invalid_requests covers it.
        return {f"request_{make.__name__}": request}

    def txn(self, depth=0):
        request = {"compare": [self.comparison() for _ in range(self.pick((0, 1, 1, 1, 2, 3)))]}
        for branch in "success", "failure":
            request[branch] = [self.operation(depth) for _ in range(self.pick(range(5 - depth)))]
            while may_write_twice(request[branch]):
                request[branch].pop()
        return request

    def conditional_write(self):
        """The shape of Kubernetes' writes, for which Flotilla has a fast path."""
        key = {"key": self.pick(KEYS)}
        known = next((kv["mod_revision"] for kv in self.stored if kv["key"] == key["key"]), 0)
        write = self.pick(({"request_put": {**self.put(), **key}}, {"request_delete_range": key},
                           {"request_put": {**key, "value": self.pick(VALUES)}}))
        return {"compare": [{**key, "target": "MOD", "mod_revision": known}], "success": [write],
                **self.some(0.7, failure=[{"request_range": key}])}

    def lease(self):
        return {"ID": self.pick((0, *LEASES))}

    def grant(self):
        return {"ID": self.pick(LEASES), "TTL": self.pick((600, 900, 3600, 86400, 9_000_000_001))}

    def watch(self):
        # A later start would withhold progress responses. Scenarios cover future starts.
        present = self.mirror.ranks.current + 1
        start = present if self.chance(0.2) else min(present, self.revision())
        return {**self.span(), **self.some(0.6, start_revision=start, prev_kv=True),
                **self.some(0.3, watch_id=self.pick(WATCH_IDS), fragment=True, progress_notify=True,
                            filters=self.pick(([0], [1], [0, 1], [1, 1])))}

    def send(self, method, request, translated=None):
        return self.mirror.call(method, request, translated, gateway=self.chance(GATEWAY_SHARE))

    def read_all(self):
        self.stored = self.send("Range", ALL_KEYS).get("kvs", [])

    def read_at_header(self):
        """Reads at the revision of an earlier response's header, as a paged list does."""
        ranks = self.mirror.ranks
        rank = self.random.randint(self.mirror.compacted - 1, ranks.current)
        self.send("Range", {**ALL_KEYS, "revision": rank},
                  {**ALL_KEYS, "revision": ranks.headers[rank - ranks.first]})

    def compact(self, watches):
        watches.compare()  # Otherwise timing decides which watchers the compaction overtakes.
        self.send("Compact", {"revision": self.revision(), **self.some(0.5, physical=True)})

    def change_watchers(self, watches):
        if len(watches.requests) < WATCHERS_MAX and self.chance(0.85):
            watches.create(self.watch())
        else:
            watches.cancel(self.pick((*watches.requests, 99)))

    def run(self, steps):
        with Watches(self.mirror) as watches:
            weights, actions = zip(
                (20, lambda: self.send("Range", self.range())),
                (20, lambda: self.send("Put", self.put())),
                (4, lambda: self.send("DeleteRange", self.delete_range())),
                (25, lambda: self.send("Txn", self.txn())),
                (6, lambda: self.send("Txn", self.conditional_write())),
                (6, lambda: self.send("LeaseGrant", self.grant())),
                (2, lambda: self.send("LeaseRevoke", self.lease())),
                (2, lambda: self.send("LeaseKeepAlive", self.lease())),
                (3, lambda: self.send("LeaseTimeToLive",
                                      {**self.lease(), **self.some(0.7, keys=True)})),
                (1, lambda: self.send("LeaseLeases", {})),
                (5, self.read_all),
                (2, self.read_at_header),
                (1, lambda: self.compact(watches)),
                (4, lambda: self.change_watchers(watches)))
            watches.create({**ALL_KEYS, "prev_kv": True})
            for _ in LEASES:
                self.send("LeaseGrant", self.grant())
            for action in self.random.choices(actions, weights, k=steps):
                action()
            self.read_all()
            watches.compare()
