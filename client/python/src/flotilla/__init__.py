"""The Python client for Flotilla, a replicated, sharded, transactional key-value store.

    with flotilla.Client("127.0.0.1:7101") as client:
        client.put("color", "blue")
        entry = client.get("color")

AsyncClient has the same methods for asyncio.
"""

from ._asyncio import (AsyncClient, AsyncHeldLock, AsyncLease, AsyncLockObserver, AsyncTransaction,
                       AsyncWatch)
from ._blocking import Client, HeldLock, Lease, LockObserver, Transaction, Watch
from ._search_path import SearchPath as _SearchPath
from ._tls import Tls
from ._transaction import Savepoint
from ._types import (Aggregate, BatchResult, Compare, Condition, Consistency, Contender, Data,
                     Delete, DeleteRange, Duration, Entry, ExecuteResult, Fence, Get, GroupStatus,
                     HolderChange, Isolation, KeyVersion, Keyspace, LeaseInfo, LeaseLike, LeasedKey,
                     Lock, LockInfo, Put, Status, WatchBatch, WatchEvent)
from .errors import (AbortedError, BackupBusyError, BackupDamagedError, BackupNotFoundError,
                     BadRangeError, BadRequestError, BadTokenError, BatchTooLargeError,
                     ConditionFailedError, ConsistencyUnavailableError, DataDamagedError,
                     DeadlineExceededError, DeadlockError, DestinationFullError,
                     DestinationUnavailableError, DiskFullError, FailedPreconditionError,
                     FlotillaError, GroupNotFoundError, IdentityConflictError, InternalError,
                     InvalidArgumentError, JobNotFoundError, KeyTooLargeError, KeyspaceExistsError,
                     KeyspaceNotFoundError, LagBoundReachedError, LeaseNotFoundError,
                     LimitExceededError, LockLostError, LockTimeoutError, MembershipRefusedError,
                     NoQuorumError, NodeNotFoundError, NodeStoppingError, NotFoundError,
                     NotLeaderError, NotReadyError, OutcomeUnknownError, OverloadedError,
                     PermissionDeniedError, QuotaExceededError, RequestCancelledError,
                     ResourceExhaustedError, Retry,
                     RoleExistsError, RoleNotFoundError, SessionExpiredError, ShardBusyError,
                     ShardNotFoundError, TimestampTooOldError, TxnAbortedError, TxnConflictError,
                     TxnNotFoundError, UnauthenticatedError, UnavailableError, UnimplementedError,
                     UnreachableError, UserExistsError, UserNotFoundError, ValueTooLargeError,
                     VersionMismatchError, WrongClusterError, WrongShardError)

__version__ = "1.0.0"

__all__ = [
    "AbortedError", "Aggregate", "AsyncClient", "AsyncHeldLock", "AsyncLease", "AsyncLockObserver",
    "AsyncTransaction", "AsyncWatch", "BackupBusyError", "BackupDamagedError",
    "BackupNotFoundError", "BadRangeError", "BadRequestError", "BadTokenError", "BatchResult",
    "BatchTooLargeError", "Client", "Compare", "Condition", "ConditionFailedError", "Consistency",
    "ConsistencyUnavailableError", "Contender", "Data", "DataDamagedError", "DeadlineExceededError",
    "DeadlockError", "Delete", "DeleteRange", "DestinationFullError", "DestinationUnavailableError",
    "DiskFullError", "Duration", "Entry", "ExecuteResult", "FailedPreconditionError", "Fence",
    "FlotillaError", "Get", "GroupNotFoundError", "GroupStatus", "HeldLock", "HolderChange",
    "IdentityConflictError", "InternalError", "InvalidArgumentError", "Isolation",
    "JobNotFoundError", "KeyTooLargeError", "KeyVersion", "Keyspace", "KeyspaceExistsError",
    "KeyspaceNotFoundError", "LagBoundReachedError", "Lease", "LeaseInfo", "LeaseLike",
    "LeaseNotFoundError", "LeasedKey", "LimitExceededError", "Lock", "LockInfo", "LockLostError",
    "LockObserver", "LockTimeoutError", "MembershipRefusedError", "NoQuorumError",
    "NodeNotFoundError", "NodeStoppingError", "NotFoundError", "NotLeaderError", "NotReadyError",
    "OutcomeUnknownError", "OverloadedError", "PermissionDeniedError", "Put", "QuotaExceededError",
    "RequestCancelledError", "ResourceExhaustedError", "Retry", "RoleExistsError",
    "RoleNotFoundError", "Savepoint", "SessionExpiredError", "ShardBusyError", "ShardNotFoundError",
    "Status", "TimestampTooOldError", "Tls", "Transaction", "TxnAbortedError", "TxnConflictError",
    "TxnNotFoundError", "UnauthenticatedError", "UnavailableError", "UnimplementedError",
    "UnreachableError", "UserExistsError", "UserNotFoundError", "ValueTooLargeError",
    "VersionMismatchError", "Watch", "WatchBatch", "WatchEvent", "WrongClusterError",
    "WrongShardError",
]

__path__ = _SearchPath(__path__, __name__)  # type: ignore[assignment]
