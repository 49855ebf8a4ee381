// The table of planted bugs: FLOTILLA_PLANT(enumerator, name, the mistake).

// Elections.
FLOTILLA_PLANT(kVoteNotDurable, "vote-not-durable",
               "votes and terms leave before the disk has them")
FLOTILLA_PLANT(kVoteForgotten, "vote-forgotten", "a restarted node does not know whom it voted for")
FLOTILLA_PLANT(kVoteForAnyone, "vote-for-anyone", "a node votes for everyone who asks in a term")
FLOTILLA_PLANT(kPreVoteCounted, "pre-vote-counted",
               "the grant of a pre-vote counts as a vote, which promises something")
FLOTILLA_PLANT(kLeaderDeposed, "leader-deposed",
               "a node votes for another although it has heard its leader just now")
FLOTILLA_PLANT(kVoteForStaleLog, "vote-for-stale-log",
               "a vote does not depend on how far the candidate's log goes")

// Replication and commitment.
FLOTILLA_PLANT(kOldTermCounted, "old-term-counted",
               "a leader commits an entry of an earlier term by counting")
FLOTILLA_PLANT(kOwnEntryUndurable, "own-entry-undurable",
               "a leader counts itself for an entry that its own disk does not have yet")
FLOTILLA_PLANT(kAcknowledgeBeforeSync, "acknowledge-before-sync",
               "an entry counts as durable when it is written, not when it is synced")
FLOTILLA_PLANT(kOldAppendTruncates, "old-append-truncates",
               "a late duplicate of an append cuts off what came after it")
FLOTILLA_PLANT(kConflictByIndex, "conflict-by-index",
               "a follower keeps what it has at an index, whatever its term")
FLOTILLA_PLANT(kPreviousUnchecked, "previous-unchecked",
               "a follower appends without a look at the entry before")
FLOTILLA_PLANT(kHeartbeatCommitsAll, "heartbeat-commits-all",
               "a heartbeat's commit index goes beyond what the follower matches")
FLOTILLA_PLANT(kOldCompletionConfirms, "old-completion-confirms",
               "a disk completion confirms entries that were overwritten meanwhile")

// Members.
FLOTILLA_PLANT(kLearnerCounted, "learner-counted", "a learner's acknowledgement counts as a voter's")
FLOTILLA_PLANT(kOverlappingChanges, "overlapping-changes",
               "a change of members begins before the last one is committed")

// Reads.
FLOTILLA_PLANT(kReadsUnconfirmed, "reads-unconfirmed",
               "a leader answers reads without asking whether it still leads")
FLOTILLA_PLANT(kReadBeforeNoop, "read-before-noop",
               "a new leader confirms reads before it has committed anything in its term")
FLOTILLA_PLANT(kReadBeforeApplied, "read-before-applied",
               "a read is served before its read index is applied")
FLOTILLA_PLANT(kReadsAnywhere, "reads-anywhere", "a follower answers linearizable reads by itself")
FLOTILLA_PLANT(kLeaseAcrossPause, "lease-across-pause",
               "a leader that was paused counts its lease by the ticks that it got")
FLOTILLA_PLANT(kLeaseByOwnTimeout, "lease-by-own-timeout",
               "a leader counts its lease by its own election timeout, not by what followers promise")
FLOTILLA_PLANT(kRoundTripIgnored, "round-trip-ignored",
               "timeouts do not grow with the delay between nodes")
FLOTILLA_PLANT(kRowOutlivesWrite, "row-outlives-write",
               "a write leaves the row that it replaces in the cache")
FLOTILLA_PLANT(kRangeOutlivesWrite, "range-outlives-write",
               "a write leaves the rows that it replaces in the cache of ranges")
FLOTILLA_PLANT(kRowsOutliveInstall, "rows-outlive-install",
               "the cache keeps the rows of a state that a snapshot has replaced")

// The log and its disk.
FLOTILLA_PLANT(kFailedSyncIgnored, "failed-sync-ignored", "a sync that fails is taken for done")
FLOTILLA_PLANT(kFailedSyncRetried, "failed-sync-retried",
               "a failed sync is tried again, and believed the second time")
