#include "node/group_info.h"

#include <gtest/gtest.h>

#include <optional>
#include <vector>

#include "tests/shard/part_bench.h"

namespace flotilla {
namespace {

using GroupInfoTest = ReplicaBench;

TEST_F(GroupInfoTest, AStoppedReplicaIsLeftOut) {
  FoundCluster();
  replicas_.Find(kDirectoryGroup)->Stop();
  RunFor(kBenchTick);
  std::optional<std::vector<GroupInfo>> groups;
  CollectGroupInfo(
      replicas_.All(), [](GroupInfo& group) { group.leader_address = "completed"; },
      [&](std::vector<GroupInfo> all) { groups = std::move(all); });
  RunFor(kBenchTick);
  ASSERT_TRUE(groups);
  ASSERT_EQ(groups->size(), 1u);
  EXPECT_EQ(groups->front().group, kFirstDataGroup);
  EXPECT_EQ(groups->front().core.leader, kMe);
  EXPECT_EQ(groups->front().leader_address, "completed");
}

}  // namespace

}  // namespace flotilla
