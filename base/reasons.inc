// The one table of errors: FLOTILLA_REASON(enumerator, name, gRPC code, retry, kvctl's exit code, meaning).
// A new line here needs a line in the errors reference and a test that provokes it; `./dev check`
// compares them.

FLOTILLA_REASON(kNotLeader, "NOT_LEADER", kUnavailable, kRefreshRoute, 5,
                "this node is not the group's leader; the metadata names the leader, if known")
FLOTILLA_REASON(kWrongShard, "WRONG_SHARD", kUnavailable, kRefreshRoute, 5,
                "the group does not hold the requested keys; the metadata gives its current range")
FLOTILLA_REASON(kNoQuorum, "NO_QUORUM", kUnavailable, kSafe, 5,
                "the group has no leader, or its leader cannot reach a majority")
FLOTILLA_REASON(kNodeStopping, "NODE_STOPPING", kUnavailable, kSafe, 5,
                "the node is shutting down; try another node")
FLOTILLA_REASON(kNotReady, "NOT_READY", kUnavailable, kSafe, 5,
                "the node is not yet a member of a cluster, or is still opening its data")
FLOTILLA_REASON(kUnreachable, "UNREACHABLE", kUnavailable, kSafe, 5,
                "the node could not be reached, or the connection broke before the request was sent")
FLOTILLA_REASON(kDeadlineExceeded, "DEADLINE_EXCEEDED", kDeadlineExceeded, kSafe, 5,
                "the deadline passed before the request had any effect")
FLOTILLA_REASON(kOverloaded, "OVERLOADED", kResourceExhausted, kSafe, 6,
                "a queue is full; the request had no effect")
FLOTILLA_REASON(kDiskFull, "DISK_FULL", kResourceExhausted, kSafe, 6,
                "the node's disk is full; reads are still served")
FLOTILLA_REASON(kLagBoundReached, "LAG_BOUND_REACHED", kResourceExhausted, kSafe, 6,
                "the followers of an asynchronous group have reached the replication lag bound")
FLOTILLA_REASON(kConditionFailed, "CONDITION_FAILED", kFailedPrecondition, kNever, 4,
                "the key's version, value or existence does not match the condition")
FLOTILLA_REASON(kTxnConflict, "TXN_CONFLICT", kAborted, kRestartTxn, 4,
                "the transaction conflicted with another transaction or write and was rolled back")
FLOTILLA_REASON(kTxnAborted, "TXN_ABORTED", kAborted, kRestartTxn, 4,
                "the transaction was aborted because it expired, or on request")
FLOTILLA_REASON(kTxnNotFound, "TXN_NOT_FOUND", kNotFound, kNever, 1,
                "no transaction with that id is open on the node")
FLOTILLA_REASON(kDeadlock, "DEADLOCK", kAborted, kRestartTxn, 4,
                "the transaction was the youngest in a deadlock and was rolled back")
FLOTILLA_REASON(kLockTimeout, "LOCK_TIMEOUT", kAborted, kRestartTxn, 4,
                "the wait for a key's lock timed out; the metadata names the transaction that holds it")
FLOTILLA_REASON(kOutcomeUnknown, "OUTCOME_UNKNOWN", kUnknown, kCheckOutcome, 7,
                "the write may or may not have happened")
FLOTILLA_REASON(kSessionExpired, "SESSION_EXPIRED", kFailedPrecondition, kNever, 7,
                "the result for this sequence number is no longer stored; the outcome is unknown")
FLOTILLA_REASON(kConsistencyUnavailable, "CONSISTENCY_UNAVAILABLE", kFailedPrecondition, kNever, 1,
                "the requested consistency level cannot be provided")
FLOTILLA_REASON(kTimestampTooOld, "TIMESTAMP_TOO_OLD", kOutOfRange, kNever, 1,
                "the versions at that timestamp have been garbage-collected")
FLOTILLA_REASON(kKeyTooLarge, "KEY_TOO_LARGE", kInvalidArgument, kNever, 6,
                "the key exceeds the limit of 16 KiB")
FLOTILLA_REASON(kValueTooLarge, "VALUE_TOO_LARGE", kInvalidArgument, kNever, 6,
                "the value exceeds the limit of 8 MiB")
FLOTILLA_REASON(kBatchTooLarge, "BATCH_TOO_LARGE", kInvalidArgument, kNever, 6,
                "the batch exceeds the limit of 64 MiB")
FLOTILLA_REASON(kBadRange, "BAD_RANGE", kInvalidArgument, kNever, 2,
                "the range is empty or its end is before its start")
FLOTILLA_REASON(kBadToken, "BAD_TOKEN", kInvalidArgument, kNever, 2,
                "the continuation token was not returned by a scan of this range")
FLOTILLA_REASON(kBadRequest, "BAD_REQUEST", kInvalidArgument, kNever, 2,
                "a field is missing, unknown or contradicts another")
FLOTILLA_REASON(kKeyspaceNotFound, "KEYSPACE_NOT_FOUND", kNotFound, kNever, 1,
                "no keyspace with that name exists")