FLOTILLA_PLANT(kDirectoryNotSynced, "directory-not-synced",
               "the name of a new log segment is not synced")
FLOTILLA_PLANT(kChecksumWithoutGeneration, "checksum-without-generation",
               "an old record in a recycled segment passes for a new one")
FLOTILLA_PLANT(kRecoveredNotSynced, "recovered-not-synced",
               "what recovery has read is relied on without a sync")
FLOTILLA_PLANT(kTailNotRewritten, "tail-not-rewritten",
               "recovery syncs what it has read, which the system takes for written since a sync "
               "failed")
FLOTILLA_PLANT(kReleasedBeforeFlush, "released-before-flush",
               "the log lets go of what the state machine has not flushed")

// The state machine.
FLOTILLA_PLANT(kRetryExecutedTwice, "retry-executed-twice",
               "a repeated write is executed again instead of getting its first answer")
FLOTILLA_PLANT(kSessionsForgotten, "sessions-forgotten",
               "a restarted state machine does not know the answers that it gave")
FLOTILLA_PLANT(kSessionsNotInSnapshot, "sessions-not-in-snapshot",
               "the answers given so far do not travel with a snapshot")
FLOTILLA_PLANT(kAppliedBeforeEffects, "applied-before-effects",
               "the applied index reaches the disk before the effects")
FLOTILLA_PLANT(kSnapshotNotSynced, "snapshot-not-synced",
               "an installed snapshot's names are not synced before the log is reset to it")
FLOTILLA_PLANT(kInstallHalfRenamed, "install-half-renamed",
               "what an interrupted install has renamed stays half renamed")
FLOTILLA_PLANT(kSplitDropsLast, "split-drops-last",
               "a memtable's node that is split loses its last entry")
FLOTILLA_PLANT(kTtlByLocalClock, "ttl-by-local-clock", "each replica expires keys by its own clock")
FLOTILLA_PLANT(kBatchBlind, "batch-blind",
               "a command does not see what those before it in its batch have written")

// Answers.
FLOTILLA_PLANT(kPerhapsMeansNo, "perhaps-means-no",
               "a write whose outcome is not known is reported as failed")
FLOTILLA_PLANT(kNumberedAnew, "numbered-anew",
               "a restarted node gives its requests numbers that its former self gave, and takes the "
               "answers to those for its own")

// Shards.
FLOTILLA_PLANT(kReadsUnowned, "reads-unowned",
               "a read is not held against the group's range when it is served")
FLOTILLA_PLANT(kWritesUnowned, "writes-unowned",
               "a write is not held against the group's range when it is applied")
FLOTILLA_PLANT(kSessionsNotSplit, "sessions-not-split",
               "a group that is split off does not know the answers that were given before")
FLOTILLA_PLANT(kChildOfNothing, "child-of-nothing",
               "a message to a group makes a replica of it before the split here has")
FLOTILLA_PLANT(kChildNotInPlace, "child-not-in-place",
               "a split takes effect before the new group's directory is synced in its place")
FLOTILLA_PLANT(kBirthRepeated, "birth-repeated",
               "a group that was split off is pruned anew at every start")
FLOTILLA_PLANT(kEpochUnchecked, "epoch-unchecked",
               "a control command takes effect whatever the group's epoch is by then")
FLOTILLA_PLANT(kSplitAmidChange, "split-amid-change",
               "a group is split while its members change")
FLOTILLA_PLANT(kVoteLeftBehind, "vote-left-behind",
               "a node forgets with a group what it has voted")
FLOTILLA_PLANT(kVotesWithNothing, "votes-with-nothing",
               "a node that is added again votes without what it once acknowledged")
FLOTILLA_PLANT(kRetiredByOldMap, "retired-by-old-map",
               "a node gives up a replica that its old copy of the directory does not have")
FLOTILLA_PLANT(kUnreportedRemoved, "unreported-removed",
               "a node deletes the new half of a split that the directory has not recorded")
FLOTILLA_PLANT(kStaleJobStep, "stale-job-step",
               "a deposed leader's step overwrites the record of a job that has moved on")
