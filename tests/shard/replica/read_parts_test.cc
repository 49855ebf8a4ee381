// ReadPath, ReadEvaluator and StaleReads.

#include "tests/shard/replica/replica_parts.h"

namespace flotilla {
namespace {

using ReadPathTest = ReplicaPartsTest;

TEST_F(ReadPathTest, ServesAReadAfterARound) {
  Apply(Put("a", "1"));
  const Sent read = Send(GetCall{.key = "a"});
  read_path_.AddRead(read.ticket);
  Settle();
  EXPECT_FALSE(read.answered());
  read_path_.StartRound(false);
  Settle();
  EXPECT_EQ(read.result<kv::GetResult>().value, "1");
}

TEST_F(ReadPathTest, ASnapshotReadWaitsForAdmissionAndThenForItsEntry) {
  const Timestamp at = Apply(Put("a", "1")) + 100;
  const Sent read = Send(GetCall{.key = "a", .as_of = at});
  read_path_.AddRead(read.ticket);
  read_path_.StartRound(false);
  Settle();
  EXPECT_EQ(read_path_.AdmitSnapshotReads(group_.core().last_index().Next()), at);
  read_path_.StartRound(false);
  Settle();
  EXPECT_TRUE(read_path_.awaits_apply());
  Apply(Put("a", "2"));
  EXPECT_EQ(read.result<kv::GetResult>().value, "2");
}

TEST_F(ReadPathTest, ASnapshotReadOfAppliedEntriesNeedsNoRound) {
  const Timestamp applied = Apply(Put("a", "1"));
  const Sent past = Send(GetCall{.key = "a", .as_of = applied});
  const Timestamp later = Issue();
  read_path_.AddRead(past.ticket);
  read_path_.AddRead(Send(GetCall{.key = "a", .as_of = later}).ticket);
  read_path_.ServeSnapshotsUpTo(applied);
  Settle();
  EXPECT_EQ(past.result<kv::GetResult>().value, "1");
  EXPECT_FALSE(read_path_.AdmitSnapshotReads(group_.core().last_index(), later));
  EXPECT_EQ(read_path_.AdmitSnapshotReads(group_.core().last_index(), applied), later);
}

TEST_F(ReadPathTest, ALockingReadWaitsOnlyForEntriesThatWriteItsKeys) {
  const raft::Index next = group_.core().last_index().Next();
  const Sent write = Put("a", "1");
  kv::CommandBatchWriter entry(Issue());
  entry.Add(write.ticket.command());
  early_reads_.in_flight().Add(next, std::move(entry).Finish());
  const Sent other = LockingGet(Begin(), "b");
  read_path_.AddLockingRead(other.ticket);
  read_path_.AddLockingRead(LockingGet(Begin(), "a").ticket);
  read_path_.TakeLocks(next);
  read_path_.StartRound(false);
  Settle();
  EXPECT_TRUE(other.ok());
  EXPECT_TRUE(read_path_.awaits_apply());
}

TEST_F(ReadPathTest, ADeposedLeaderRedirectsReadsThatWaitForUncommittedEntries) {
  read_path_.AddRead(Send(GetCall{.key = "a", .as_of = Issue()}).ticket);
  read_path_.AdmitSnapshotReads(group_.core().last_index().Next());
  read_path_.StartRound(false);
  Settle();
  read_path_.OnDeposed();
  EXPECT_EQ(redirected_.size(), 1u);
  EXPECT_FALSE(read_path_.awaits_apply());
}

TEST_F(ReadPathTest, ACloseGetsItsIndexOnceLeadershipIsConfirmed) {
  std::optional<raft::Index> closed;
  std::vector<ReadPath::Close> closes(1);
  closes[0].at = Timestamp(70);
  closes[0].done = [&](const StatusOr<raft::Index>& index) { closed = index.value(); };
  read_path_.Add({}, std::move(closes));
  EXPECT_EQ(read_path_.AdmitCloses(raft::Index(9)), Timestamp(70));
  read_path_.StartRound(false);
  EXPECT_FALSE(closed);
  Settle();
  EXPECT_EQ(closed, raft::Index(9));
}

TEST_F(ReadPathTest, AFollowerKeepsOnlyReadsThatItMayServe) {
  read_path_.AddRead(Send(GetCall{.key = "a"}).ticket);
  read_path_.AddRead(Send(GetCall{.key = "a", .as_of = Issue()}, ReadBy::kAnyReplica).ticket);
  read_path_.AddLockingRead(LockingGet(Begin(), "a").ticket);
  const Sent confirmed = Send(GetCall{.key = "a"}, ReadBy::kConfirmed);
  read_path_.AddRead(confirmed.ticket);
  EXPECT_EQ(read_path_.TakeLeaderOnly().size(), 3u);
  read_path_.RunAsFollower(false);
  Settle();
  EXPECT_TRUE(confirmed.ok());
}

TEST_F(ReadPathTest, AnAsynchronousLeaderRefusesReadsThatNeedConfirmation) {
  const Sent plain = Send(GetCall{.key = "a"});
  const Sent confirmed = Send(GetCall{.key = "a"}, ReadBy::kConfirmed);
  read_path_.AddRead(plain.ticket);
  read_path_.AddRead(confirmed.ticket);
  read_path_.StartRound(true);
  Settle();
  EXPECT_TRUE(plain.ok());
  EXPECT_TRUE(confirmed.FailedWith(Reason::kConsistencyUnavailable));
}

TEST_F(ReadPathTest, StopFailsReadsAtEveryStage) {
  const Sent in_round = Send(GetCall{.key = "a"}), ready = Send(GetCall{.key = "a"}),
             snapshot = Send(GetCall{.key = "a", .as_of = Issue()}),
             locking = LockingGet(Begin(), "a");
  read_path_.AddRead(in_round.ticket);
  read_path_.StartRound(false);
  read_path_.AddRead(ready.ticket);
  read_path_.AddRead(snapshot.ticket);
  read_path_.AddLockingRead(locking.ticket);
  {
    AnswerCollector answers;
    read_path_.Stop(inbox_.StopStatus(), answers);
  }
  for (const Sent* read : {&in_round, &ready, &snapshot, &locking}) {
    EXPECT_TRUE(read->FailedWith(Reason::kNodeStopping));
  }
}

using ReadEvaluatorTest = ReplicaPartsTest;

TEST_F(ReadEvaluatorTest, LargeReadsLeaveTheThreadsOfRaft) {
  Apply(Put("a", std::string(10'000, 'v')));
  const Sent small = Send(BatchGetCall{.keys = {"a"}});
  const Sent large = Send(BatchGetCall{.keys = std::vector<std::string>(300, "a")});
  std::vector<Ticket> deferred;
  evaluator_.Evaluate({small.ticket, large.ticket}, &deferred);
  EXPECT_TRUE(small.answered());
  ASSERT_EQ(deferred.size(), 1u);
  evaluator_.Evaluate(deferred);
  EXPECT_EQ(large.result<std::vector<kv::GetResult>>().size(), 300u);
}

TEST_F(ReadEvaluatorTest, ALockingScanLocksItsRangeAndReadsAgain) {
  Apply(Put("b", "1"));
  const Sent scan =
      Send(ScanCall{.request = {.start = "a"}, .lock = LockRequest{.owner = {.txn = Begin()}}});
  evaluator_.Evaluate({scan.ticket});
  EXPECT_FALSE(scan.answered());
  EXPECT_EQ(TakeResubmitted(), 1u);
  evaluator_.Evaluate({scan.ticket});
  EXPECT_EQ(scan.result<kv::ScanPage>().rows.size(), 1u);
  EXPECT_EQ(scan.result<kv::ScanPage>().locked.size(), 1u);
  EXPECT_FALSE(concurrency_.AdmitWrite(Put("c", "1").ticket));
}

TEST_F(ReadEvaluatorTest, SkipLockedReadsOmitWhatOthersHold) {
  for (const char* key : {"a", "b"}) Apply(Put(key, "1"));
  ASSERT_TRUE(Lock(LockingGet(Begin(), "a")));
  const LockRequest skip{.owner = {.txn = Begin()}, .patience = LockPatience::kSkipLocked};
  const Sent get = LockingGet(skip.owner.txn, "a", skip);
  ASSERT_TRUE(Lock(get));
  const Sent scan = Send(ScanCall{.request = {.start = "a"}, .lock = skip});
  evaluator_.Evaluate({get.ticket, scan.ticket});
  EXPECT_TRUE(get.result<std::vector<kv::GetResult>>().at(0).skipped);
  evaluator_.Evaluate(inbox_.Take().requests.tickets);
  ASSERT_EQ(scan.result<kv::ScanPage>().rows.size(), 1u);
  EXPECT_EQ(scan.result<kv::ScanPage>().rows[0].key, "b");
}

TEST_F(ReadEvaluatorTest, ReportsThatATransactionHasNoRecord) {
  const Sent read = Send(TxnRecordCall{.anchor = kv::Encoded("a"), .txn = Begin()});
  evaluator_.Evaluate({read.ticket});
  EXPECT_FALSE(read.result<TxnRecordResult>().record);
}

using StaleReadsTest = ReplicaPartsTest;

TEST_F(StaleReadsTest, ASnapshotAboveTheLogNeedsAClosedTimestampWhoseIndexIsApplied) {
  const Timestamp at = Apply(Put("a", "1")) + 100;
  const Sent read = Send(GetCall{.key = "a", .as_of = at}, ReadBy::kAnyReplica);
  const auto serve = [&] {
    return stale_reads_.Serve({read.ticket}, StaleReads::LongReads::kLater);
  };
  EXPECT_EQ(serve().for_leader.size(), 1u);
  sequencer_.closed().Note(
      {.index = store_.applied().Next(), .timestamp = at, .asked = process_.Now()});
  EXPECT_EQ(serve().for_leader.size(), 1u);
  Apply(Put("a", "2"));
  EXPECT_TRUE(serve().for_leader.empty());
  EXPECT_EQ(read.result<kv::GetResult>().value, "2");
}

TEST_F(StaleReadsTest, DefersLongReads) {
  const Timestamp at = Apply(Put("a", "1"));
  AggregateCall count;
  count.request.as_of = at;
  const Sent read = Send(count, ReadBy::kAnyReplica);
  EXPECT_TRUE(stale_reads_.Serve({read.ticket}, StaleReads::LongReads::kLater).for_leader.empty());
  EXPECT_FALSE(read.answered());
  Settle(std::chrono::seconds(5));
  EXPECT_TRUE(read.ok());
}

}  // namespace
}  // namespace flotilla
