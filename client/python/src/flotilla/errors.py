"""The exceptions of the client. All derive from FlotillaError.

A write or commit that raises OutcomeUnknownError may have taken effect, or still may. After any
other FlotillaError it had no effect. Arguments of the wrong type raise TypeError.
"""

from __future__ import annotations

import enum
from collections.abc import Mapping


class Retry(enum.Enum):
    """What a caller may do after an error. The client has already done what is safe."""

    SAFE = "SAFE"  # Repeat the request after a backoff.
    REFRESH_ROUTE = "REFRESH_ROUTE"  # Repeat the request; the leader or the shard has moved.
    CHECK_OUTCOME = "CHECK_OUTCOME"  # Find out whether the write took effect before repeating it.
    RESTART_TXN = "RESTART_TXN"  # Run the transaction again from the start.
    NEVER = "NEVER"  # Repeating the request does not help.


class FlotillaError(Exception):
    """Base class of all errors.

    Attributes:
        reason: The stable name of the error, such as "CONDITION_FAILED". For a reason that is
            newer than this library, the exception has the class of its category.
        retry: What a caller may do next.
        metadata: Details that depend on the reason.
        message: Text for people. Its wording may change in any release.
    """

    reason: str = "UNKNOWN"
    retry: Retry = Retry.NEVER

    def __init__(self, message: str = "", metadata: Mapping[str, str] | None = None) -> None:
        super().__init__(message)
        self.message = message
        self.metadata = dict(metadata or {})

    def __str__(self) -> str:
        return f"{self.reason}: {self.message}"


# Categories.


class UnavailableError(FlotillaError):
    """The cluster did not serve the request in time."""

    retry = Retry.SAFE


class ResourceExhaustedError(FlotillaError):
    """The cluster is short of a resource."""

    retry = Retry.SAFE


class AbortedError(FlotillaError):
    """Contention stopped the transaction or write. It may succeed if it is run again."""

    retry = Retry.RESTART_TXN


class InvalidArgumentError(FlotillaError, ValueError):
    """The request is invalid, whatever the state of the cluster."""


class NotFoundError(FlotillaError):
    """Something that the request names does not exist. A missing key is not an error."""


class FailedPreconditionError(FlotillaError):
    """The state of the cluster does not allow the request."""


class PermissionDeniedError(FlotillaError):
    """The cluster refuses the caller. As a reason: the user's roles do not allow the request."""

    reason = "PERMISSION_DENIED"


# One class for each reason.


class OutcomeUnknownError(FlotillaError):
    """The write or commit may have taken effect, or still may."""

    reason = "OUTCOME_UNKNOWN"
    retry = Retry.CHECK_OUTCOME


class SessionExpiredError(OutcomeUnknownError):
    """The server no longer has the result of this write, which may have taken effect."""

    reason = "SESSION_EXPIRED"
    retry = Retry.NEVER


class NotLeaderError(UnavailableError):
    """The node does not lead the Raft group."""

    reason = "NOT_LEADER"
    retry = Retry.REFRESH_ROUTE


class WrongShardError(UnavailableError):
    """The keys belong to another shard."""

    reason = "WRONG_SHARD"
    retry = Retry.REFRESH_ROUTE


class NoQuorumError(UnavailableError):
    """The Raft group has no leader, or its leader cannot reach a majority."""

    reason = "NO_QUORUM"


class NodeStoppingError(UnavailableError):
    """The node is shutting down."""

    reason = "NODE_STOPPING"


class NotReadyError(UnavailableError):
    """The node has not joined a cluster yet, or is still opening its data."""

    reason = "NOT_READY"


class UnreachableError(UnavailableError):
    """No connection could be made, or it broke or stalled."""

    reason = "UNREACHABLE"


class DeadlineExceededError(UnavailableError):
    """The timeout passed before the request had any effect."""

    reason = "DEADLINE_EXCEEDED"


class OverloadedError(ResourceExhaustedError):
    """A queue on the server is full."""

    reason = "OVERLOADED"


class DiskFullError(ResourceExhaustedError):
    """The node's disk is full. Reads still work."""

    reason = "DISK_FULL"


class QuotaExceededError(ResourceExhaustedError):
    """The keyspace has reached its quota of bytes. Reads and deletions still work."""

    reason = "QUOTA_EXCEEDED"
    retry = Retry.NEVER


class LagBoundReachedError(ResourceExhaustedError):
    """The followers of an asynchronously replicated shard are too far behind."""

    reason = "LAG_BOUND_REACHED"


class ConditionFailedError(FailedPreconditionError):
    """The condition of a write does not hold."""

    reason = "CONDITION_FAILED"

    @property
    def actual_version(self) -> int:
        """The version that the key has, or 0 if it does not exist."""
        return int(self.metadata.get("actual_version", 0))

    @property
    def operation(self) -> int:
        """The index of the operation in its batch."""
        return int(self.metadata.get("operation", 0))


class TxnConflictError(AbortedError):
    """The transaction conflicted with another write and was rolled back."""

    reason = "TXN_CONFLICT"


class TxnAbortedError(AbortedError):
    """The transaction expired or was aborted on request."""

    reason = "TXN_ABORTED"


class DeadlockError(AbortedError):
    """The transaction was rolled back to break a deadlock."""

    reason = "DEADLOCK"