FLOTILLA_PLANT(kEditBlind, "edit-blind",
               "an edit of the directory takes effect although another came first")
FLOTILLA_PLANT(kFoundedAnew, "founded-anew",
               "a restarted node founds the groups of a new keyspace once more")
FLOTILLA_PLANT(kScanEndsAtShard, "scan-ends-at-shard",
               "a scan ends where its first shard does")
FLOTILLA_PLANT(kReadsCollected, "reads-collected",
               "a read as of a time whose versions may have been collected is served")
FLOTILLA_PLANT(kSliceTakenForAll, "slice-taken-for-all",
               "a deletion goes although older versions of its key lie beneath the compaction")
FLOTILLA_PLANT(kReadersUnheard, "readers-unheard",
               "nodes do not hear of the transactions that others run")
FLOTILLA_PLANT(kAsOfNotAwaited, "as-of-not-awaited",
               "a read as of a timestamp does not wait for what was proposed below it")
FLOTILLA_PLANT(kFloorForgotten, "floor-forgotten",
               "a write gets a timestamp below that of a read which did not see it")
FLOTILLA_PLANT(kPartsUntrimmed, "parts-untrimmed",
               "a page of a hash keyspace has rows beyond where the first of its parts ends")

FLOTILLA_PLANT(kFrozenServes, "frozen-serves", "a group that is to be merged answers reads on")
FLOTILLA_PLANT(kSessionsNotMerged, "sessions-not-merged",
               "a group that takes in another does not know the answers that this one gave")
FLOTILLA_PLANT(kMergedInMidst, "merged-in-midst",
               "a group takes in another before this one stands still on all nodes")
FLOTILLA_PLANT(kOldRowsComeBack, "old-rows-come-back",
               "the cache keeps rows that a group gave away, until it has them again")

// Transactions.
FLOTILLA_PLANT(kIntentsOverlooked, "intents-overlooked",
               "reads do not wait for transactions that may be committed")
FLOTILLA_PLANT(kStagedAborted, "staged-aborted",
               "whoever finds a transaction's time up aborts it, although its coordinator may have "
               "answered")
FLOTILLA_PLANT(kCommitBeforePrepares, "commit-before-prepares",
               "a transaction is committed at a timestamp below that of one of its prepares")
FLOTILLA_PLANT(kScansUnchecked, "scans-unchecked",
               "a serializable transaction does not check the ranges that it has read")
FLOTILLA_PLANT(kNoFence, "no-fence",
               "a part of a transaction that is rolled back can be prepared afterwards")
FLOTILLA_PLANT(kFirstUnchecked, "first-committer-unchecked",
               "what a transaction writes is not held against what others have written since its start")
FLOTILLA_PLANT(kReadersPassed, "readers-passed",
               "a write does not wait for those who have read the key and are being committed")
FLOTILLA_PLANT(kPlainWritesPass, "plain-writes-pass",
               "a plain write does not mind that a transaction is about to write the key")
FLOTILLA_PLANT(kOnePhaseUnchecked, "one-phase-unchecked",
               "a transaction of one group commits without a look at what it has read")
FLOTILLA_PLANT(kSilenceIsYes, "silence-is-yes",
               "a part of a transaction whose prepare was not answered counts as prepared")
FLOTILLA_PLANT(kTxnPerhapsMeansNo, "txn-perhaps-means-no",
               "a commit whose outcome is not known is reported as refused")
FLOTILLA_PLANT(kDecisionOverwritten, "decision-overwritten",
               "a later decision takes the place of the one in the record")
FLOTILLA_PLANT(kSettledByClock, "settled-by-clock",
               "whoever finds a transaction's time up rolls it back without asking its record")
FLOTILLA_PLANT(kRecordForgottenEarly, "record-forgotten-early",
               "a transaction's record goes when its time is up, whatever is left of it elsewhere")
FLOTILLA_PLANT(kResolveEndsEarly, "resolve-ends-early",
               "what is more than one step resolves of a transaction is taken for resolved")
FLOTILLA_PLANT(kLocksNotMerged, "locks-not-merged",
               "a group that takes in another does not take the locks of transactions there")
