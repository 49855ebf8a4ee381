#include "node/upgrade/upgrader.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace flotilla {
namespace {

NodeVersions NodeSupporting(std::uint64_t node, std::uint32_t newest, std::uint32_t active = 9) {
  return {.node = NodeId(node),
          .address = "h",
          .binary = "0.x",
          .newest = ClusterVersion(newest),
          .active = ClusterVersion(active)};
}

const NodeVersions kSilentNode{.node = NodeId(3), .address = "h", .error = "refused"};

TEST(UpgradePlan, TheTargetIsTheNewestVersionOfAnyBinary) {
  const UpgradeStatus status =
      PlanUpgrade(ClusterVersion(9), {NodeSupporting(1, 12), NodeSupporting(2, 10), kSilentNode});
  EXPECT_EQ(status.target, ClusterVersion(12));
  EXPECT_THAT(status.blockers,
              ::testing::ElementsAre(::testing::ContainsRegex("node 2 .* cluster version 12"),
                                     ::testing::ContainsRegex("node 3 .* did not respond")));
}

TEST(UpgradePlan, ASilentNodeBlocksNothingIfThereIsNothingToDo) {
  EXPECT_THAT(PlanUpgrade(ClusterVersion(9), {NodeSupporting(1, 9), kSilentNode}).blockers,
              ::testing::IsEmpty());
}

TEST(UpgradePlan, ANodeThatLagsLearnsTheActiveVersionFromTheOthers) {
  const UpgradeStatus status =
      PlanUpgrade(ClusterVersion(9),
                  {NodeSupporting(1, 12), NodeSupporting(2, 12, /*active=*/12), kSilentNode});
  EXPECT_EQ(status.active, ClusterVersion(12));
  EXPECT_THAT(status.blockers, ::testing::IsEmpty());
}

}  // namespace
}  // namespace flotilla
