"""The operations of Client and AsyncClient, whose methods take signature and docstring from here.

All take `timeout`, which covers every attempt and defaults to the client's. Those on keys also take
`keyspace`, which defaults to the client's. A write with `fence` raises LockLostError unless that
lock is still held.
"""

from __future__ import annotations

import contextlib
import re
import time
from collections.abc import Callable, Iterable
from typing import Literal

from . import _decode as decode
from . import _encode as encode
from . import errors
from ._core import Core
from ._proto import Fields, Message
from ._retry import Attempts, Effect
from ._transport import Op, Pages, Wait
from ._types import (Aggregate, BatchResult, Compare, Condition, Consistency, Data, Delete,
                     DeleteRange, Duration, Entry, ExecuteResult, Fence, Get, Keyspace, KeyVersion,
                     LeaseLike, Put, Status)

_DROP_POLL_SECONDS = 0.05
_EXECUTE_OPERATIONS_MAX = 1000
_INT64_MIN, _INT64_MAX = -2**63, 2**63 - 1


def _read_fields(core: Core, keyspace: str | None, consistency: Consistency | None = None,
                 read_timestamp: int | None = None, max_staleness: Duration | None = None,
                 default: Consistency = Consistency.STRONGEST) -> Fields:
    fields = encode.read_options(consistency, read_timestamp, max_staleness, default)
    fields["header"]["keyspace"] = core.keyspace_or_default(keyspace)
    return fields


def get(core: Core, key: Data, *, consistency: Consistency | None = None,
        read_timestamp: int | None = None, max_staleness: Duration | None = None,
        keyspace: str | None = None, timeout: Duration | None = None) -> Op[Entry | None]:
    """Returns the key's entry, or None if the key does not exist."""
    fields = _read_fields(core, keyspace, consistency, read_timestamp, max_staleness)
    fields["key"] = encode.key(key)
    response = yield from core.read("get", fields, core.deadline(timeout))
    return decode.entry(fields["key"], response)


def batch_get(core: Core, keys: Iterable[Data], *, consistency: Consistency | None = None,
              read_timestamp: int | None = None, max_staleness: Duration | None = None,
              keyspace: str | None = None,
              timeout: Duration | None = None) -> Op[list[Entry | None]]:
    """Returns an entry or None for each key, in order. Only SNAPSHOT reads all at one time."""
    fields = _read_fields(core, keyspace, consistency, read_timestamp, max_staleness)
    fields["keys"] = encode.keys(keys)
    response = yield from core.read("batch_get", fields, core.deadline(timeout))
    return decode.entries(fields["keys"], response.results)


class ScanPages(Pages[Entry]):
    """Follows continuation tokens. `fetch_page` takes a token and a number of rows."""

    def __init__(self, fetch_page: Callable[[bytes, int], Op[Message]], limit: int | None,
                 page_size: int) -> None:
        self._fetch_page = fetch_page
        self._left = encode.UINT64_MAX if limit is None else encode.integer("limit", limit)
        self._page_size = encode.integer("page_size", page_size, 1, encode.PAGE_ROWS_MAX)
        self._token = b""
        self.done = self._left == 0

    def fetch(self) -> Op[list[Entry]]:
        page = yield from self._fetch_page(self._token, min(self._left, self._page_size))
        rows = decode.rows(page)[:self._left]
        self._left -= len(rows)
        self._token = page.continuation_token
        self.done = not self._token or self._left == 0
        return rows


def scan(core: Core, *, prefix: Data | None = None, start: Data | None = None,
         end: Data | None = None, reverse: bool = False, limit: int | None = None,
         keys_only: bool = False, page_size: int = 1000, consistency: Consistency | None = None,
         read_timestamp: int | None = None, max_staleness: Duration | None = None,
         keyspace: str | None = None, timeout: Duration | None = None) -> Pages[Entry]:
    """Iterates in key order over the keys with a prefix, or in [start, end).

    By default all pages come from one snapshot, taken when iteration starts, even across a
    failover. With another consistency level, later pages may see later writes. `timeout` applies to
    each page. After an error, iterating again continues where the scan stopped.
    """
    fields = _read_fields(core, keyspace, consistency, read_timestamp, max_staleness,
                          Consistency.SNAPSHOT)
    fields.update(encode.key_range(prefix, start, end), reverse=bool(reverse),
                  keys_only=bool(keys_only))
    seconds = core.seconds(timeout)

    def fetch_page(token: bytes, rows: int) -> Op[Message]:
        # The first read stores the snapshot's timestamp in `fields`.
        fields.update(continuation_token=token, limit=rows, page_size=rows)
        return core.read("scan", fields, core.deadline(seconds))

    return ScanPages(fetch_page, limit, page_size)