FLOTILLA_PLANT(kCoordinatorAwaited, "coordinator-awaited",
               "whoever is prepared waits for the coordinator, as in classic two-phase commit, also "
               "when that is gone")
FLOTILLA_PLANT(kDirtyReads, "dirty-reads",
               "read committed sees what may yet be rolled back, as read uncommitted does")
FLOTILLA_PLANT(kBatchRepeated, "batch-repeated",
               "a batch over several shards that is sent again is carried out again")
FLOTILLA_PLANT(kLocksTrusted, "locks-trusted",
               "a commit does not check what was locked on the way: its leader may have changed")
FLOTILLA_PLANT(kEarlyUnconfirmed, "early-unconfirmed",
               "who has read what others were yet to commit is not told that it came to nothing")
FLOTILLA_PLANT(kResolveForgetsOne, "resolve-forgets-one",
               "of what a transaction has written in a group the last key gets no version")
FLOTILLA_PLANT(kRepeatedToldAtOnce, "repeated-told-at-once",
               "a commit whose prepare was sent again is told without a look at its record")
FLOTILLA_PLANT(kDroppedInUse, "dropped-in-use",
               "a keyspace goes while transactions that have written in it are being committed")

// Timestamps.
FLOTILLA_PLANT(kOracleWindowNotDurable, "oracle-window-not-durable",
               "the oracle gives out timestamps of a window that the directory does not have yet")
FLOTILLA_PLANT(kHandoverRepeated, "handover-repeated",
               "the oracle takes over the rest of a window again when the message is duplicated")
FLOTILLA_PLANT(kOracleStartsAhead, "oracle-starts-ahead",
               "a new oracle starts at the end of the old window at once, so that keys expire early")
FLOTILLA_PLANT(kOracleAskerSuffices, "oracle-asker-suffices",
               "who asks for timestamps completes the quorum, however many it takes")
FLOTILLA_PLANT(kOracleUnconfirmed, "oracle-unconfirmed",
               "a leader gives out timestamps without asking whether it still leads")
FLOTILLA_PLANT(kSpareForLater, "spare-for-later",
               "a write gets a timestamp that was given out before it came, and spared")
FLOTILLA_PLANT(kBroughtUnderReads, "brought-under-reads",
               "a commit goes at the timestamp it has brought, although its group was read later")

// Groups that replicate asynchronously.
FLOTILLA_PLANT(kLostUnsaved, "lost-unsaved",
               "what was answered and is lost with its leader is not kept for the operator")
FLOTILLA_PLANT(kStateNotBroughtBack, "state-not-brought-back",
               "a deposed leader keeps what it had applied and others have never heard of")
FLOTILLA_PLANT(kTxnAnsweredAhead, "txn-answered-ahead",
               "a transaction is told what may yet be lost with the leader")
FLOTILLA_PLANT(kLagUnbounded, "lag-unbounded",
               "a leader answers however far its followers are behind")
// Replication as the directory has it.
FLOTILLA_PLANT(kPolicyUnconfirmed, "policy-unconfirmed",
               "a new leader goes by whatever copy of the directory its node has")

// Identity and links.
FLOTILLA_PLANT(kLineageIgnored, "lineage-ignored",
               "any process that names a member's id is accepted as that member")
FLOTILLA_PLANT(kLogPositionUnwitnessed, "log-position-unwitnessed",
               "peers do not remember how far a node's log was durable")
FLOTILLA_PLANT(kMoveUnawaited, "move-unawaited",
               "a node is accepted at a new address while it still runs at the old one")
FLOTILLA_PLANT(kNoRelay, "no-relay", "messages are not relayed around a broken link")
FLOTILLA_PLANT(kDataUnmarked, "data-unmarked",
               "an upgrade is finalized although a node may still go back to the old binary")
FLOTILLA_PLANT(kProtobufTooEarly, "protobuf-too-early",
               "peer calls are sent as Protocol Buffers before cluster version 3 is active")

// Reads on any replica.
FLOTILLA_PLANT(kCloseUnconfirmed, "close-unconfirmed",
               "a leader closes a time without anybody's word that it still leads")
FLOTILLA_PLANT(kSenderIsQuorum, "sender-is-quorum",
               "the term of any one replica proves that a leader still leads")
