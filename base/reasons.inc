// The one table of errors: FLOTILLA_REASON(enumerator, name, gRPC code, retry, kvctl's exit code, meaning).
// A new line here needs a line in the errors reference and a test that provokes it; `./dev check`
// compares them.

FLOTILLA_REASON(kNotLeader, "NOT_LEADER", kUnavailable, kRefreshRoute, 5,
                "this node does not lead the group; the metadata names the leader, if known")
FLOTILLA_REASON(kWrongShard, "WRONG_SHARD", kUnavailable, kRefreshRoute, 5,
                "the group does not hold the keys, or no longer; the metadata names what it holds")
FLOTILLA_REASON(kNoQuorum, "NO_QUORUM", kUnavailable, kSafe, 5,
                "the group has no leader, or its leader cannot reach a majority")
FLOTILLA_REASON(kNodeStopping, "NODE_STOPPING", kUnavailable, kSafe, 5,
                "the node is shutting down; another one answers")
FLOTILLA_REASON(kNotReady, "NOT_READY", kUnavailable, kSafe, 5,
                "the node is not yet a member of a cluster, or is still opening its data")
FLOTILLA_REASON(kUnreachable, "UNREACHABLE", kUnavailable, kSafe, 5,
                "no connection to the node could be made, or it broke before the request left")
FLOTILLA_REASON(kDeadlineExceeded, "DEADLINE_EXCEEDED", kDeadlineExceeded, kSafe, 5,
                "the deadline passed before the request had any effect")
FLOTILLA_REASON(kOverloaded, "OVERLOADED", kResourceExhausted, kSafe, 6,
                "a queue is full; the request had no effect")
FLOTILLA_REASON(kDiskFull, "DISK_FULL", kResourceExhausted, kSafe, 6,
                "the node's disk is full; reads go on")
FLOTILLA_REASON(kLagBoundReached, "LAG_BOUND_REACHED", kResourceExhausted, kSafe, 6,
                "the followers of an asynchronous group are as far behind as they may be")
FLOTILLA_REASON(kConditionFailed, "CONDITION_FAILED", kFailedPrecondition, kNever, 4,
                "the key's version, value or absence is not what the condition asked for")
FLOTILLA_REASON(kTxnConflict, "TXN_CONFLICT", kAborted, kRestartTxn, 4,
                "another transaction, or a write, came between; this one was rolled back")
FLOTILLA_REASON(kTxnAborted, "TXN_ABORTED", kAborted, kRestartTxn, 4,
                "the transaction was rolled back by others: it took too long, or somebody said so")
FLOTILLA_REASON(kTxnNotFound, "TXN_NOT_FOUND", kNotFound, kNever, 1,
                "no transaction of that id is open on the node")
FLOTILLA_REASON(kDeadlock, "DEADLOCK", kAborted, kRestartTxn, 4,
                "the transaction waited for others which waited for it, and was the youngest; it was rolled back")
FLOTILLA_REASON(kLockTimeout, "LOCK_TIMEOUT", kAborted, kRestartTxn, 4,
                "a key stayed locked by a transaction; the metadata names it")
FLOTILLA_REASON(kOutcomeUnknown, "OUTCOME_UNKNOWN", kUnknown, kCheckOutcome, 7,
                "the write may or may not have happened")
FLOTILLA_REASON(kSessionExpired, "SESSION_EXPIRED", kFailedPrecondition, kNever, 7,
                "the result of this sequence number is no longer kept; whether it was applied is not known")
FLOTILLA_REASON(kConsistencyUnavailable, "CONSISTENCY_UNAVAILABLE", kFailedPrecondition, kNever, 1,
                "this consistency is not offered here")
FLOTILLA_REASON(kTimestampTooOld, "TIMESTAMP_TOO_OLD", kOutOfRange, kNever, 1,
                "the history at that timestamp has been collected")
FLOTILLA_REASON(kKeyTooLarge, "KEY_TOO_LARGE", kInvalidArgument, kNever, 6,
                "the key exceeds the limit of 16 KiB")
FLOTILLA_REASON(kValueTooLarge, "VALUE_TOO_LARGE", kInvalidArgument, kNever, 6,
                "the value exceeds the limit of 8 MiB")
FLOTILLA_REASON(kBatchTooLarge, "BATCH_TOO_LARGE", kInvalidArgument, kNever, 6,
                "the batch exceeds the limit of 64 MiB")
FLOTILLA_REASON(kBadRange, "BAD_RANGE", kInvalidArgument, kNever, 2,
                "the range is empty or its end lies before its start")
FLOTILLA_REASON(kBadToken, "BAD_TOKEN", kInvalidArgument, kNever, 2,
                "the continuation token is not one that a scan of this range returned")
FLOTILLA_REASON(kBadRequest, "BAD_REQUEST", kInvalidArgument, kNever, 2,
                "a field is missing, unknown or contradicts another")
FLOTILLA_REASON(kKeyspaceNotFound, "KEYSPACE_NOT_FOUND", kNotFound, kNever, 1,
                "there is no keyspace of that name")
FLOTILLA_REASON(kKeyspaceExists, "KEYSPACE_EXISTS", kAlreadyExists, kNever, 1,
                "there is a keyspace of that name already")
FLOTILLA_REASON(kNodeNotFound, "NODE_NOT_FOUND", kNotFound, kNever, 1,
                "the cluster has no node of that id or address")
FLOTILLA_REASON(kGroupNotFound, "GROUP_NOT_FOUND", kNotFound, kNever, 1,
                "there is no group of that id on this node")
FLOTILLA_REASON(kShardNotFound, "SHARD_NOT_FOUND", kNotFound, kNever, 1,
                "the directory knows no shard of that id")
FLOTILLA_REASON(kShardBusy, "SHARD_BUSY", kFailedPrecondition, kNever, 5,
                "another job is about the shard; the metadata names it")
FLOTILLA_REASON(kJobNotFound, "JOB_NOT_FOUND", kNotFound, kNever, 1,
                "the directory knows no job of that id")
FLOTILLA_REASON(kMembershipRefused, "MEMBERSHIP_REFUSED", kFailedPrecondition, kNever, 1,
                "the change of members is unsafe now: another is under way, or a learner lags")
FLOTILLA_REASON(kWrongCluster, "WRONG_CLUSTER", kPermissionDenied, kNever, 8,
                "the data directory or the peer belongs to another cluster")
FLOTILLA_REASON(kIdentityConflict, "IDENTITY_CONFLICT", kPermissionDenied, kNever, 8,
                "the data directory is a duplicate or an older copy of a member's")
FLOTILLA_REASON(kVersionMismatch, "VERSION_MISMATCH", kFailedPrecondition, kNever, 1,
                "a node's binary does not support the cluster version that is needed")
FLOTILLA_REASON(kDataDamaged, "DATA_DAMAGED", kDataLoss, kNever, 1,
                "stored data is damaged; the message names the file, the offset and the way out")
FLOTILLA_REASON(kCancelled, "CANCELLED", kCancelled, kNever, 1,
                "the caller gave the request up")
FLOTILLA_REASON(kUnimplemented, "UNIMPLEMENTED", kUnimplemented, kNever, 1,
                "this version of the server does not know the request")
FLOTILLA_REASON(kInternal, "INTERNAL", kInternal, kNever, 1,
                "a defect of the server; its log says more")