class LockTimeoutError(AbortedError):
    """Another transaction, or a named lock's holder, kept a lock for longer than the wait."""

    reason = "LOCK_TIMEOUT"


class LockLostError(FailedPreconditionError):
    """The lock is no longer held with this fencing token, or the waiter has lost its place."""

    reason = "LOCK_LOST"


class LeaseNotFoundError(NotFoundError):
    """The lease has expired, was revoked, or never existed."""

    reason = "LEASE_NOT_FOUND"


class TxnNotFoundError(NotFoundError):
    """The transaction is not open on the node."""

    reason = "TXN_NOT_FOUND"


class ConsistencyUnavailableError(FailedPreconditionError):
    """The keyspace or the request does not support this consistency level."""

    reason = "CONSISTENCY_UNAVAILABLE"


class TimestampTooOldError(FailedPreconditionError):
    """The versions at the read timestamp have been garbage-collected."""

    reason = "TIMESTAMP_TOO_OLD"


class KeyTooLargeError(InvalidArgumentError):
    """A key exceeds 16 KiB."""

    reason = "KEY_TOO_LARGE"


class ValueTooLargeError(InvalidArgumentError):
    """A value exceeds 8 MiB."""

    reason = "VALUE_TOO_LARGE"


class BatchTooLargeError(InvalidArgumentError):
    """A batch or transaction exceeds 64 MiB or its limit on operations."""

    reason = "BATCH_TOO_LARGE"


class BadRangeError(InvalidArgumentError):
    """The range is empty, or its end is before its start."""

    reason = "BAD_RANGE"


class BadTokenError(InvalidArgumentError):
    """The continuation token belongs to another scan."""

    reason = "BAD_TOKEN"


class BadRequestError(InvalidArgumentError):
    """An argument is missing, out of range or contradicts another."""

    reason = "BAD_REQUEST"


class KeyspaceNotFoundError(NotFoundError):
    """No keyspace has this name."""

    reason = "KEYSPACE_NOT_FOUND"


class KeyspaceExistsError(FailedPreconditionError):
    """A keyspace with this name already exists."""

    reason = "KEYSPACE_EXISTS"


class NodeNotFoundError(NotFoundError):
    """No node has this id or address."""

    reason = "NODE_NOT_FOUND"


class GroupNotFoundError(NotFoundError):
    """The node has no Raft group with this id."""

    reason = "GROUP_NOT_FOUND"


class ShardNotFoundError(NotFoundError):
    """No shard has this id."""

    reason = "SHARD_NOT_FOUND"


class ShardBusyError(FailedPreconditionError):
    """Another job is working on the shard."""

    reason = "SHARD_BUSY"


class JobNotFoundError(NotFoundError):
    """No job has this id."""

    reason = "JOB_NOT_FOUND"


class MembershipRefusedError(FailedPreconditionError):
    """The membership change is not safe now."""

    reason = "MEMBERSHIP_REFUSED"


class WrongClusterError(PermissionDeniedError):
    """A data directory or a peer belongs to another cluster."""

    reason = "WRONG_CLUSTER"


class IdentityConflictError(PermissionDeniedError):
    """A data directory is a copy of another member's."""

    reason = "IDENTITY_CONFLICT"


class VersionMismatchError(FailedPreconditionError):
    """A node does not support the required cluster version."""

    reason = "VERSION_MISMATCH"


class DataDamagedError(FlotillaError):
    """Stored data is corrupt."""

    reason = "DATA_DAMAGED"


class BackupNotFoundError(NotFoundError):
    """The location holds no backup, or none for that time or keyspace."""

    reason = "BACKUP_NOT_FOUND"


class BackupDamagedError(FlotillaError):
    """A file of the backup is missing, truncated or corrupt."""

    reason = "BACKUP_DAMAGED"


class BackupBusyError(FailedPreconditionError):
    """Another job is using the backup location or restoring the keyspace."""

    reason = "BACKUP_BUSY"


class DestinationFullError(ResourceExhaustedError):
    """The backup location has no free space."""

    reason = "DESTINATION_FULL"
    retry = Retry.NEVER


class DestinationUnavailableError(FailedPreconditionError):
    """The backup location cannot be reached, or refuses access."""

    reason = "DESTINATION_UNAVAILABLE"


class UnauthenticatedError(PermissionDeniedError):
    """The request has no credentials, or they are wrong or have expired."""

    reason = "UNAUTHENTICATED"


class LimitExceededError(ResourceExhaustedError):
    """The user or the client's address has reached one of its limits."""

    reason = "LIMIT_EXCEEDED"


class UserNotFoundError(NotFoundError):
    """No user has this name."""

    reason = "USER_NOT_FOUND"


class UserExistsError(FailedPreconditionError):
    """A user with this name already exists."""

    reason = "USER_EXISTS"


class RoleNotFoundError(NotFoundError):
    """No role has this name."""

    reason = "ROLE_NOT_FOUND"


class RoleExistsError(FailedPreconditionError):
    """A role with this name already exists."""

    reason = "ROLE_EXISTS"


class RequestCancelledError(FlotillaError):
    """The request was cancelled, for example because the client was closed."""

    reason = "CANCELLED"


class UnimplementedError(FlotillaError):
    """The server does not support the request."""

    reason = "UNIMPLEMENTED"


class InternalError(FlotillaError):
    """The server has a defect; see its log."""

    reason = "INTERNAL"