FLOTILLA_PLANT(kForwardedReadUnawaited, "forwarded-read-unawaited",
               "a forwarded snapshot read does not wait for the entries below its timestamp")
FLOTILLA_PLANT(kCloseUnawaited, "close-unawaited",
               "a time is closed while smaller timestamps are on their way to writes")
FLOTILLA_PLANT(kSessionForgotten, "session-forgotten",
               "a read does not mind what its session has seen")
FLOTILLA_PLANT(kStalenessFromAnswer, "staleness-from-answer",
               "staleness is counted from the leader's answer instead of the question")

// Comparison of replicas.
FLOTILLA_PLANT(kVerifyReadsLatest, "verify-reads-latest",
               "a replica digests its latest state instead of that at the check's log index")
FLOTILLA_PLANT(kVerifyBelowSafePoint, "verify-below-safe-point",
               "replicas compare history that some of them may have garbage-collected")
FLOTILLA_PLANT(kVerifyCountsExpiries, "verify-counts-expiries",
               "replicas compare the tombstones of expired keys")
FLOTILLA_PLANT(kVerifyTrustsFirst, "verify-trusts-first",
               "replicas are compared with the first one instead of the majority")

// Backup and restore.
FLOTILLA_PLANT(kBackupReadsNewest, "backup-reads-newest",
               "a backup reads the newest versions instead of those at its timestamp")
FLOTILLA_PLANT(kBackupSkipsIntents, "backup-skips-intents",
               "a backup does not wait for transactions that are committing")
FLOTILLA_PLANT(kBackupDeletionsOmitted, "backup-deletions-omitted",
               "an incremental backup leaves out deletions")
FLOTILLA_PLANT(kBackupGapIgnored, "backup-gap-ignored",
               "an incremental backup assumes that no deletion has been garbage-collected")
FLOTILLA_PLANT(kRestoreUnderDeletions, "restore-under-deletions",
               "a restore keeps the versions of keys although the target has later deletions")
FLOTILLA_PLANT(kReplacedUnsealed, "replaced-unsealed",
               "the shards of a replaced keyspace keep serving nodes with an outdated directory")
FLOTILLA_PLANT(kUndropKeepsLeased, "undrop-keeps-leased",
               "an undropped keyspace keeps the keys whose leases have ended since the drop")
FLOTILLA_PLANT(kBackupLineageIgnored, "backup-lineage-ignored",
               "a backup builds on one from a history that the cluster has abandoned")
FLOTILLA_PLANT(kRestoreKeepsChain, "restore-keeps-chain",
               "a backup builds on one from before a restore that has kept its versions")
FLOTILLA_PLANT(kIngestOverwrites, "ingest-overwrites",
               "a restore overwrites keys that have changed since it began")

// Disaster recovery.
FLOTILLA_PLANT(kRecoveryUnfenced, "recovery-unfenced", "nodes that were declared dead may return")
FLOTILLA_PLANT(kRecoveryHidesLag, "recovery-hides-lag",
               "the report says that a survivor has all writes of its shard")
FLOTILLA_PLANT(kRecoveryIgnoresProof, "recovery-ignores-proof",
               "a transaction is rolled back although one of its parts is committed")
FLOTILLA_PLANT(kRecoveryHidesTransactions, "recovery-hides-transactions",
               "transactions that a recovery rolls back are not reported")
FLOTILLA_PLANT(kRecoveryKeepsTime, "recovery-keeps-time",
               "timestamps continue from the window of a directory that was set back")
FLOTILLA_PLANT(kRecoveryKeepsBackupChain, "recovery-keeps-backup-chain",
               "the first backup after a recovery is incremental")
FLOTILLA_PLANT(kStaleAccessServed, "stale-access-served",
               "a node that is cut off from the directory keeps honouring its old grants")
FLOTILLA_PLANT(kStreamKeepsRights, "stream-keeps-rights",
               "an open stream keeps the rights that its user had when it began")
FLOTILLA_PLANT(kHeadSupersedesBody, "head-supersedes-body",
               "a compaction takes the value of a large version for an older version")
