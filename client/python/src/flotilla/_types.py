"""The arguments and results of the public API, as plain data."""

from __future__ import annotations

import enum
import itertools
import re
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Literal, Union
from urllib.parse import unquote, unquote_to_bytes

# A key or a value. Text is encoded as UTF-8; results are always bytes.
Data = Union[bytes, bytearray, memoryview, str]
# A number is in seconds.
Duration = Union[float, timedelta]


class Consistency(enum.Enum):
    """What a read may return."""

    STRONGEST = 0  # LINEARIZABLE, or the leader's data if the keyspace replicates asynchronously.
    LINEARIZABLE = 1  # Every write that was acknowledged before the read began.
    EVENTUAL = 2  # Whatever the contacted node has applied.
    SNAPSHOT = 3  # The data as of `read_timestamp` (default: now), in all shards.
    SESSION = 4  # At least what this client has written and read.
    BOUNDED = 5  # Every write that was acknowledged more than `max_staleness` ago.


class Isolation(enum.Enum):
    """What a transaction's reads see and what its commit checks."""

    READ_UNCOMMITTED = 1
    READ_COMMITTED = 2
    REPEATABLE_READ = 3  # Snapshot isolation.
    SERIALIZABLE = 4


class Lock(enum.Enum):
    """The lock that a read takes until its transaction ends."""

    SHARE = 1  # Like SELECT ... FOR SHARE.
    UPDATE = 2  # Like SELECT ... FOR UPDATE.


@dataclass(frozen=True)
class Condition:
    """What must hold for a write to take effect. Use the static methods to make one."""

    kind: Literal["version", "value", "absent", "exists"]
    operand: int | Data | None = None

    @staticmethod
    def version_is(version: int) -> Condition:
        return Condition("version", version)

    @staticmethod
    def value_is(value: Data) -> Condition:
        return Condition("value", value)

    @staticmethod
    def absent() -> Condition:
        return Condition("absent")

    @staticmethod
    def exists() -> Condition:
        return Condition("exists")


class LeaseReference:
    """An object that stands for a lease in arguments."""

    id: int


# A Lease, an AsyncLease, a LeaseInfo, or a lease's id.
LeaseLike = Union[LeaseReference, int]


@dataclass(frozen=True)
class Fence:
    """Proof of holding a lock. A write with it takes effect only while the lock is still held."""

    keyspace: str
    key: bytes
    token: int  # Each holder of a lock has a larger token than all earlier ones.

    @classmethod
    def parse(cls, text: str) -> Fence:
        """Reads a fence from kvctl, such as $FLOTILLA_FENCE. Raises ValueError if it is none."""
        match = re.fullmatch(r"([^:]*):([^:]+):([1-9][0-9]{0,19})", text)
        if match is None:
            raise ValueError(f"{text!r} is not a fence: expected KEYSPACE:KEY:TOKEN")
        return cls(unquote(match[1]), unquote_to_bytes(match[2]), int(match[3]))


@dataclass(frozen=True)
class Put:
    """A write. Only batch() supports `condition`, and only execute() supports `keyspace`."""

    key: Data
    value: Data
    ttl: Duration | None = None
    condition: Condition | None = None
    keyspace: str | None = None
    lease: LeaseLike | None = None


@dataclass(frozen=True)
class Delete:
    """A delete. Only batch() supports `condition`, and only execute() supports `keyspace`."""

    key: Data
    condition: Condition | None = None
    keyspace: str | None = None


@dataclass(frozen=True)
class DeleteRange:
    """Deletes the keys in [start, end) in a batch(). An empty bound is unbounded."""

    start: Data
    end: Data


@dataclass(frozen=True)
class Get:
    """A read in execute()."""

    key: Data
    keyspace: str | None = None


@dataclass(frozen=True)
class Compare:
    """A comparison in execute()."""

    key: Data
    condition: Condition
    keyspace: str | None = None


