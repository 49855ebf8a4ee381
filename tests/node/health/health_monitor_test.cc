#include "node/health/health_monitor.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "kv/format/key_codec.h"
#include "node/health/catch_up.h"
#include "shard/directory/codec.h"

namespace flotilla {
namespace {

// Node 1 of three, whose only group is the directory.
class HealthMonitorTest : public ::testing::Test {
 protected:
  HealthMonitorTest() {
    for (const std::uint64_t node : {1, 2, 3}) {
      view_.directory_voters.emplace(node);
      view_.members[NodeId(node)] = "h";
    }
    core_.leader = NodeId(2);
  }

  // Samples the replica once in each of so many seconds, and returns the problems afterwards.
  std::vector<ProblemKind> After(int seconds, raft::Index applied = {}) {
    for (int i = 0; i < seconds; ++i)
      monitor_.Sample(kDirectoryGroup, core_, applied, now_ += std::chrono::seconds(1));
    monitor_.Evaluate(view_);
    std::vector<ProblemKind> kinds;
    for (const Problem& problem : monitor_.Report().problems) kinds.push_back(problem.kind);
    return kinds;
  }

  using Kinds = std::vector<ProblemKind>;
  HealthMonitor monitor_{std::chrono::seconds(1), std::make_shared<spdlog::logger>("health")};
  HealthMonitor::View view_{.self = NodeId(1),
                            .directory = std::make_shared<DirectoryImage>(),
                            .active_groups = {kDirectoryGroup}};
  raft::CoreStatus core_;
  MonoTime now_;
};

TEST_F(HealthMonitorTest, AnElectionIsNoProblemUntilItLasts) {
  core_.leader = NodeId();
  EXPECT_EQ(After(4), Kinds());
  EXPECT_EQ(After(2), Kinds{ProblemKind::kShardUnavailable});
  EXPECT_FALSE(monitor_.Report().replicas_work);
  core_.leader = NodeId(3);
  EXPECT_EQ(After(1), Kinds());
}

TEST_F(HealthMonitorTest, APauseOfThisProcessDoesNotCountAgainstAGroup) {
  core_.leader = NodeId();
  After(1);
  now_ += std::chrono::minutes(1);
  EXPECT_EQ(After(1), Kinds());
}

TEST_F(HealthMonitorTest, AReplicaIsStalledOnlyIfItAppliesNothing) {
  core_.commit = raft::Index(100);
  for (std::uint64_t applied = 1; applied < 5; ++applied)
    EXPECT_EQ(After(9, raft::Index(applied)), Kinds());
  EXPECT_EQ(After(2, raft::Index(4)), Kinds{ProblemKind::kReplicaStalled});
}

TEST_F(HealthMonitorTest, ARelayedPeerCountsTowardsTheQuorum) {
  const Duration broken = std::chrono::seconds(3);
  view_.links = {{.node = NodeId(2), .broken_for = broken, .heard = false},
                 {.node = NodeId(3), .broken_for = broken, .relay = NodeId(4)}};
  EXPECT_EQ(After(1), (Kinds{ProblemKind::kLinkBroken, ProblemKind::kPeerUnreachable}));
  EXPECT_EQ(monitor_.MissingQuorum(kDirectoryGroup), "");
  view_.links[1].relay = NodeId();
  EXPECT_EQ(After(1).front(), ProblemKind::kShardUnavailable);
  EXPECT_THAT(monitor_.MissingQuorum(kDirectoryGroup), ::testing::HasSubstr("needs 2 of its 3"));
}

TEST(CatchUpCheck, ANewNodeWaitsOnceForTheLeadersOfItsShards) {
  NodeRecord node;
  node.node = NodeId(1);
  const ShardDescriptor shard{.group = GroupId(2),
                              .keyspace = kv::kDefaultKeyspace,
                              .start = kv::KeyspaceStart(kv::kDefaultKeyspace),
                              .end = kv::KeyspaceEnd(kv::kDefaultKeyspace),
                              .epoch = Epoch(1),
                              .voters = {node.node},
                              .learners = {}};
  DirectoryImage image;
  for (const DirectoryRow& row : std::vector<DirectoryRow>{node, shard})
    ASSERT_TRUE(image.Apply({{RowKey(row), EncodeRow(row)}}, image.version() + 1).ok());
  CatchUpCheck check;
  const auto lack = [&](bool led) {
    return check.Check(image, node.node, MonoTime(std::chrono::seconds(1)),
                       [led](GroupId) { return led; });
  };
  EXPECT_EQ(lack(false), "a shard on the node has no leader yet");
  EXPECT_EQ(lack(true), "");
  EXPECT_EQ(lack(false), "");
}

}  // namespace
}  // namespace flotilla