def aggregate(core: Core, *, prefix: Data | None = None, start: Data | None = None,
              end: Data | None = None, value_is: Data | None = None,
              value_contains: Data | None = None, value_prefix: Data | None = None,
              sum: bool = False, consistency: Consistency | None = None,
              read_timestamp: int | None = None, max_staleness: Duration | None = None,
              keyspace: str | None = None, timeout: Duration | None = None) -> Op[Aggregate]:
    """Computes the count, size and optionally the sum of a range on the server.

    At most one of the value filters may be given.
    """
    fields = _read_fields(core, keyspace, consistency, read_timestamp, max_staleness)
    given = {"value_is": value_is, "value_contains": value_contains, "value_prefix": value_prefix}
    filters = {name: encode.value(one, name) for name, one in given.items() if one is not None}
    if len(filters) > 1:
        raise errors.BadRequestError(f"give only one of {', '.join(filters)}")
    fields.update(encode.key_range(prefix, start, end), **filters, add_up=bool(sum))
    deadline = core.deadline(timeout)
    yield from core.prepare_read(fields, deadline)
    response = yield from core.unary("KV", "Aggregate", fields, deadline)
    core.observe(response.header.timestamp)
    return Aggregate(response.count, response.bytes, response.sum, response.not_integers)


def count(core: Core, *, prefix: Data | None = None, start: Data | None = None,
          end: Data | None = None, consistency: Consistency | None = None,
          read_timestamp: int | None = None, max_staleness: Duration | None = None,
          keyspace: str | None = None, timeout: Duration | None = None) -> Op[int]:
    """Returns the number of keys with a prefix, or in [start, end)."""
    total = yield from aggregate(
        core, prefix=prefix, start=start, end=end, consistency=consistency,
        read_timestamp=read_timestamp, max_staleness=max_staleness, keyspace=keyspace,
        timeout=timeout)
    return total.count


class _HistoryPages(Pages[KeyVersion]):
    def __init__(self, core: Core, fields: Fields, seconds: float) -> None:
        self._core = core
        self._fields = fields
        self._seconds = seconds

    def fetch(self) -> Op[list[KeyVersion]]:
        core = self._core
        page = yield from core.unary("KV", "History", self._fields, core.deadline(self._seconds))
        core.observe(page.header.timestamp)
        self._fields["before"] = page.next_before
        self.done = not page.next_before
        return [decode.key_version(version) for version in page.versions]


def history(core: Core, key: Data, *, keyspace: str | None = None,
            timeout: Duration | None = None) -> Pages[KeyVersion]:
    """Iterates over the versions of a key that are still stored, newest first."""
    fields = {"header": {"keyspace": core.keyspace_or_default(keyspace)}, "key": encode.key(key)}
    return _HistoryPages(core, fields, core.seconds(timeout))


def put(core: Core, key: Data, value: Data, *, ttl: Duration | None = None,
        condition: Condition | None = None, lease: LeaseLike | None = None,
        fence: Fence | None = None, keyspace: str | None = None,
        timeout: Duration | None = None) -> Op[int]:
    """Writes a key and returns its new version. Raises ConditionFailedError.

    With `lease`, the key is deleted when that lease ends, unless it is written again without it.
    With `fence`, this and every other write raises LockLostError unless that lock is still held.
    """
    kind, fields = "put", encode.put(key, value, ttl, lease)
    if condition is not None:
        kind, fields["condition"] = "compare_and_set", encode.condition(condition)
    response = yield from core.write(kind, fields, keyspace, fence, core.deadline(timeout))
    return int(response.version)


def delete(core: Core, key: Data, *, condition: Condition | None = None, fence: Fence | None = None,
           keyspace: str | None = None, timeout: Duration | None = None) -> Op[bool]:
    """Deletes a key and returns whether it existed. Raises ConditionFailedError."""
    if condition is not None:
        result = yield from batch(core, [Delete(key, condition)], fence=fence, keyspace=keyspace,
                                  timeout=timeout)
        return result.deleted > 0
    response = yield from core.write("delete", {"key": encode.key(key)}, keyspace, fence,
                                     core.deadline(timeout))
    return bool(response.existed)


