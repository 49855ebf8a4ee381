"""The arguments and results of the public API, as plain data."""

from __future__ import annotations

import enum
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Literal, Union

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


@dataclass(frozen=True)
class Put:
    """A write. Only batch() supports `condition`, and only execute() supports `keyspace`."""

    key: Data
    value: Data
    ttl: Duration | None = None
    condition: Condition | None = None
    keyspace: str | None = None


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