FLOTILLA_PLANT(kFeedPassesIntents, "feed-passes-intents",
               "a feed advances past the intent of a transaction that may still commit")
FLOTILLA_PLANT(kFeedSkipsExpiries, "feed-skips-expiries",
               "a feed misses the expiry of a key that is not written again")
FLOTILLA_PLANT(kFeedIndexSurvivesMerge, "feed-index-survives-merge",
               "the index of recent changes counts as complete after a merge")
FLOTILLA_PLANT(kFeedUncommitted, "feed-uncommitted",
               "an asynchronous leader reports changes that are not committed")
FLOTILLA_PLANT(kFeedEndsAtShard, "feed-ends-at-shard",
               "a read of changes ends where a shard that has split now ends")
FLOTILLA_PLANT(kFeedFastestShard, "feed-fastest-shard",
               "a watch advances with the fastest of its shards, not the slowest")
FLOTILLA_PLANT(kFeedJoinsWithGap, "feed-joins-with-gap",
               "a resumed watch joins the live feed without catching up")
FLOTILLA_PLANT(kWatchSkipsCollected, "watch-skips-collected",
               "a watch resumes although a version that it has missed may be collected")
FLOTILLA_PLANT(kWatchSkipsDeletions, "watch-skips-deletions",
               "a watch resumes although a deletion that it has missed may be collected")
FLOTILLA_PLANT(kDeletionsNotMerged, "deletions-not-merged",
               "a merge drops the right group's summary of deletions")
FLOTILLA_PLANT(kLeaseRenewalIgnored, "lease-renewal-ignored",
               "a lease is expired without a check that it was not renewed meanwhile")
FLOTILLA_PLANT(kRenewalSkipsMonitor, "renewal-skips-monitor",
               "a renewal succeeds in memory although a monitor has not responded")
FLOTILLA_PLANT(kRenewalWhileEnding, "renewal-while-ending",
               "a monitor renews a lease in memory while it is ending that lease")
FLOTILLA_PLANT(kLeaseByWallClock, "lease-by-wall-clock",
               "leases are timed by the wall clock")
FLOTILLA_PLANT(kLeaseAttachUnchecked, "lease-attach-unchecked",
               "a key is attached to a lease that ends before the commit")
FLOTILLA_PLANT(kLeaseDeletesDetached, "lease-deletes-detached",
               "the end of a lease deletes a key that was overwritten since")
FLOTILLA_PLANT(kSealIgnored, "seal-ignored", "a shard accepts puts with a lease that it has sealed")
FLOTILLA_PLANT(kSealNotSplit, "seal-not-split", "a split drops the seals of leases")
FLOTILLA_PLANT(kRegistrationLasts, "registration-lasts",
               "a shard accepts a put whose registration is older than its seals")
FLOTILLA_PLANT(kLeaseGoneUnsealed, "lease-gone-unsealed",
               "a lease is reported as ended while its shards still accept puts")
FLOTILLA_PLANT(kLeasedKeysNotMerged, "leased-keys-not-merged",
               "a merge drops the right group's index of leased keys")
FLOTILLA_PLANT(kEffectDenied, "effect-denied",
               "a call that has queued a contender or granted a lease reports that it had no effect")
FLOTILLA_PLANT(kFenceUnchecked, "fence-unchecked",
               "a fence is checked when it is read, but not at the commit")
FLOTILLA_PLANT(kLockByLeaseOrder, "lock-by-lease-order",
               "the contender with the smallest key holds a lock, not the oldest")
FLOTILLA_PLANT(kIntentLosesLease, "intent-loses-lease",
               "the resolution of an intent leaves the lease out of the key's metadata")
FLOTILLA_PLANT(kBranchPassesIntents, "branch-passes-intents",
               "a branching command compares and reads keys without waiting for their intents")
FLOTILLA_PLANT(kBranchRefusalForgotten, "branch-refusal-forgotten",
               "the session does not record that a branching command spans shards")
FLOTILLA_PLANT(kBlockedWriteOvertaken, "blocked-write-overtaken",
               "later prepares lock the keys of a write that waits for earlier ones")
