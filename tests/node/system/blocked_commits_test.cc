// Commits that wait for the locks of other transactions.

#include <gtest/gtest.h>

#include <chrono>
#include <memory>
#include <optional>

#include "tests/node/system/locking_txns.h"
#include "tests/node/system/transacting_by_hand.h"

namespace flotilla {
namespace {

using std::chrono::seconds;

class BlockedCommits : public LockingTxns {};

TEST_F(BlockedCommits, LocksOfAStoppedCoordinatorDoNotDelayCommits) {
  world_.RunFor(seconds(5));  // Gossip finds the peers.
  PutPlain("a", "0");
  const int leader = LeaderOf(GroupOf("a"));
  const int coordinator = (leader + 1) % 3;
  const Txn abandoned = Begin(coordinator);
  EXPECT_EQ(Lock(abandoned, "a"), "0");
  const Txn txn = Begin(leader);
  Put(txn, "a", "1");
  const auto committed = BeginCommit(txn);
  ASSERT_TRUE(Waits(committed));
  const auto stopped = std::make_shared<std::optional<bool>>();
  world_.node(coordinator).Stop(seconds(3), [stopped] { *stopped = true; });
  ASSERT_FALSE(Waits(committed, seconds(1)));
  EXPECT_EQ((*committed)->status(), absl::OkStatus());
  Wait(stopped);
}

// A leader of release 0.1.0 would keep them for 5 s.
TEST_F(BlockedCommits, AStoppingCoordinatorReleasesItsLocksAndTakesNoMore) {
  const int leader = LeaderOf(GroupOf("a"));
  const int coordinator = (leader + 1) % 3;
  const Txn holder = Begin(coordinator);
  const Txn late = Begin(coordinator);
  EXPECT_EQ(Lock(holder, "a"), "(none)");
  const auto stopped = std::make_shared<std::optional<bool>>();
  world_.node(coordinator).Stop(seconds(3), [stopped] { *stopped = true; });
  EXPECT_EQ(Lock(late, "b"), "NODE_STOPPING");
  world_.RunFor(std::chrono::milliseconds(5));
  EXPECT_TRUE(world_.node(leader).Locks(10).empty());
  EXPECT_EQ(CommitReason(holder), "NODE_STOPPING");
  Wait(stopped);
}

TEST_F(BlockedCommits, ACommitThatWaitsUntilItsDeadlineIsReportedAsAborted) {
  MakeTwoShards();
  const Txn holder = Begin(0);
  EXPECT_EQ(Lock(holder, "a"), "(none)");
  for (int node = 0; node < 3; ++node) {
    for (const char* other : {"b", "z"}) {
      const Txn txn = Begin(node);
      for (const char* key : {"a", other}) Put(txn, key, "1");
      auto committed = std::make_shared<std::optional<StatusOr<Timestamp>>>();
      txn->Commit(Soon(seconds(8)), [committed](StatusOr<Timestamp> end) { *committed = end; });
      const Status outcome = Wait(committed).status();
      EXPECT_EQ(ReasonOf(outcome), Reason::kTxnAborted) << outcome;
    }
  }
  EXPECT_EQ(CommitReason(holder), "OK");
  for (const char* key : {"a", "b", "z"}) EXPECT_EQ(Read(key), "(none)");
}

class CommitsBehindIntents : public TransactingByHand {
 protected:
  void SetUp() override {
    TransactingByHand::SetUp();
    MakeTwoShards();
  }
  Txn BeginWritingBothShards(int node) {
    const Txn txn = Begin(node);
    for (const char* key : {"a", "z"}) Put(txn, key, "2");
    return txn;
  }
};

TEST_F(CommitsBehindIntents, AnAcknowledgedCommitIsNoConflictBetweenDistantNodes) {
  constexpr Duration kOneWay = std::chrono::milliseconds(60);
  world_.network().SetWeather({.latency_min = kOneWay, .latency_max = kOneWay});
  for (int i = 0; i < 9; ++i) EXPECT_EQ(CommitReason(BeginWritingBothShards(i / 2 % 3)), "OK");
}

// The younger begins after the older's first prepare, so wait-die does not refuse it.
TEST_F(CommitsBehindIntents, TheDetectorBreaksADeadlockOfPrepares) {
  const std::vector parts = {At(keyspace_, "a"), At(keyspace_, "z")};
  const Txn older = Begin(0);
  ASSERT_EQ(Prepare(older, parts, 0, 60'000).status, absl::OkStatus());
  const auto committed = BeginCommit(BeginWritingBothShards(1));
  world_.RunFor(std::chrono::milliseconds(10));  // It has prepared "z".
  const MonoTime bound = Soon(std::chrono::milliseconds(500));
  EXPECT_EQ(Prepare(older, parts, 1, 60'000).status, absl::OkStatus());
  EXPECT_LT(world_.loop().now(), bound);
  EXPECT_EQ(ReasonOf(Wait(committed).status()), Reason::kDeadlock);
}

// The scan locks the whole shard, so the commit also checks the keys that it did not return.
TEST_F(CommitsBehindIntents, ALockingScanOfAHashKeyspaceWaitsForAllIntentsOfTheShard) {
  const kv::KeyspaceId other = keyspace_;
  keyspace_ = Make({.name = "h", .partitioning = Partitioning::kHash, .shards = 1});
  PutPlain("a", "0");
  for (const char* end : {"", "b"}) {
    const std::vector parts = {At(keyspace_, "y"), At(other, "z")};
    const Txn earlier = Begin(0);
    for (const std::uint32_t part : {0, 1})
      ASSERT_EQ(Prepare(earlier, parts, part, 60'000).status, absl::OkStatus());
    const Txn txn = Begin(1);
    const auto page = std::make_shared<std::optional<Status>>();
    txn->Scan({.keyspace = keyspace_, .end = end}, TxnLock(), Soon(),
              [page](const StatusOr<kv::ScanPage>& found) { *page = found.status(); });
    world_.RunFor(std::chrono::milliseconds(10));
    Settle(0, earlier->id(), parts, true);
    EXPECT_EQ(Wait(page), absl::OkStatus());
    Put(txn, "a", "1");
    EXPECT_EQ(CommitReason(txn), "OK") << end;
  }
}

}  // namespace
}  // namespace flotilla
