// ConcurrencyManager and EarlyReadTracker.

#include "tests/shard/replica/replica_parts.h"

namespace flotilla {
namespace {

using ConcurrencyManagerTest = ReplicaPartsTest;

TEST_F(ConcurrencyManagerTest, AWriteIsParkedUntilTheLockIsReleased) {
  const kv::TxnId holder = Begin();
  ASSERT_TRUE(Lock(LockingGet(holder, "a")));
  const Sent write = Put("a", "1");
  EXPECT_TRUE(concurrency_.AdmitWrite(Put("b", "1").ticket));
  EXPECT_FALSE(concurrency_.AdmitWrite(write.ticket));
  EXPECT_EQ(TakeResubmitted(), 0u);
  concurrency_.Unlock(holder);
  EXPECT_EQ(TakeResubmitted(), 1u);
  EXPECT_TRUE(concurrency_.AdmitWrite(write.ticket));
  concurrency_.OnWriteEnded(write.ticket);
  EXPECT_TRUE(concurrency_.locks().empty());
}

TEST_F(ConcurrencyManagerTest, TheNextHolderReadsWhenTheCommitIsAppliedWithoutARound) {
  const kv::TxnId holder = Begin();
  ASSERT_TRUE(Lock(LockingGet(holder, "a")));
  const Sent next = LockingGet(Begin(), "a");
  EXPECT_FALSE(Lock(next));
  Apply(Commit(holder, "a", "1"));
  EXPECT_EQ(next.result<std::vector<kv::GetResult>>().at(0).value, "1");
  EXPECT_EQ(TakeResubmitted(), 0u);
}

TEST_F(ConcurrencyManagerTest, WaitsEndByTimeoutOrRefusal) {
  ASSERT_TRUE(Lock(LockingGet(Begin(), "a")));
  const kv::TxnId victim = Begin();
  const Sent timed = LockingGet(Begin(), "a", {.owner = {}, .within = std::chrono::seconds(1)});
  const Sent refused = LockingGet(victim, "a");
  EXPECT_FALSE(Lock(timed));
  EXPECT_FALSE(Lock(refused));
  EXPECT_EQ(concurrency_.Waits(process_.Now(), Duration(0), 10).size(), 2u);
  concurrency_.ExpireWaits(process_.Now() + std::chrono::seconds(2));
  EXPECT_TRUE(timed.FailedWith(Reason::kLockTimeout));
  const Status aborted = Error(Reason::kTxnAborted, "deadlock");
  EXPECT_TRUE(concurrency_.RefuseWaits(victim, aborted));
  EXPECT_TRUE(refused.FailedWith(Reason::kTxnAborted));
  EXPECT_FALSE(concurrency_.RefuseWaits(victim, aborted));
}

TEST_F(ConcurrencyManagerTest, ADeposedLeaderForgetsItsLocksAndResubmitsTheWaiters) {
  ASSERT_TRUE(Lock(LockingGet(Begin(), "a")));
  EXPECT_FALSE(Lock(LockingGet(Begin(), "a")));
  concurrency_.OnDeposed();
  EXPECT_TRUE(concurrency_.locks().empty());
  EXPECT_EQ(TakeResubmitted(), 1u);
}

TEST_F(ConcurrencyManagerTest, NoRequestWaitsForAResolvedIntentOrOnAFollower) {
  kv::Obstacle gone;
  gone.holder.txn = Begin();
  concurrency_.WaitForIntent(gone, Put("a", "1").ticket);
  EXPECT_EQ(TakeResubmitted(), 1u);
  PublishOtherLeader();
  concurrency_.WaitForIntent(gone, Put("a", "1").ticket);
  EXPECT_EQ(redirected_.size(), 1u);
}

class EarlyReadTrackerTest : public ReplicaPartsTest {
 protected:
  EarlyReadTrackerTest() { EXPECT_TRUE(Lock(LockingGet(holder_, "a"))); }
  bool SeesProposedValue() {
    AnswerCollector answers;
    return early_reads_.TryAnswer(LockingGet(Begin(), "a", {.owner = {}, .early = true}).ticket,
                                  answers);
  }

  const kv::TxnId holder_ = Begin();
};

TEST_F(EarlyReadTrackerTest, AnEarlyReaderSeesTheCommitAsSoonAsItIsProposed) {
  const Sent next = LockingGet(Begin(), "a", {.owner = {}, .early = true});
  EXPECT_FALSE(Lock(next));
  Propose(Commit(holder_, "a", "1"));
  const kv::GetResult& seen = next.result<std::vector<kv::GetResult>>().at(0);
  EXPECT_TRUE(seen.proposed);
  EXPECT_EQ(seen.value, "1");
  Settle();
  EXPECT_EQ(seen.version, store_.last_timestamp());
  EXPECT_FALSE(SeesProposedValue());
}

TEST_F(EarlyReadTrackerTest, ALaterWriteOfTheKeyHidesTheValue) {
  Propose(Commit(holder_, "a", "1"));
  EXPECT_TRUE(SeesProposedValue());
  early_reads_.OnProposed(group_.core().last_index().Next(), Issue(), {Put("a", "2").ticket});
  EXPECT_FALSE(SeesProposedValue());
}

TEST_F(EarlyReadTrackerTest, ARefusedCommitHidesAllValues) {
  Propose(Commit(holder_, "a", "1"));
  early_reads_.OnRefused({Timestamp(1)});
  EXPECT_FALSE(SeesProposedValue());
}

TEST_F(EarlyReadTrackerTest, AnAsynchronousLeaderExposesNothing) {
  sequencer_.SetAsynchronous(true);
  Propose(Commit(holder_, "a", "1"));
  EXPECT_FALSE(SeesProposedValue());
}

}  // namespace
}  // namespace flotilla