FLOTILLA_PLANT(kEtcdStaleRevision, "etcd-stale-revision",
               "an etcd read uses the newest timestamp that its node knows, not a fresh one")
FLOTILLA_PLANT(kRangeIntentUnseen, "range-intent-unseen", "reads do not wait for a range intent")
FLOTILLA_PLANT(kRangeIntentPassed, "range-intent-passed",
               "writes and prepares do not wait for a range intent")
FLOTILLA_PLANT(kRangeIntentEndsEarly, "range-intent-ends-early",
               "a range intent is removed after the first step of its resolution")
FLOTILLA_PLANT(kEtcdCompareUnchecked, "etcd-compare-unchecked",
               "the commit of an etcd transaction does not check the keys that it only compared")
FLOTILLA_PLANT(kEtcdReadsBeforeCommit, "etcd-reads-before-commit",
               "the responses of an etcd transaction come from its start, not from its commit")
FLOTILLA_PLANT(kEtcdProgressEarly, "etcd-progress-early",
               "an etcd progress response does not wait for the watches")
FLOTILLA_PLANT(kEtcdProgressOvertaken, "etcd-progress-overtaken",
               "later events are sent before an etcd progress response")
FLOTILLA_PLANT(kClientIgnoresMembers, "client-ignores-members",
               "the client's watches, leases and locks fail over only among its endpoints")
FLOTILLA_PLANT(kWatchResumesAtPresent, "watch-resumes-at-present",
               "the client's watch resumes without its position")
FLOTILLA_PLANT(kNothingCombined, "nothing-combined",
               "contending requests take the locks and commit one at a time")
FLOTILLA_PLANT(kCombinedReadsStale, "combined-reads-stale",
               "a request does not see the writes of earlier requests in its combined commit")
FLOTILLA_PLANT(kCombinedTwice, "combined-twice",
               "two copies of a session's write take effect in one combined commit")
FLOTILLA_PLANT(kCombinedSessionForgotten, "combined-session-forgotten",
               "a combined commit does not record the results of its sessions")
FLOTILLA_PLANT(kCombinedAttachesEarly, "combined-attaches-early",
               "a combined commit gives an attachment row another version than its key")
FLOTILLA_PLANT(kReleaseLeavesNoReceipt, "release-leaves-no-receipt",
               "a part that is released before the decision looks unprepared to a recovery")
FLOTILLA_PLANT(kReleaseTakesOtherParts, "release-takes-other-parts",
               "the release of a part also removes the locks of other parts in its span")
FLOTILLA_PLANT(kLostLockAwaited, "lost-lock-awaited",
               "a prepare that has lost its lock queues behind transactions that wait for it")
FLOTILLA_PLANT(kNothingDelegated, "nothing-delegated",
               "each node combines its own contending requests, so the nodes take turns")
FLOTILLA_PLANT(kDelegatedBranchForgotten, "delegated-branch-forgotten",
               "the result of a delegated write does not say which branches it has taken")
FLOTILLA_PLANT(kDelegateRefusalForgotten, "delegate-refusal-forgotten",
               "a delegate hands a write back without recording that in its session")
FLOTILLA_PLANT(kUntimedKeepsTime, "untimed-keeps-time",
               "a group's time stays below the versions that an entry without a timestamp writes")
FLOTILLA_PLANT(kUntimedKeepsFloor, "untimed-keeps-floor",
               "a write may get a timestamp below that of a commit which its group has resolved")
FLOTILLA_PLANT(kIndexNotRebuilt, "index-not-rebuilt",
               "the version index counts as complete after a merge or a restore")
FLOTILLA_PLANT(kStaleHeadsKept, "stale-heads-kept",
               "keys that return to a group keep the heads that they had there before")
FLOTILLA_PLANT(kExpiryNotIndexed, "expiry-not-indexed",
               "the version index has no change row for the expiry of a key")
FLOTILLA_PLANT(kCountsOutliveLog, "counts-outlive-log",
               "a cached count is moved over a time whose creations and deletions were collected")
FLOTILLA_PLANT(kLocalReadUnawaited, "local-read-unawaited",
               "a follower reads at a timestamp before it has applied the index that closes it")
