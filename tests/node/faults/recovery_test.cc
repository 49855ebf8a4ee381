// Disaster recovery on whole nodes. Node 0 always survives.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "tests/node/system/recovering.h"
#include "tests/node/system/transacting_by_hand.h"

namespace flotilla {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;
using ::testing::HasSubstr;

TEST(Recovery, TheReportSaysWhereTheSurvivorEnds) {
  NodeWorld world;
  const Timestamp kept = world.Put(0, "kept", "1").origin.timestamp;
  world.RunFor(seconds(1));
  world.CutOff(0);
  world.RunFor(seconds(3));
  const Timestamp lost = world.Put(1, "lost", "1").origin.timestamp;
  const internal::RecoveryReport report = LoseAndRecover(world, {1, 2});
  ASSERT_EQ(report.shards_size(), 1);
  EXPECT_TRUE(report.has_directory());
  EXPECT_EQ(report.shards(0).survivor_id(), world.IdentityOf(0).value());
  EXPECT_GE(report.shards(0).complete_timestamp(), kept.value());
  EXPECT_LT(report.shards(0).complete_timestamp(), lost.value());
  EXPECT_EQ(world.Read(0, "kept"), "1");
  EXPECT_EQ(world.Read(0, "lost"), "(none)");
  EXPECT_GT(world.Put(0, "new", "1").origin.timestamp, lost);
  const RecoveryOutcome again = Recover(world, {1, 2});
  EXPECT_TRUE(again.repeated);
  EXPECT_EQ(again.report.SerializeAsString(), report.SerializeAsString());
}

// Node 1 leads the directory and node 2 the shard. The survivor gets a write whose timestamp lies
// far beyond the oracle's window in its own copy of the directory.
TEST(Recovery, TimestampsContinueAboveEverySurvivingWrite) {
  NodeWorld world(Shards::ByHand());
  for (const auto& [group, node] : {std::pair(kDirectoryGroup, 1), std::pair(kFirstDataGroup, 2)}) {
    world.node(0).TransferLeadership(group, world.IdentityOf(node), world.loop().now() + seconds(5),
                                     [](const auto&) {});
    ASSERT_TRUE(world.Await([&] { return world.node(node).Leads(group); }));
  }
  world.RunFor(seconds(1));
  world.Part(0, 1);
  world.cluster().SetWallOffset(1, seconds(50));
  world.Put(2, "k", "1");
  world.RunFor(milliseconds(20));
  const Timestamp written = world.Put(2, "k", "2").origin.timestamp;
  ASSERT_GT(written,
            world.node(0).DirectoryView()->window().end + TimestampAt(seconds(30)).value());
  world.RunFor(milliseconds(10));
  EXPECT_GT(LoseAndRecover(world, {1, 2}).finished_timestamp(), written.value());
  EXPECT_EQ(world.Read(0, "k"), "2");
}

TEST(Recovery, ADryRunLetsTheNodesReturn) {
  NodeWorld world;
  world.RunFor(seconds(1));
  for (const int node : {1, 2}) world.cluster().Crash(node);
  const RecoveryOutcome preview = Recover(world, {1, 2}, /*dry_run=*/true);
  EXPECT_EQ(preview.status, absl::OkStatus());
  EXPECT_EQ(preview.report.shards_size(), 1);
  for (const int node : {1, 2}) world.cluster().Start(node);
  ASSERT_TRUE(world.Await([&] { return world.AllReady(); }));
  EXPECT_EQ(world.Put(1, "k", "v").status, absl::OkStatus());
  EXPECT_EQ(world.cluster().failure(), "");
}

TEST(Recovery, RefusesUnlessExactlyTheNamedNodesAreSilent) {
  NodeWorld world({}, 5);
  world.RunFor(seconds(1));
  for (const int node : {3, 4}) world.cluster().Crash(node);
  EXPECT_THAT(MessageOf(Recover(world, {2, 3, 4}).status), HasSubstr("is alive"));
  EXPECT_THAT(MessageOf(Recover(world, {4}).status), HasSubstr("no response from"));
  world.Part(0, 2);
  EXPECT_THAT(MessageOf(Recover(world, {2, 3, 4}).status), HasSubstr("still hears it"));
  world.network().HealAll();
  EXPECT_EQ(world.Put(2, "k", "v").status, absl::OkStatus());
}

TEST(Recovery, DeadNodesStopWhenTheyReturnEvenAfterARestartOfTheSurvivor) {
  NodeWorld world;
  world.Put(0, "k", "old");
  world.RunFor(seconds(1));
  LoseAndRecover(world, {1, 2});
  world.Put(0, "k", "new");
  world.cluster().Crash(0);
  world.cluster().Start(0);
  for (const int node : {1, 2}) world.cluster().Revive(node);
  EXPECT_TRUE(
      world.Await([&] { return !world.cluster().running(1) && !world.cluster().running(2); }));
  EXPECT_EQ(world.Read(0, "k"), "new");
}

TEST(Recovery, ContinuesAfterAPowerCutAtAnyMoment) {
  int interrupted = 0;
  for (Duration after = milliseconds(2);; after = after * 5 / 4) {
    NodeWorld world;
    world.Put(0, "k", "v");
    world.RunFor(seconds(1));
    for (const int node : {1, 2}) world.cluster().Abandon(node);
    world.RunFor(seconds(3));
    const auto first = BeginRecovery(world, {1, 2});
    const auto begun = [&] {
      return world.cluster().disk(0).FileExists("/data/RECOVERY", {}, nullptr).ok();
    };
    ASSERT_TRUE(world.Await(begun));
    if (world.Await([&] { return first->has_value(); }, after)) break;
    ++interrupted;
    world.cluster().Crash(0);
    ASSERT_TRUE(world.cluster().Start(0));
    world.RunFor(seconds(1));
    const RecoveryOutcome second = Recover(world, {1, 2});
    ASSERT_EQ(second.status, absl::OkStatus());
    EXPECT_TRUE(second.report.has_directory());
    EXPECT_EQ(second.report.shards_size(), 1);
    EXPECT_EQ(world.Read(0, "k"), "v");
  }
  EXPECT_GT(interrupted, 10);
}

TEST(Recovery, UpgradesAClusterOfAnOlderVersion) {
  NodeWorld world({}, 3, 0, /*old_founders=*/true);
  world.Put(0, "k", "v");
  world.RunFor(seconds(1));
  world.cluster().Kill(0);
  world.cluster().SetBinary(0, kNewestClusterVersion);
  for (const int node : {1, 2}) world.cluster().Abandon(node);
  world.cluster().Start(0);
  world.RunFor(seconds(1));
  EXPECT_EQ(Recover(world, {1, 2}).status, absl::OkStatus());
  EXPECT_EQ(world.node(0).DirectoryView()->cluster_version(), kNewestClusterVersion);
  EXPECT_EQ(world.Read(0, "k"), "v");
}

class RecoveryOfTransactions : public TransactingByHand {
 protected:
  RecoveryOfTransactions() {
    MakeTwoShards();
    parts_ = {At(keyspace_, "a"), At(keyspace_, "z")};
    txn_ = Begin(0);
    EXPECT_EQ(Prepare(txn_, parts_, 0, 60'000).status, absl::OkStatus());
  }
  internal::RecoveryReport::Transaction Cut() {
    world_.RunFor(milliseconds(200));
    const internal::RecoveryReport report = LoseAndRecover(world_, {1, 2});
    EXPECT_EQ(report.transactions_size(), 1);
    return report.transactions().empty() ? internal::RecoveryReport::Transaction()
                                         : report.transactions(0);
  }

  std::vector<kv::TxnPart> parts_;
  Txn txn_;
};

TEST_F(RecoveryOfTransactions, OneWithAMissingPartIsRolledBackAndListed) {
  const auto cut = Cut();
  EXPECT_TRUE(cut.decided());
  EXPECT_EQ(cut.commit_timestamp(), 0);
  ASSERT_EQ(cut.keys_size(), 1);
  EXPECT_EQ(cut.keys(0).user_key(), "a");
  EXPECT_EQ(Read("a"), "(none)");
}

TEST_F(RecoveryOfTransactions, OneWithAllItsPartsIsCommitted) {
  ASSERT_EQ(Prepare(txn_, parts_, 1, 60'000).status, absl::OkStatus());
  EXPECT_NE(Cut().commit_timestamp(), 0);
  EXPECT_EQ(Read("a") + Read("z"), "11");
}

TEST_F(RecoveryOfTransactions, AReceiptProvesTheCommit) {
  const Timestamp commit = Prepare(txn_, parts_, 1, 60'000).origin.timestamp;
  ASSERT_EQ(Take(0, txn_->id(), parts_[1].first, kv::TxnRelease{commit, 1, parts_[1].last}).status,
            absl::OkStatus());
  EXPECT_EQ(Cut().commit_timestamp(), commit.value());
  EXPECT_EQ(VersionOf("a"), commit);
}

// As if the survivor had missed the decision.
TEST_F(RecoveryOfTransactions, AVisiblePartProvesTheCommit) {
  const Timestamp commit = Prepare(txn_, parts_, 1, 60'000).origin.timestamp;
  ASSERT_EQ(
      Take(0, txn_->id(), parts_[1].first, kv::TxnResolve{.commit = commit, .last = parts_[1].last})
          .status,
      absl::OkStatus());
  EXPECT_EQ(Cut().commit_timestamp(), commit.value());
  EXPECT_EQ(VersionOf("a"), commit);
}

}  // namespace
}  // namespace flotilla
