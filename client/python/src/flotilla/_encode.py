"""Checks arguments and turns them into the fields of requests."""

from __future__ import annotations

import enum
import math
from collections.abc import Iterable, Mapping
from datetime import timedelta
from typing import TypeVar

from . import errors
from ._proto import Fields
from ._retry import SERVER_MARGIN
from ._types import (Compare, Condition, Consistency, Data, Delete, DeleteRange, Duration, Fence,
                     Get, LeaseLike, LeaseReference, Lock, Put)

# The limits of the store (kv/types/limits.h). Checking them here avoids a useless upload.
KEY_BYTES_MAX = 16 << 10
VALUE_BYTES_MAX = 8 << 20
BATCH_BYTES_MAX = 64 << 20
BATCH_OPERATIONS_MAX = 100_000
PAGE_ROWS_MAX = 10_000

UINT32_MAX = 2**32 - 1
UINT64_MAX = 2**64 - 1
_SECONDS_MAX = 100 * 366 * 86_400

T = TypeVar("T")


def wrong_type(what: str, expected: str, given: object) -> TypeError:
    return TypeError(f"{what} must be {expected}, not {type(given).__name__}")


def instance(what: str, given: object, kind: type[T]) -> T:
    if not isinstance(given, kind):
        raise wrong_type(what, kind.__name__, given)
    return given


def member(what: str, given: object, kind: type[enum.Enum]) -> int:
    return int(instance(what, given, kind).value)


def integer(what: str, given: object, low: int = 0, high: int = UINT64_MAX) -> int:
    if isinstance(given, bool) or not isinstance(given, int):
        raise wrong_type(what, "int", given)
    if not low <= given <= high:
        raise errors.BadRequestError(f"{what} must be between {low} and {high}, not {given}")
    return given


def data(what: str, given: object) -> bytes:
    if isinstance(given, (bytes, bytearray, memoryview)):
        return bytes(given)
    if not isinstance(given, str):
        raise wrong_type(what, "bytes or str", given)
    try:
        return given.encode()
    except UnicodeEncodeError as error:
        raise errors.BadRequestError(f"{what} cannot be encoded as UTF-8: {error.reason}") from None


def text(what: str, given: object) -> str:
    return data(what, instance(what, given, str)).decode()


def bound(what: str, given: object) -> bytes:
    """Returns a prefix or one end of a range, which unlike a key may be empty."""
    encoded = data(what, given)
    if len(encoded) > KEY_BYTES_MAX:
        raise errors.KeyTooLargeError(
            f"{what} has {len(encoded)} bytes; the limit is {KEY_BYTES_MAX}")
    return encoded


def key(given: object) -> bytes:
    encoded = bound("key", given)
    if not encoded:
        raise errors.BadRequestError("key must not be empty")
    return encoded


def value(given: object, what: str = "value") -> bytes:
    encoded = data(what, given)
    if len(encoded) > VALUE_BYTES_MAX:
        raise errors.ValueTooLargeError(
            f"{what} has {len(encoded)} bytes; the limit is {VALUE_BYTES_MAX}")
    return encoded


def keyspace(given: str | None) -> str | None:
    return None if given is None else text("keyspace", given)


def seconds(what: str, given: object, low: float = 0.001, high: float = _SECONDS_MAX) -> float:
    if isinstance(given, timedelta):
        given = given.total_seconds()
    if isinstance(given, bool) or not isinstance(given, (int, float)):
        raise wrong_type(what, "a number of seconds or a timedelta", given)
    if not low <= given <= high:
        raise errors.BadRequestError(
            f"{what} must be between {low} and {high} seconds, not {given}")
    return float(given)


def duration(what: str, given: Duration | None, low: float = 0.001) -> Fields | None:
    if given is None:
        return None
    whole, micros = divmod(round(seconds(what, given, low) * 1e6), 10**6)
    return {"seconds": whole, "nanos": micros * 1000}


def server_timeout_ms(remaining: float) -> int:
    """Returns a timeout that ends early enough for the server's explanation to arrive."""
    return max(1, math.floor((remaining - min(SERVER_MARGIN, remaining / 5)) * 1000))


def items(what: str, given: Iterable[T], limit: int = BATCH_OPERATIONS_MAX) -> list[T]:
    """Collects an iterable, and stops early if it is too long."""
    if isinstance(given, (str, bytes, bytearray, memoryview, Mapping)) \
            or not isinstance(given, Iterable):
        raise wrong_type(what, "a list or another iterable", given)
    collected = [item for _, item in zip(range(limit + 1), given)]
    if len(collected) > limit:
        raise errors.BatchTooLargeError(f"{what} has more than {limit} items; split it")
    return collected


def payload_bytes(fields: object) -> int:
    """Returns the total size of the keys, values and conditions in `fields`."""
    if isinstance(fields, bytes):
        return len(fields)
    if isinstance(fields, dict):
        return sum(map(payload_bytes, fields.values()))
    return sum(map(payload_bytes, fields)) if isinstance(fields, list) else 0


def within_batch_limit(fields: T) -> T:
    size = payload_bytes(fields)
    if size > BATCH_BYTES_MAX:
        raise errors.BatchTooLargeError(
            f"the request has {size} bytes; the limit is {BATCH_BYTES_MAX}; split it")
    return fields