def delete_range(core: Core, start: Data, end: Data, *, fence: Fence | None = None,
                 keyspace: str | None = None, timeout: Duration | None = None) -> Op[int]:
    """Atomically deletes up to 100,000 keys in [start, end) and returns their number.

    An empty bound is unbounded.
    """
    fields = {"start": encode.bound("start", start), "end": encode.bound("end", end)}
    response = yield from core.write("delete_range", fields, keyspace, fence,
                                     core.deadline(timeout))
    return int(response.deleted)


def delete_prefix(core: Core, prefix: Data, *, fence: Fence | None = None,
                  keyspace: str | None = None, timeout: Duration | None = None) -> Op[int]:
    """Atomically deletes up to 100,000 keys with a non-empty prefix and returns their number."""
    start = encode.bound("prefix", prefix)
    if not start:
        raise errors.BadRequestError(
            'prefix must not be empty; delete_range(b"", b"") deletes all keys')
    return (yield from delete_range(core, start, encode.prefix_end(start), fence=fence,
                                    keyspace=keyspace, timeout=timeout))


def compare_and_swap(core: Core, key: Data, expected: Data | None, value: Data | None, *,
                     ttl: Duration | None = None, lease: LeaseLike | None = None,
                     fence: Fence | None = None, keyspace: str | None = None,
                     timeout: Duration | None = None) -> Op[bool]:
    """Replaces the value `expected` with `value`, and returns whether it did.

    None stands for a key that does not exist, in both arguments.
    """
    condition = Condition.absent() if expected is None else Condition.value_is(expected)
    fields = {"key": encode.key(key), "condition": encode.condition(condition),
              "value": None if value is None else encode.value(value),
              **encode.lifetime(ttl, lease)}
    try:
        yield from core.write("compare_and_set", fields, keyspace, fence, core.deadline(timeout))
    except errors.ConditionFailedError:
        return False
    return True


def increment(core: Core, key: Data, delta: int = 1, *, ttl: Duration | None = None,
              lease: LeaseLike | None = None, fence: Fence | None = None,
              keyspace: str | None = None, timeout: Duration | None = None) -> Op[int]:
    """Atomically adds to a 64-bit decimal counter and returns the result. A missing key is 0.

    This is a read and a conditional write, repeated under contention. Like put(), it replaces the
    key's TTL and lease with `ttl` and `lease`.
    """
    encode.integer("delta", delta, _INT64_MIN, _INT64_MAX)
    write = encode.put(key, b"", ttl, lease)
    read = {**_read_fields(core, keyspace), "key": write["key"]}
    deadline = core.deadline(timeout)
    attempts = Attempts()
    while True:
        current = yield from core.read("get", read, deadline)
        if current.found and not re.fullmatch(rb"[-+]?[0-9]{1,19}", current.value):
            raise errors.BadRequestError("the key's value is not a decimal integer")
        total = encode.integer("the counter", (int(current.value) if current.found else 0) + delta,
                               _INT64_MIN, _INT64_MAX)
        write.update(value=b"%d" % total,
                     condition={"version": current.version} if current.found else {"absent": True})
        try:
            yield from core.write("compare_and_set", write, keyspace, fence, deadline)
            return total
        except errors.ConditionFailedError as error:
            pause = attempts.pause(deadline - time.monotonic())
            if pause is None:
                raise errors.DeadlineExceededError(
                    "other writers kept changing the counter until the timeout") from error
        yield Wait(pause)


def batch(core: Core, operations: Iterable[Put | Delete | DeleteRange], *,
          fence: Fence | None = None, keyspace: str | None = None,
          timeout: Duration | None = None) -> Op[BatchResult]:
    """Applies all operations atomically, in any shards, or none if a condition fails.

    Conditions refer to the state before the batch. Raises ConditionFailedError.
    """
    encoded = [encode.batch_operation(one) for one in encode.items("operations", operations)]
    response = yield from core.write("batch", {"operations": encode.within_batch_limit(encoded)},
                                     keyspace, fence, core.deadline(timeout))
    return BatchResult(response.version, response.deleted)