@dataclass(frozen=True)
class Entry:
    """A key and its value."""

    key: bytes
    value: bytes
    version: int  # The commit timestamp; 0 for a transaction's own uncommitted write.
    expires_at: datetime | None = None


@dataclass(frozen=True)
class KeyVersion:
    """One MVCC version of a key."""

    version: int
    kind: str  # "put", "deleted" or "expired".
    value: bytes
    expires_at: datetime | None
    transaction_id: int  # 0 for a write outside a transaction.


@dataclass(frozen=True)
class BatchResult:
    version: int
    deleted: int  # The number of keys that Delete and DeleteRange operations removed.


@dataclass(frozen=True)
class ExecuteResult:
    succeeded: bool  # Whether all comparisons held.
    timestamp: int
    results: list[Entry | None]  # One for each Get of the branch that ran.


@dataclass(frozen=True)
class Aggregate:
    count: int
    size: int  # Of the keys and values, in bytes.
    sum: int  # Of the values that are decimal integers; 0 unless requested.
    not_integers: int  # The number of values left out of the sum.


@dataclass(frozen=True)
class WatchEvent:
    """A change of one key, or a row of a watch's snapshot."""

    kind: str  # "put", "deleted" or "expired".
    key: bytes
    value: bytes | None  # None unless it is a put.
    timestamp: int  # The commit timestamp, which is the key's version after a put.
    expires_at: datetime | None = None
    previous_value: bytes | None = None  # With `previous_values`, if the key existed.
    previous_version: int = 0


@dataclass(frozen=True)
class WatchBatch:
    """The events of any number of whole transactions in commit order, or rows of the snapshot."""

    events: list[WatchEvent]
    checkpoint: int  # Every later change of this part has a larger timestamp.
    snapshot: bool  # Whether the events are rows of the snapshot at `checkpoint`.
    part: int  # Which part of a per-shard watch it belongs to; otherwise 0.

    def transactions(self) -> list[list[WatchEvent]]:
        """Returns the events grouped by commit. The rows of a snapshot are one group."""
        groups = itertools.groupby(self.events, lambda event: self.snapshot or event.timestamp)
        return [list(events) for _, events in groups]


@dataclass(frozen=True)
class LeasedKey:
    keyspace: str
    key: bytes


@dataclass(frozen=True)
class LeaseInfo(LeaseReference):
    id: int
    ttl: timedelta
    remaining: timedelta  # The server's estimate.
    owner: str  # Empty if it was granted with authentication off.
    keys: list[LeasedKey]  # Empty unless inspect_lease() was asked for them.


@dataclass(frozen=True)
class Contender:
    """The holder of a lock, or a waiter."""

    lease_id: int
    token: int
    value: bytes


@dataclass(frozen=True)
class LockInfo:
    holder: Contender | None
    waiters: list[Contender]  # The first 500, in order.
    waiting: int  # The number of all waiters.
    timestamp: int


@dataclass(frozen=True)
class HolderChange:
    holder: Contender | None  # None if the lock is free.
    timestamp: int


@dataclass(frozen=True)
class Keyspace:
    name: str
    id: int
    partitioning: str  # "range" or "hash".
    replicas: int
    shards: int
    retention: timedelta  # How long old versions are kept.
    replication: str  # "sync" or "async".
    dropping: bool


@dataclass(frozen=True)
class GroupStatus:
    """A Raft group as one of its replicas sees it."""

    group_id: int
    role: str  # "leader", "follower", "candidate" or "learner".
    term: int
    leader_id: int  # 0 if no leader is known.
    leader_address: str
    commit_index: int
    applied_index: int


@dataclass(frozen=True)
class Status:
    """The state of the node that responded."""

    node_id: int
    cluster_id: int
    address: str
    version: str
    state: str  # "serving" in normal operation.
    uptime: timedelta
    groups: list[GroupStatus]
    problems: list[str]  # Text for people.
