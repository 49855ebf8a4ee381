"""Sends each request to a reference (etcd) and to a subject, and compares the responses.

etcd numbers its commits consecutively, so its revisions serve as ranks. Requests are written in
ranks and translated for the subject, and the subject's responses are translated back.
"""

import bisect
import contextlib
import copy
import dataclasses
import re

ALL_KEYS = {"key": b"\0", "range_end": b"\0"}
FAR_FUTURE = 1 << 52  # a revision that neither server reaches
MISMATCHES_MAX = 3  # Later ones mostly follow from the first.
IDENTITY_FIELDS = ("cluster_id", "member_id", "raft_term")


def map_fields(value, convert, name=""):
    """Copies a request or response, replacing each scalar with convert(field name, scalar)."""
    if isinstance(value, dict):
        return {key: map_fields(item, convert, key) for key, item in value.items()}
    if isinstance(value, list):
        return [map_fields(item, convert, name) for item in value]
    return convert(name, value)


def is_revision(name):
    return name == "rev" or name.endswith("revision")


def abbreviate(value):
    return re.sub(r"(.)\1{40,}", lambda run: f"{run[1]}*{len(run[0])}", repr(value))[:1500]


def first_difference(expected, actual, path=""):
    if isinstance(expected, list) and isinstance(actual, list):
        expected, actual = dict(enumerate(expected)), dict(enumerate(actual))
    if isinstance(expected, dict) and isinstance(actual, dict):
        key = next(key for key in {**expected, **actual} if expected.get(key) != actual.get(key))
        return first_difference(expected.get(key), actual.get(key), f"{path}.{key}")
    return f"{path}: expected {abbreviate(expected)}, got {abbreviate(actual)}"


class Ranks:
    """The subject's revision of each commit from rank `first` on."""

    def __init__(self, first, revision):
        self.first = first
        self.commits = [revision]
        # The highest header revision of each rank. Reading there must equal reading at the commit.
        self.headers = [revision]

    @property
    def current(self):
        return self.first + len(self.commits) - 1

    def observe(self, rank, revision):
        if rank == self.current:
            self.headers[-1] = max(self.headers[-1], revision)
        elif rank > self.current:
            if rank != self.current + 1 or not self.headers[-1] < revision < 1 << 53:
                raise AssertionError(f"commit {rank} has revision {revision}, but rank "
                                     f"{self.current} reached {self.headers[-1]}")
            self.commits.append(revision)
            self.headers.append(revision)

    def to_revision(self, name, value):
        if not is_revision(name) or value <= 0 or value >= FAR_FUTURE:
            return value
        if value == self.current + 1:
            return self.headers[-1] + 1
        return self.commits[value - self.first]

    def to_rank(self, name, value):
        """A header's revision may lie between two commits. Any other must be that of a commit."""
        if not is_revision(name) or value <= 0:
            return value
        index = bisect.bisect_right(self.commits, value) - 1
        if index < 0 or (name != "revision" and self.commits[index] != value):
            return f"{value}, which is no commit"
        return self.first + index


@dataclasses.dataclass
class Exchange:
    """A request with the responses of etcd (`expected`) and of the subject (`actual`)."""

    method: str
    request: dict
    expected: dict
    actual: dict


class Mirror:
    """Empties both servers, and then keeps them in step. Leaving `with` raises any mismatches.

    `differences` maps names to functions that remove one tolerated difference from an Exchange.
    The Counter `seen` receives the methods, errors and differences that occurred.
    """

    def __init__(self, reference, subject, differences, seen):
        self.reference, self.subject = self.clients = reference, subject
        self.differences = differences
        self.seen = seen
        self.mismatches = []
        for client in self.clients:
            client.require("DeleteRange", ALL_KEYS)
            for lease in client.require("LeaseLeases", {}).get("leases", []):
                client.call("LeaseRevoke", lease)  # It may have just expired.
        self.ranks = Ranks(*(client.require("Put", {"key": b"a"})["header"]["revision"]
                             for client in self.clients))
        self.compacted = 0
        self.call("DeleteRange", ALL_KEYS)
        self.call("Compact", {"revision": self.ranks.current})

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.raise_mismatches()

    def raise_mismatches(self):
        mismatches, self.mismatches = self.mismatches, []
        if mismatches:
            raise AssertionError("the responses differ\n" + "\n".join(mismatches))

    def translate(self, request):
        return map_fields(request, self.ranks.to_revision)

    def next_commit(self):
        """Finds the subject's first commit that has no rank yet, without relying on a header."""
        request = {"create_request": {**ALL_KEYS, "start_revision": self.ranks.commits[-1] + 1}}
        with contextlib.closing(self.subject.start("Watch", request)) as watch:
            watch.receive()
            return watch.receive()["events"][0]["kv"]["mod_revision"]

    def call(self, method, request, translated=None, **options):
        """Returns etcd's response. `translated`, if given, is the request for the subject."""
        expected = self.reference.call(method, request, **options)
        actual = self.subject.call(method, translated or self.translate(request), **options)
        if "header" in expected and "header" in actual:
            rank, revision = (each["header"].get("revision", 0) for each in (expected, actual))
            if rank > self.ranks.current and method not in ("Put", "DeleteRange", "Txn"):
                commit = self.next_commit()
                self.ranks.observe(rank, commit)
                self.compare(method, request, {"after_commit": 0},
                             {"after_commit": revision - commit})
            self.ranks.observe(rank, revision)
            if method == "Compact":
                self.compacted = request["revision"]
        return self.compare(method, request, expected, actual)

    def compare(self, method, request, expected, actual):
        """Records a mismatch unless the responses agree. Returns `expected`."""
        def anonymous(response):
            return map_fields(response, lambda name, value: name in IDENTITY_FIELDS or value)

        transport = "gateway" if "http" in expected else "grpc"
        self.seen[transport, str(expected.get("error", method))] += 1
        exchange = Exchange(method, request, anonymous(expected),
                            anonymous(map_fields(actual, self.ranks.to_rank)))
        for name, remove in self.differences.items():
            if exchange.expected == exchange.actual:
                break
            before = copy.deepcopy(exchange)
            remove(exchange)
            self.seen["difference", name] += exchange != before
        if exchange.expected != exchange.actual:
            self.mismatches.append(
                f"{method}{first_difference(exchange.expected, exchange.actual)}\n"
                f"  request: {abbreviate(request)}\n"
                f"  at rank {self.ranks.current}, compacted to {self.compacted}\n"
                f"  etcd:    {abbreviate(exchange.expected)}\n"
                f"  subject: {abbreviate(exchange.actual)}")
            if len(self.mismatches) >= MISMATCHES_MAX:
                self.raise_mismatches()
        return expected