def execute(core: Core, *, compare: Iterable[Compare] = (),
            success: Iterable[Put | Delete | Get] = (), failure: Iterable[Put | Delete | Get] = (),
            fence: Fence | None = None, keyspace: str | None = None,
            timeout: Duration | None = None) -> Op[ExecuteResult]:
    """Runs `success` if all comparisons hold and `failure` otherwise, as one transaction.

    Unlike batch(), it has no request id: a lost response raises OutcomeUnknownError.
    """
    def branch(name: str, given: Iterable[Put | Delete | Get]) -> list[Fields]:
        return [encode.execute_operation(one)
                for one in encode.items(name, given, _EXECUTE_OPERATIONS_MAX)]

    branches = {"success": branch("success", success), "failure": branch("failure", failure)}
    comparisons = [encode.comparison(one)
                   for one in encode.items("compare", compare, _EXECUTE_OPERATIONS_MAX)]
    fields = {"keyspace": core.keyspace_or_default(keyspace), "compare": comparisons, **branches,
              "fence": encode.fence(fence)}
    writes = any("get" not in one for operations in branches.values() for one in operations)
    response = yield from core.execute(encode.within_batch_limit(fields),
                                       Effect.UNREPEATABLE if writes else Effect.NONE,
                                       core.deadline(timeout))
    ran = branches["success" if response.succeeded else "failure"]
    keys = [one["get"]["key"] for one in ran if "get" in one]
    return ExecuteResult(response.succeeded, response.timestamp,
                         decode.entries(keys, response.results))


def timestamp(core: Core, *, timeout: Duration | None = None) -> Op[int]:
    """Returns a new cluster timestamp, for use as `read_timestamp`."""
    return (yield from core.timestamp(core.deadline(timeout)))


def create_keyspace(core: Core, name: str, *, partitioning: Literal["range", "hash"] = "range",
                    replicas: int | None = None, shards: int | None = None,
                    split_keys: Iterable[Data] = (), retention: Duration | None = None,
                    replication: Literal["sync", "async"] = "sync",
                    timeout: Duration | None = None) -> Op[Keyspace]:
    """Creates a keyspace. Raises KeyspaceExistsError.

    A hash keyspace starts with `shards` shards; a range keyspace is split at `split_keys`.
    """
    if partitioning not in ("range", "hash"):
        raise errors.BadRequestError(f'partitioning is "range" or "hash", not {partitioning!r}')
    if replication not in ("sync", "async"):
        raise errors.BadRequestError(f'replication is "sync" or "async", not {replication!r}')
    for what, given in (("replicas", replicas), ("shards", shards)):
        if given is not None:
            encode.integer(what, given, 1, encode.UINT32_MAX)
    fields = {"name": encode.text("name", name), "replicas": replicas, "shards": shards,
              "split_keys": encode.keys(split_keys),
              "partitioning": f"PARTITIONING_{partitioning.upper()}",
              "replication": {"mode": f"REPLICATION_MODE_{replication.upper()}"},
              "retention": encode.duration("retention", retention, 0)}
    response = yield from core.unary("Directory", "CreateKeyspace", fields, core.deadline(timeout),
                                     Effect.UNREPEATABLE)
    return decode.keyspace(response.keyspace)


def list_keyspaces(core: Core, *, timeout: Duration | None = None) -> Op[list[Keyspace]]:
    """Returns all keyspaces."""
    response = yield from core.unary("Directory", "ListKeyspaces", {}, core.deadline(timeout))
    return [decode.keyspace(one) for one in response.keyspaces]


def drop_keyspace(core: Core, name: str, *, purge: bool = False,
                  timeout: Duration | None = None) -> Op[bool]:
    """Drops a keyspace with all its data. Raises KeyspaceNotFoundError.

    Returns True once its name is free again, or False if `timeout` passes first. The drop then
    continues by itself.
    Without `purge`, the data stays on disk for 24 hours, for `kvctl keyspace undrop`.
    """
    deadline = core.deadline(timeout)
    yield from core.unary("Directory", "DropKeyspace",
                          {"name": encode.text("name", name), "purge": bool(purge)},
                          deadline, Effect.UNREPEATABLE)
    # An error would wrongly say that the drop had no effect.
    with contextlib.suppress(errors.FlotillaError):
        while time.monotonic() < deadline:
            listed = yield from core.unary("Directory", "ListKeyspaces", {}, deadline)
            if not any(one.name == name and one.dropping for one in listed.keyspaces):
                return True
            yield Wait(_DROP_POLL_SECONDS)
    return False


def status(core: Core, *, timeout: Duration | None = None) -> Op[Status]:
    """Returns the status of the node that the client is using. Works without a quorum."""
    return decode.status((yield from core.unary("Cluster", "Status", {}, core.deadline(timeout))))
