// The phases of `./dev scale` on a small cluster. The checks are on counts, not on CPU time.

#include <gtest/gtest.h>

#include "tests/scale/large_cluster.h"

namespace flotilla::sim {
namespace {

constexpr int kPhaseSeconds = 5;
constexpr LargeCluster::Options kSmall{
    .nodes = 6, .shards = 12, .phase_length = std::chrono::seconds(kPhaseSeconds)};

TEST(Scale, WritesNeitherCopyTheShardsNorHurryTheBalancer) {
  LargeCluster cluster(kSmall);
  ASSERT_EQ(cluster.Create(), absl::OkStatus());
  // The balancer may react to the first writes.
  ASSERT_EQ(cluster.Write().status(), absl::OkStatus());
  const std::shared_ptr<const DirectoryImage> before = cluster.Image();
  const StatusOr<PhaseResult> result = cluster.Write();
  ASSERT_EQ(result.status(), absl::OkStatus());
  ASSERT_EQ(result->edits, 0U);
  EXPECT_GT(cluster.Image()->window().end, before->window().end);
  EXPECT_EQ(&cluster.Image()->shards(), &before->shards());
  // Only plans on the planner's own strand are counted.
  EXPECT_GT(result->directory_leader.plans, 0U);
  EXPECT_LE(result->directory_leader.plans, kPhaseSeconds + 1U);
}

TEST(Scale, EveryPhaseReachesItsGoal) {
  LargeCluster cluster(kSmall);
  ASSERT_EQ(cluster.Create(), absl::OkStatus());
  for (const auto phase : {&LargeCluster::Idle, &LargeCluster::Split, &LargeCluster::Move,
                           &LargeCluster::Lose, &LargeCluster::Repair}) {
    const StatusOr<PhaseResult> result = (cluster.*phase)();
    ASSERT_EQ(result.status(), absl::OkStatus());
    EXPECT_GT(result->other_node.messages, 0U);
  }
  EXPECT_EQ(cluster.Image()->shards().size(), kSmall.shards + 1);
}

}  // namespace
}  // namespace flotilla::sim