def keys(given: Iterable[Data]) -> list[bytes]:
    return within_batch_limit([key(one) for one in items("keys", given)])


def key_range(prefix: Data | None, start: Data | None, end: Data | None) -> Fields:
    if prefix is not None and (start is not None or end is not None):
        raise errors.BadRequestError("give either prefix or start and end, not both")
    given = {"prefix": prefix, "start": start, "end": end}
    return {name: bound(name, one) for name, one in given.items() if one is not None}


def prefix_end(prefix: bytes) -> bytes:
    """Returns the first key after all keys with this prefix, or b"" if there is none."""
    stem = prefix.rstrip(b"\xff")
    return stem[:-1] + bytes([stem[-1] + 1]) if stem else b""


def condition(given: Condition) -> Fields:
    kind = instance("condition", given, Condition).kind
    if kind == "version":
        return {kind: integer("the condition's version", given.operand)}
    if kind == "value":
        return {kind: value(given.operand, "the condition's value")}
    if kind not in ("absent", "exists"):
        raise errors.BadRequestError(f"unknown kind of condition: {kind!r}")
    return {kind: True}


def read_options(consistency: Consistency | None, read_timestamp: int | None,
                 max_staleness: Duration | None, default: Consistency) -> Fields:
    """Returns the consistency fields of a read. A timestamp or a staleness implies its level."""
    if consistency is None:
        consistency = (Consistency.SNAPSHOT if read_timestamp is not None else
                       Consistency.BOUNDED if max_staleness is not None else default)
    level = member("consistency", consistency, Consistency)
    if read_timestamp is not None:
        integer("read_timestamp", read_timestamp, 1)
        if consistency is not Consistency.SNAPSHOT:
            raise errors.BadRequestError("read_timestamp requires Consistency.SNAPSHOT")
    if (max_staleness is not None) != (consistency is Consistency.BOUNDED):
        raise errors.BadRequestError("max_staleness and Consistency.BOUNDED require each other")
    return {"consistency": level, "read_timestamp": read_timestamp,
            "header": {"max_staleness": duration("max_staleness", max_staleness, 0)}}


def lease_id(given: object) -> int:
    if isinstance(given, LeaseReference):
        return given.id
    if not isinstance(given, int):
        raise wrong_type("lease", "a Lease, a LeaseInfo or a lease's id", given)
    return integer("the lease's id", given, 1)


def fence(given: Fence | None) -> Fields | None:
    if given is None:
        return None
    if not isinstance(given, Fence):
        raise wrong_type("fence", "a Fence, such as the `fence` of a held lock", given)
    return {"keyspace": text("the fence's keyspace", given.keyspace), "key": key(given.key),
            "token": integer("the fence's token", given.token, 1)}


def lifetime(ttl: Duration | None, lease: LeaseLike | None) -> Fields:
    """Returns the fields of a put that say when the key disappears."""
    if ttl is not None and lease is not None:
        raise errors.BadRequestError("give either ttl or lease, not both")
    return {"ttl": duration("ttl", ttl), "lease_id": None if lease is None else lease_id(lease)}


def put(key_: Data, value_: Data, ttl: Duration | None, lease: LeaseLike | None) -> Fields:
    return {"key": key(key_), "value": value(value_), **lifetime(ttl, lease)}


def batch_operation(given: Put | Delete | DeleteRange) -> Fields:
    if isinstance(given, DeleteRange):
        return {"delete_range": {"start": bound("start", given.start),
                                 "end": bound("end", given.end)}}
    if not isinstance(given, (Put, Delete)):
        raise wrong_type("an operation of batch()", "Put, Delete or DeleteRange", given)
    if given.keyspace is not None:
        raise errors.BadRequestError(
            "a batch writes to one keyspace; pass it to batch(), or use execute()")
    check = None if given.condition is None else condition(given.condition)
    if isinstance(given, Put):
        return {"put": {**put(given.key, given.value, given.ttl, given.lease), "condition": check}}
    return {"delete": {"key": key(given.key), "condition": check}}


def execute_operation(given: Put | Delete | Get) -> Fields:
    if not isinstance(given, (Put, Delete, Get)):
        raise wrong_type("an operation of execute()", "Put, Delete or Get", given)
    where = {"key": key(given.key), "keyspace": keyspace(given.keyspace)}
    if isinstance(given, Get):
        return {"get": where}
    if given.condition is not None:
        raise errors.BadRequestError("execute() takes conditions in `compare`, not in operations")
    if isinstance(given, Put):
        return {"put": {**where, **put(given.key, given.value, given.ttl, given.lease)}}
    return {"delete": where}


def comparison(given: Compare) -> Fields:
    instance("a comparison", given, Compare)
    return {"key": key(given.key), "keyspace": keyspace(given.keyspace),
            "condition": condition(given.condition)}


def lock(strength: Lock | None, nowait: bool, skip_locked: bool = False) -> Fields | None:
    if nowait and skip_locked:
        raise errors.BadRequestError("give either nowait or skip_locked, not both")
    if strength is None:
        if nowait or skip_locked:
            raise errors.BadRequestError("nowait and skip_locked require a lock")
        return None
    patience = "NO_WAIT" if nowait else "SKIP_LOCKED" if skip_locked else "WAIT"
    return {"strength": member("lock", strength, Lock), "patience": f"LOCK_PATIENCE_{patience}"}