FLOTILLA_PLANT(kCommitsNotAnnounced, "commits-not-announced",
               "a follower that serves reads learns of a commit only with the next tick")
FLOTILLA_PLANT(kDeletedRunHidesPast, "deleted-run-hides-past",
               "a scan skips keys that were deleted only after its timestamp")
FLOTILLA_PLANT(kDeletedRunOutlivesWrite, "deleted-run-outlives-write",
               "a key that is put among deleted keys is skipped with them")
FLOTILLA_PLANT(kFeedSharesOtherChange, "feed-shares-other-change",
               "a watcher gets another watcher's copy of a change, although the two differ")
FLOTILLA_PLANT(kOutageProgressAhead, "outage-progress-ahead",
               "without a quorum, a watch's progress is that of the node's newest shard")
FLOTILLA_PLANT(kOutageSkipsHistory, "outage-skips-history",
               "a watch that is created without a quorum skips what its node has applied")
FLOTILLA_PLANT(kStaleRevisionTooNew, "stale-revision-too-new",
               "a read without a quorum reports a revision that one of its shards has not reached")
FLOTILLA_PLANT(kRetraceSeesExpired, "retrace-sees-expired",
               "a transaction's response compares keys that have expired at its commit")
FLOTILLA_PLANT(kTombstoneHeadLeftBehind, "tombstone-head-left-behind",
               "an old version's head is written later than that of the tombstone that hides it")
FLOTILLA_PLANT(kSendBudgetLeaks, "send-budget-leaks",
               "a watch stream that has ended keeps its part of the budget for unsent events")
FLOTILLA_PLANT(kSendBudgetIgnored, "send-budget-ignored",
               "watch streams get large events although the budget for unsent ones is used up")
FLOTILLA_PLANT(kGapCheckpointUnmarked, "gap-checkpoint-unmarked",
               "a checkpoint at an expiry during an outage looks like one of an abandoned history")
FLOTILLA_PLANT(kDeletionNotCounted, "deletion-not-counted",
               "the version index has no count row for a deletion")
FLOTILLA_PLANT(kListTakesNewerRow, "list-takes-newer-row",
               "a list at a timestamp returns a cached row that was written later")
FLOTILLA_PLANT(kSweepTakesLiveRows, "sweep-takes-live-rows",
               "the sweep of a lease's stale attachment rows also removes those of attached keys")
FLOTILLA_PLANT(kLearnerTakesReplicas, "learner-takes-replicas",
               "a node that was announced as a learner gets replicas before its promotion")
FLOTILLA_PLANT(kJoinTrustsStaleRoster, "join-trusts-stale-roster",
               "a node that has missed the announcement of a learner admits it as a future voter")
FLOTILLA_PLANT(kTenantsShareLeaseIds, "tenants-share-lease-ids",
               "a tenant's lease ids are stored as they are, so they collide with another's")
FLOTILLA_PLANT(kTenantSeesAllLeases, "tenant-sees-all-leases",
               "a tenant's calls about leases are not confined to its own")
FLOTILLA_PLANT(kCountsCrossKeyspaces, "counts-cross-keyspaces",
               "the count that is remembered for a list's next page serves another keyspace")
FLOTILLA_PLANT(kTenantCompactsOthers, "tenant-compacts-others",
               "a tenant's compaction applies to the keyspace of the clients without a tenant")
FLOTILLA_PLANT(kTenantAlarmsShared, "tenant-alarms-shared",
               "an alarm of the clients without a tenant stops the tenants too")
FLOTILLA_PLANT(kTenantTakesAllCalls, "tenant-takes-all-calls",
               "one tenant's calls may fill the node's bounds on open calls")
FLOTILLA_PLANT(kTenantTakesSendBudget, "tenant-takes-send-budget",
               "one tenant's slow watches may use up the budget for unsent events")
FLOTILLA_PLANT(kQuotaRefusesDeletions, "quota-refuses-deletions",
               "a keyspace at its quota of bytes refuses deletions too")
FLOTILLA_PLANT(kQuotaKeepsOldUse, "quota-keeps-old-use",
               "a keyspace at its quota of bytes is not measured again after deletions")
