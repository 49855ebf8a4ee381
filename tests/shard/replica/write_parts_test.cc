// ProposalQueue, WritePath, WriteResponder, TtlTicker and AsyncReplication.

#include "tests/shard/replica/replica_parts.h"

namespace flotilla {
namespace {

using ProposalQueueTest = ReplicaPartsTest;

TEST_F(ProposalQueueTest, BatchesTheFirstWritesIntoOneEntryWithConsecutiveTimestamps) {
  const Sent a = Put("a", "1"), b = Put("b", "2"), c = Put("c", "3");
  for (const Sent* sent : {&a, &b, &c}) queue_.Add(sent->ticket);
  const Timestamp first = Issue(2);
  queue_.Propose(first, 2);
  EXPECT_EQ(queue_.EntriesInFlight(), 1u);
  EXPECT_EQ(queue_.size(), 1u);
  Settle();
  EXPECT_EQ(a.result<kv::WriteResult>().timestamp, first);
  EXPECT_EQ(b.result<kv::WriteResult>().timestamp, first + 1);
  EXPECT_FALSE(c.answered());
}

TEST_F(ProposalQueueTest, UsesAPreparedEntry) {
  Sent write = Put("a", "1");
  write.ticket.entry = std::make_shared<kv::CommandBatchWriter>(Timestamp());
  write.ticket.entry->Add(write.ticket.command());
  queue_.Add(write.ticket);
  const Timestamp at = Issue(1);
  queue_.Propose(at, 1);
  Settle();
  EXPECT_EQ(write.result<kv::WriteResult>().timestamp, at);
  EXPECT_EQ(write.ticket.entry->count(), 0u);
}

TEST_F(ProposalQueueTest, SplitsLargeBatchesAndKeepsAtMostTwoEntriesInFlight) {
  for (const char* key : {"a", "b", "c"}) queue_.Add(Put(key, std::string(600'000, 'v')).ticket);
  queue_.Propose(Issue(3), 3);
  EXPECT_EQ(queue_.EntriesInFlight(), 2u);
  EXPECT_EQ(queue_.size(), 1u);
  EXPECT_FALSE(queue_.AdmitEntry());
  Settle();
  EXPECT_TRUE(queue_.AdmitEntry());
}

TEST_F(ProposalQueueTest, KeepsExpiredWritesInPlaceWhileARequestIsOpen) {
  const Sent write = Put("a", "1");
  queue_.Add(write.ticket);
  write.ticket.batch->Abandon();
  sequencer_.BeginRequest(TimestampSequencer::Purpose::kWrites, group_.core().last_index());
  queue_.DropAnswered();
  EXPECT_EQ(queue_.size(), 1u);
  sequencer_.CancelRequestForWrites();
  queue_.DropAnswered();
  EXPECT_TRUE(queue_.empty());
}

TEST_F(ProposalQueueTest, MovesUpOnlyCommitsThatBeganBeforeTheTimestamp) {
  const kv::TxnId early = Begin();
  ASSERT_TRUE(Lock(LockingGet(early, "a")));
  const Timestamp at = Issue();
  const Sent plain = Put("p", "1"), late = Commit(Begin(), "b", "1"), old = Commit(early, "a", "1");
  for (const Sent* sent : {&plain, &late, &old}) queue_.Add(sent->ticket);
  EXPECT_EQ(queue_.CountLeadingPlain(3), 1u);
  EXPECT_EQ(queue_.MoveUpCommits(0, at, 10), 1u);
  EXPECT_EQ(queue_.front().batch, old.ticket.batch);
  EXPECT_EQ(queue_.size(), 3u);
}

TEST_F(ProposalQueueTest, ExtendsTtlsByHowFarTheTimestampIsBehind) {
  queue_.Add(Put("a", "1", 1000).ticket);
  const Timestamp at = Issue();
  queue_.Propose(at, 1, std::chrono::milliseconds(300));
  Settle();
  EXPECT_EQ(store_.next_expiry_ms(), MillisecondsOf(at) + 1300);
}

class WritePathTest : public ReplicaPartsTest {
 protected:
  void RunWritePath() {
    write_path_.FinishRequest(inbox_.Take().grant);
    write_path_.Propose();
  }
  // Responds to the oldest call of the oracle.
  Timestamp Grant() {
    const Timestamp first = Issue(oracle_calls_.at(0).count);
    oracle_calls_.front().done(first);
    oracle_calls_.pop_front();
    return first;
  }
  Sent Queue(Sent write) {
    write_path_.Add(write.ticket);
    RunWritePath();
    return write;
  }
};

TEST_F(WritePathTest, AWriteThatArrivesDuringARequestWaitsForTheNext) {
  const Sent first = Queue(Put("a", "1"));
  const Sent second = Queue(Put("b", "1"));
  ASSERT_EQ(oracle_calls_.size(), 1u);
  const Timestamp at = Grant();
  RunWritePath();
  Settle();
  EXPECT_EQ(first.result<kv::WriteResult>().timestamp, at);
  EXPECT_FALSE(second.answered());
  EXPECT_EQ(oracle_calls_.size(), 1u);
}

// A transaction has prepared "a" in this group, and has its anchor in another.
class UntimedStepTest : public WritePathTest {
 protected:
  UntimedStepTest() {
    Apply(Step(kv::TxnPrepare{.anchor = "elsewhere",
                              .part = 1,
                              .valid_until_ms = MillisecondsOf(Issue()) + 60'000,
                              .writes = {{.key = key_, .value = "1"}}}));
  }
  Sent Step(decltype(kv::TxnCommand::step) step) {
    return Send(WriteCall{
        Bytes(kv::EncodeTxnCommand({.key = key_, .txn = txn_, .step = std::move(step)}))});
  }
  Sent Resolve(Timestamp commit) {
    Sent resolve = Step(kv::TxnResolve{.commit = commit, .last = key_});
    queue_.AddUntimed(resolve.ticket);
    write_path_.Propose();
    Settle();
    return resolve;
  }

  const std::string key_ = kv::Encoded("a");
  const kv::TxnId txn_ = Begin();
};

TEST_F(UntimedStepTest, ItNeedsNoOracleAndAdvancesTheTimeToItsCommit) {
  const Timestamp commit = Issue();
  EXPECT_TRUE(Resolve(commit).ok());
  EXPECT_TRUE(oracle_calls_.empty());
  EXPECT_EQ(store_.visible_timestamp(), commit);
}

TEST_F(UntimedStepTest, ItPassesAnOpenRequestWithoutSpoilingIt) {
  const Sent write = Queue(Put("a", "2"));
  EXPECT_TRUE(Resolve(Issue()).ok());
  const Timestamp at = Grant();
  RunWritePath();
  Settle();
  ASSERT_TRUE(write.ok());
  EXPECT_EQ(write.result<kv::WriteResult>().timestamp, at);
}

TEST_F(UntimedStepTest, AGrantBelowItsCommitIsNotUsed) {
  Queue(Put("a", "2"));
  Grant();
  EXPECT_TRUE(Resolve(Issue()).ok());
  RunWritePath();
  EXPECT_EQ(queue_.size(), 1u);
  EXPECT_EQ(oracle_calls_.size(), 1u);
}

TEST_F(UntimedStepTest, AnAsynchronousLeaderGivesItATimestamp) {
  sequencer_.SetAsynchronous(true);
  EXPECT_FALSE(Resolve(Issue()).answered());
  EXPECT_EQ(oracle_calls_.size(), 1u);
}

TEST_F(WritePathTest, TheOraclesErrorFailsTheWrites) {
  const Sent write = Queue(Put("a", "1"));
  oracle_calls_.at(0).done(Error(Reason::kNoQuorum, "no oracle"));
  RunWritePath();
  EXPECT_TRUE(write.FailedWith(Reason::kNoQuorum));
}

TEST_F(WritePathTest, AGrantForADestroyedReplicaIsDropped) {
  Queue(Put("a", "1"));
  owner_.reset();
  Grant();
  EXPECT_FALSE(inbox_.Take().grant);
}

TEST_F(WritePathTest, LowSpaceRefusesWritesButNotTicks) {
  struct Everywhere final : SpaceLimit {
    bool AppliesTo(GroupId) const override { return true; }
  };
  const Everywhere limit;
  write_path_.SetSpaceLimit(&limit);
  EXPECT_TRUE(Queue(Put("a", "1")).FailedWith(Reason::kDiskFull));
  process_.SetWallOffset(std::chrono::seconds(200));
  ttl_.AdvanceTo(100'000);
  RunWritePath();
  const Timestamp at = Grant();
  RunWritePath();
  Settle();
  EXPECT_EQ(store_.last_timestamp(), at);
}

TEST_F(WritePathTest, ALoneCommitUsesTheTimestampThatItBrought) {
  Apply(Put("a", "1"));
  const kv::TxnId txn = Begin();
  const Sent commit = Queue(Commit(txn, "b", "1"));
  Settle();
  EXPECT_TRUE(oracle_calls_.empty());
  ASSERT_TRUE(commit.ok());
  EXPECT_EQ(commit.result<kv::WriteResult>().timestamp.value(), txn.value() + 1);
}

TEST_F(WritePathTest, ACommitUnderLocksUsesASpareTimestamp) {
  const kv::TxnId txn = Begin();
  ASSERT_TRUE(Lock(LockingGet(txn, "b")));
  Queue(Put("a", "1"));
  const Timestamp first = Grant();
  RunWritePath();
  const Sent commit = Queue(Commit(txn, "b", "1"));
  Settle();
  EXPECT_TRUE(oracle_calls_.empty());
  EXPECT_EQ(commit.result<kv::WriteResult>().timestamp, first + 1);
}

TEST_F(WritePathTest, WithASilentOracleAnAsynchronousLeaderServesOnlyPlainWrites) {
  sequencer_.SetAsynchronous(true);
  RunWritePath();
  Grant();  // The first probe.
  Settle(2 * OracleLead::kFresh);
  const Sent commit = Queue(Commit(Begin(), "a", "1"));
  const Sent plain = Queue(Put("b", "1"));
  Settle(2 * OracleLead::kFresh);
  RunWritePath();
  Settle();
  EXPECT_TRUE(commit.FailedWith(Reason::kNoQuorum));
  EXPECT_TRUE(plain.ok());
}

class WriteResponderTest : public ReplicaPartsTest {
 protected:
  WriteResponder::Entry EntryOf(const Sent& write, raft::Index index = raft::Index(1)) {
    write.ticket.batch->Begin(0);
    return {.index = index, .first = Timestamp(7), .writes = {write.ticket}};
  }
};

TEST_F(WriteResponderTest, RedirectsOnlyWritesThatSurelyDidNotHappen) {
  const Sent lost = Put("a", "1"), unknown = Put("b", "1"), merged = Put("c", "1");
  WriteResponder::Entry entry = EntryOf(lost);
  responder_.Fail(entry, Error(Reason::kNotLeader, "deposed"));
  EXPECT_FALSE(lost.answered());
  entry = EntryOf(unknown);
  responder_.Complete(entry, {});
  EXPECT_TRUE(unknown.FailedWith(Reason::kOutcomeUnknown));
  inbox_.SetMerged(true);
  entry = EntryOf(merged);
  responder_.Fail(entry, Error(Reason::kNotLeader, "deposed"));
  EXPECT_TRUE(merged.FailedWith(Reason::kWrongShard));
  EXPECT_EQ(redirected_.size(), 1u);
}

TEST_F(WriteResponderTest, OnlyTransactionsWaitUntilTheirEntryIsCommitted) {
  const Sent plain = Put("a", "1"), commit = Commit(Begin(), "b", "1");
  for (const Sent* write : {&plain, &commit}) {
    WriteResponder::Entry entry = EntryOf(*write, group_.committed().Next());
    responder_.Complete(entry, {kv::WriteResult()});
  }
  async_.ReleaseCommitted();
  EXPECT_TRUE(plain.ok());
  EXPECT_FALSE(commit.answered());
  Apply(Put("c", "1"));
  async_.ReleaseCommitted();
  EXPECT_TRUE(commit.ok());
}

using AsyncReplicationTest = ReplicaPartsTest;

TEST_F(AsyncReplicationTest, TheLagBoundHoldsOrRefusesWritesUntilEntriesAreCommitted) {
  ReplicationPolicy policy{.mode = ReplicationMode::kAsync, .lag_max = {.entries = 1}};
  async_.Adopt(policy);
  EXPECT_TRUE(sequencer_.asynchronous());
  Propose(Put("a", "1"));
  const Sent next = Put("b", "1");
  queue_.Add(next.ticket);
  EXPECT_FALSE(queue_.AdmitEntry());
  EXPECT_FALSE(next.answered());
  policy.lag_max.refuse = true;
  async_.Adopt(policy);
  EXPECT_FALSE(queue_.AdmitEntry());
  EXPECT_TRUE(next.FailedWith(Reason::kLagBoundReached));
  Settle();
  async_.ReleaseCommitted();
  EXPECT_FALSE(async_.LagBoundReached());
}

class TtlTickerTest : public ReplicaPartsTest {
 protected:
  TtlTickerTest() : expiry_ms_(MillisecondsOf(Apply(Put("a", "1", 10'000))) + 10'000) {}
  void SetWallClock(std::uint64_t ms) {
    process_.SetWallOffset({});
    process_.SetWallOffset(std::chrono::milliseconds(ms) - process_.WallNow());
  }
  static Timestamp At(std::uint64_t ms) { return TimestampAt(std::chrono::milliseconds(ms)); }

  const std::uint64_t expiry_ms_;
};

TEST_F(TtlTickerTest, ATickIsNearBeforeTheExpiryAndDueAfterIt) {
  SetWallClock(expiry_ms_ - 5'000);
  EXPECT_FALSE(ttl_.TickIsNear());
  SetWallClock(expiry_ms_ - 1'000);
  EXPECT_TRUE(ttl_.TickIsNear());
  EXPECT_FALSE(ttl_.TickIsDue());
  SetWallClock(expiry_ms_ + 10);
  EXPECT_TRUE(ttl_.TickIsDue());
}

TEST_F(TtlTickerTest, PausesAfterATimestampThatIsTooEarlyAndAfterATick) {
  SetWallClock(expiry_ms_ + 10);
  EXPECT_FALSE(ttl_.AcceptTick(At(expiry_ms_ - 50)));
  EXPECT_FALSE(ttl_.TickIsDue());
  Settle(std::chrono::milliseconds(60));
  EXPECT_TRUE(ttl_.TickIsDue());
  EXPECT_TRUE(ttl_.AcceptTick(At(expiry_ms_)));
  EXPECT_FALSE(ttl_.TickIsDue());
  Settle(std::chrono::milliseconds(110));
  EXPECT_TRUE(ttl_.TickIsDue());
}

TEST_F(TtlTickerTest, ARequestedTickTakesAnyTimestampOnce) {
  ttl_.AdvanceTo(expiry_ms_ - 5'000);
  EXPECT_TRUE(ttl_.AcceptTick(At(expiry_ms_ - 6'000)));
  EXPECT_FALSE(ttl_.AcceptTick(At(expiry_ms_ - 4'000)));
}

}  // namespace
}  // namespace flotilla
