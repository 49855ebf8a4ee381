// Cluster versions: bootstrap with mixed binaries, going back, and finalizing.

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <memory>
#include <optional>
#include <string>

#include "base/crc32c.h"
#include "kv/format/version_codec.h"
#include "shard/datadir/identity.h"
#include "tests/shard/system/node_world.h"
#include "tests/shard/system/transacting_by_hand.h"

namespace flotilla {
namespace {

using std::chrono::seconds;
using ::testing::HasSubstr;

StatusOr<UpgradeStatus> Upgrade(NodeWorld& world, int asked, bool finalize) {
  auto status = std::make_shared<std::optional<StatusOr<UpgradeStatus>>>();
  world.node(asked).Upgrade(
      finalize, world.loop().now() + seconds(5),
      [status](StatusOr<UpgradeStatus> given) { *status = std::move(given); });
  EXPECT_TRUE(world.Await([&] { return status->has_value(); }));
  return status->value_or(Error(Reason::kInternal, "no response"));
}

void Install(NodeWorld& world, int node, ClusterVersion binary) {
  world.cluster().Kill(node);
  world.cluster().SetBinary(node, binary);
  ASSERT_TRUE(world.cluster().Start(node)) << world.cluster().failure();
  ASSERT_TRUE(world.Await([&] { return world.AllReady(); }));
}

TEST(Versions, ANewClusterStartsAtTheNewest) {
  NodeWorld world;
  const StatusOr<UpgradeStatus> status = Upgrade(world, 0, /*finalize=*/true);
  ASSERT_TRUE(status.ok()) << status.status();
  EXPECT_EQ(status->active, kNewestClusterVersion);
  ASSERT_EQ(status->nodes.size(), 3U);
  for (const NodeVersions& node : status->nodes) EXPECT_EQ(node.data, kNewestClusterVersion);
}

TEST(Versions, NodesCanGoBackUntilTheUpgradeIsFinalized) {
  NodeWorld world({}, 3, 0, /*old_founders=*/true);
  ASSERT_TRUE(world.Put(0, "key", "value").status.ok());
  Install(world, 0, kNewestClusterVersion);
  Install(world, 1, kNewestClusterVersion);
  const Status refused = Upgrade(world, 0, /*finalize=*/true).status();
  EXPECT_EQ(ReasonOf(refused), Reason::kVersionMismatch);
  EXPECT_THAT(std::string(MessageOf(refused)), HasSubstr("n3:1 runs release 0.1.0"));
  Install(world, 1, kFirstClusterVersion);
  EXPECT_EQ(world.cluster().binary(1), kFirstClusterVersion);

  Install(world, 1, kNewestClusterVersion);
  Install(world, 2, kNewestClusterVersion);
  world.cluster().Kill(2);
  EXPECT_THAT(std::string(MessageOf(Upgrade(world, 0, /*finalize=*/true).status())),
              HasSubstr("n3:1 did not respond"));
  Install(world, 2, kNewestClusterVersion);
  EXPECT_EQ(Upgrade(world, 0, /*finalize=*/false)->active, kFirstClusterVersion);
  const StatusOr<UpgradeStatus> done = Upgrade(world, 0, /*finalize=*/true);
  ASSERT_TRUE(done.ok()) << done.status();
  for (const NodeVersions& node : done->nodes) EXPECT_EQ(node.active, kNewestClusterVersion);

  // The simulated operator replaces an old binary that refuses the data directory.
  Install(world, 1, kFirstClusterVersion);
  EXPECT_EQ(world.cluster().binary(1), kNewestClusterVersion);
  EXPECT_EQ(world.Read(1, "key"), "value");
}

TEST(Versions, ANodeThatGoesBackDuringFinalizeNeverSeesTheNewVersion) {
  for (int wait_ms = 1; wait_ms <= 8; ++wait_ms) {
    NodeWorld world({}, 3, 0, /*old_founders=*/true);
    for (int i = 0; i < 3; ++i) Install(world, i, kNewestClusterVersion);
    world.node(0).Upgrade(/*finalize=*/true, world.loop().now() + seconds(5),
                          [](const StatusOr<UpgradeStatus>&) {});
    world.RunFor(std::chrono::milliseconds(wait_ms));
    Install(world, 2, kFirstClusterVersion);
    world.RunFor(seconds(2));
    EXPECT_EQ(world.cluster().failure(), "") << wait_ms;
  }
}

TEST(Versions, AnOldBinaryCannotJoinANewCluster) {
  NodeWorld world({}, 3, 1);
  world.cluster().SetBinary(3, kFirstClusterVersion);
  ASSERT_TRUE(world.cluster().Start(3));
  world.RunFor(seconds(5));
  EXPECT_EQ(world.node(3).state(), NodeState::kJoining);
  EXPECT_EQ(Upgrade(world, 0, /*finalize=*/false)->nodes.size(), 3U);
  Install(world, 3, kNewestClusterVersion);
}

TEST(Versions, OneOldFounderKeepsTheClusterAtTheFirstVersion) {
  for (int old = 0; old < 3; ++old) {
    NodeWorld world({}, 3, 0, /*old_founders=*/false, /*start=*/false);
    world.cluster().SetBinary(old, kFirstClusterVersion);
    for (int i = 0; i < 3; ++i) ASSERT_TRUE(world.cluster().Start(i));
    ASSERT_TRUE(world.Await([&] { return world.AllReady(); }));
    EXPECT_EQ(Upgrade(world, (old + 1) % 3, /*finalize=*/false)->active, kFirstClusterVersion);
  }
}

class RollingRestart : public TransactingByHand {};

TEST_F(RollingRestart, ANodeFinishesItsCommitsBeforeItStops) {
  MakeTwoShards();
  for (int node = 0; node < 3; ++node) {
    const Txn txn = Begin(node);
    Put(txn, "a", "1");
    Put(txn, "z", "1");
    // Slow disks keep the commit in flight for longer than the node needs to stop.
    for (int i = 0; i < 3; ++i) world_.cluster().SetSyncTime(i, std::chrono::milliseconds(30));
    const auto committed = BeginCommit(txn);
    const auto stopped = std::make_shared<std::optional<bool>>();
    world_.node(node).Stop(seconds(3), [stopped] { *stopped = true; });
    const StatusOr<Timestamp> outcome = Wait(committed);
    EXPECT_TRUE(outcome.ok()) << outcome.status();
    Wait(stopped);
    Install(world_, node, kNewestClusterVersion);
  }
}

TEST_F(RollingRestart, ACommitThatIsBlockedBeyondTheGracePeriodIsAborted) {
  MakeTwoShards();
  int node = 0;
  for (const bool two_shards : {false, true}) {
    const std::string key = two_shards ? "a" : "b";
    const Txn txn = Begin(++node);
    Put(txn, key, "2");
    if (two_shards) Put(txn, "y", "2");
    // The coordinator of this transaction has gone, and its intent stays for ten seconds.
    const Txn abandoned = Begin(0);
    ASSERT_TRUE(
        Prepare(abandoned, {At(keyspace_, key), At(keyspace_, "z")}, 0, 10'000).status.ok());
    const auto committed = BeginCommit(txn);
    const auto stopped = std::make_shared<std::optional<bool>>();
    world_.node(node).Stop(seconds(3), [stopped] { *stopped = true; });
    const Status outcome = Wait(committed).status();
    EXPECT_EQ(ReasonOf(outcome), Reason::kTxnAborted) << outcome;
    Wait(stopped);
    Install(world_, node, kNewestClusterVersion);
    world_.RunFor(seconds(15));
    EXPECT_FALSE(VersionOf(key));
    EXPECT_FALSE(VersionOf("y"));
  }
}

TEST(Versions, AnIdentityOfALaterReleaseNamesThatRelease) {
  std::string text = "flotilla-identity 99\nuuid 05\nrelease 7.1.0\nfuture field\n";
  text += fmt::format("crc {:08x}\n", Crc32c(text));
  const Status status = DecodeIdentity(text).status();
  EXPECT_EQ(ReasonOf(status), Reason::kVersionMismatch);
  EXPECT_THAT(std::string(MessageOf(status)), HasSubstr("release 7.1.0"));
}

TEST(Versions, AnUnknownFlagOfAStoredVersionIsRefused) {
  kv::VersionView version;
  EXPECT_TRUE(kv::DecodeVersion("\x01value", version));
  EXPECT_FALSE(kv::DecodeVersion("\x41value", version));
  EXPECT_FALSE(kv::DecodeVersion("\x81value", version));
}

}  // namespace
}  // namespace flotilla