FLOTILLA_REASON(kKeyspaceExists, "KEYSPACE_EXISTS", kAlreadyExists, kNever, 1,
                "a keyspace with that name already exists")
FLOTILLA_REASON(kNodeNotFound, "NODE_NOT_FOUND", kNotFound, kNever, 1,
                "the cluster has no node with that id or address")
FLOTILLA_REASON(kGroupNotFound, "GROUP_NOT_FOUND", kNotFound, kNever, 1,
                "this node has no group with that id")
FLOTILLA_REASON(kShardNotFound, "SHARD_NOT_FOUND", kNotFound, kNever, 1,
                "the directory has no shard with that id")
FLOTILLA_REASON(kShardBusy, "SHARD_BUSY", kFailedPrecondition, kNever, 5,
                "another job is running on the shard; the metadata names the job")
FLOTILLA_REASON(kJobNotFound, "JOB_NOT_FOUND", kNotFound, kNever, 1,
                "the directory has no job with that id")
FLOTILLA_REASON(kMembershipRefused, "MEMBERSHIP_REFUSED", kFailedPrecondition, kNever, 1,
                "the membership change is unsafe now: another is in progress, or a learner is behind")
FLOTILLA_REASON(kWrongCluster, "WRONG_CLUSTER", kPermissionDenied, kNever, 8,
                "the data directory or the peer belongs to another cluster")
FLOTILLA_REASON(kIdentityConflict, "IDENTITY_CONFLICT", kPermissionDenied, kNever, 8,
                "the data directory is a duplicate or an older copy of a member's")
FLOTILLA_REASON(kVersionMismatch, "VERSION_MISMATCH", kFailedPrecondition, kNever, 1,
                "a node's binary does not support the required cluster version")
FLOTILLA_REASON(kDataDamaged, "DATA_DAMAGED", kDataLoss, kNever, 1,
                "stored data is corrupt; the message gives the file, the offset and how to recover")
FLOTILLA_REASON(kCancelled, "CANCELLED", kCancelled, kNever, 1,
                "the caller cancelled the request")
FLOTILLA_REASON(kUnimplemented, "UNIMPLEMENTED", kUnimplemented, kNever, 1,
                "this server release does not support the request")
FLOTILLA_REASON(kInternal, "INTERNAL", kInternal, kNever, 1,
                "an internal server error; see the server's log")
FLOTILLA_REASON(kBackupNotFound, "BACKUP_NOT_FOUND", kNotFound, kNever, 1,
                "the location holds no backup, or none for that time or keyspace")
FLOTILLA_REASON(kBackupDamaged, "BACKUP_DAMAGED", kDataLoss, kNever, 1,
                "a file of the backup is missing, truncated or corrupt")
FLOTILLA_REASON(kBackupBusy, "BACKUP_BUSY", kFailedPrecondition, kNever, 5,
                "another job is using the backup location or restoring the keyspace")
FLOTILLA_REASON(kDestinationFull, "DESTINATION_FULL", kResourceExhausted, kNever, 6,
                "the backup location has no free space")
FLOTILLA_REASON(kDestinationUnavailable, "DESTINATION_UNAVAILABLE", kFailedPrecondition, kNever, 5,
                "the backup location cannot be reached, or refuses access")
FLOTILLA_REASON(kUnauthenticated, "UNAUTHENTICATED", kUnauthenticated, kNever, 8,
                "the request has no credentials, or they are wrong or have expired")
FLOTILLA_REASON(kPermissionDenied, "PERMISSION_DENIED", kPermissionDenied, kNever, 8,
                "the user's roles do not allow the request")
FLOTILLA_REASON(kLimitExceeded, "LIMIT_EXCEEDED", kResourceExhausted, kSafe, 6,
                "the user, address or keyspace is at one of its limits; the request had no effect")
FLOTILLA_REASON(kUserNotFound, "USER_NOT_FOUND", kNotFound, kNever, 1,
                "no user with that name exists")
FLOTILLA_REASON(kUserExists, "USER_EXISTS", kAlreadyExists, kNever, 1,
                "a user with that name already exists")
FLOTILLA_REASON(kRoleNotFound, "ROLE_NOT_FOUND", kNotFound, kNever, 1,
                "no role with that name exists")
FLOTILLA_REASON(kRoleExists, "ROLE_EXISTS", kAlreadyExists, kNever, 1,
                "a role with that name already exists")
FLOTILLA_REASON(kLeaseNotFound, "LEASE_NOT_FOUND", kNotFound, kNever, 1,
                "the lease has expired, was revoked, or never existed")
FLOTILLA_REASON(kLockLost, "LOCK_LOST", kFailedPrecondition, kNever, 4,
                "the lock is no longer held with this fencing token; nothing was written")
FLOTILLA_REASON(kQuotaExceeded, "QUOTA_EXCEEDED", kResourceExhausted, kNever, 6,
                "the keyspace has reached its quota of bytes; reads and deletions are still served")
