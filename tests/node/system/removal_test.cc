// The directory's record of a node must follow the node's removal from the cluster.

#include <gtest/gtest.h>

#include <chrono>
#include <optional>
#include <set>

#include "shard/directory/job_edits.h"
#include "tests/node/system/members.h"

namespace flotilla {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr NodeId kFourth(4);

NodeOptions WithoutBalancer() {
  NodeOptions options;
  options.balance = false;
  return options;
}

std::optional<NodeRole> RoleOf(NodeWorld& world, NodeId node) {
  const auto image = world.node(0).DirectoryView();
  const NodeRecord* const record = image->Find(node);
  if (record == nullptr) return std::nullopt;
  return record->role;
}

// The removal races with the record that a new node makes of itself. Each round starts it later.
TEST(Removal, ANodeThatHasJustJoinedIsDecommissionedBeforeItLeaves) {
  int unrecorded = 0;
  for (int delay = 0; delay < 40; delay += 4) {
    SCOPED_TRACE(delay);
    Cluster cluster(3, /*spares=*/1, WithoutBalancer());
    NodeWorld& world = cluster.world;
    ASSERT_TRUE(world.cluster().Start(3));
    ASSERT_TRUE(world.Await([&] { return cluster.Registered(0).contains(kFourth); }));
    world.RunFor(milliseconds(delay));
    if (!RoleOf(world, kFourth)) ++unrecorded;

    const Status removed = cluster.Remove(0, kFourth);
    ASSERT_TRUE(removed.ok()) << removed;
    EXPECT_EQ(RoleOf(world, kFourth), NodeRole::kDecommissioned);
    world.RunFor(seconds(2));
    EXPECT_EQ(RoleOf(world, kFourth), NodeRole::kDecommissioned);
    EXPECT_FALSE(cluster.Registered(0).contains(kFourth));
    EXPECT_TRUE(cluster.Remove(0, kFourth).ok());
  }
  EXPECT_GT(unrecorded, 0) << "no round began before the node had recorded itself";
}

TEST(Removal, AnIdThatWasNeverGivenIsRefusedAndStaysUsable) {
  Cluster cluster(3, /*spares=*/1);
  EXPECT_EQ(ReasonOf(cluster.Remove(0, kFourth)), Reason::kNodeNotFound);
  ASSERT_TRUE(cluster.world.cluster().Start(3));
  EXPECT_TRUE(
      cluster.world.Await([&] { return RoleOf(cluster.world, kFourth) == NodeRole::kActive; }));
}

TEST(Removal, AVoterThatTheQuorumNeedsIsRefusedAndStaysWhenTheOtherReturns) {
  Cluster cluster(3);
  NodeWorld& world = cluster.world;
  const NodeId healthy = world.IdentityOf(1);
  const NodeId down = world.IdentityOf(2);
  world.cluster().Kill(2);
  world.RunFor(seconds(5));

  const SetNodeRoleCall decommission{.node = healthy, .role = NodeRole::kDecommissioned};
  for (const Status& refused :
       {cluster.Remove(0, healthy), cluster.Change(0, decommission).status}) {
    EXPECT_EQ(ReasonOf(refused), Reason::kMembershipRefused) << refused;
    EXPECT_EQ(MetadataOf(refused)[kDownVotersKey], std::to_string(down.value()));
  }
  ASSERT_TRUE(world.cluster().Start(2));
  world.RunFor(seconds(20));
  EXPECT_EQ(RoleOf(world, healthy), NodeRole::kActive);
  EXPECT_EQ(cluster.Registered(0).size(), 3u);
  EXPECT_TRUE(cluster.Remove(0, healthy).ok());
}

// Removing the replica of the directory takes a node out of the cluster without a drain.
TEST(Removal, AMoveEndsWhenItsTargetIsRemovedFromTheDirectorysGroup) {
  ClusterWithLearners cluster(1, WithoutBalancer());
  NodeWorld& world = cluster.world;
  const std::set<NodeId> voters = cluster.Voters(0);
  world.cluster().Kill(3);
  const MoveCall move{.group = kFirstDataGroup, .from = NodeId(1), .to = kFourth};
  const DirectoryAnswer begun = cluster.Change(0, move);
  ASSERT_TRUE(begun.status.ok()) << begun.status;
  ASSERT_TRUE(world.Await([&] { return ShardsOn(*world.node(0).DirectoryView(), kFourth) == 1; }));

  std::optional<Status> removed;
  world.node(0).RemoveReplica(kDirectoryGroup, kFourth, world.loop().now() + seconds(5),
                              [&](const Status& status) { removed = status; });
  ASSERT_TRUE(world.Await([&] { return removed.has_value() && removed->ok(); }));

  EXPECT_TRUE(cluster.Ended(0, begun.job, JobState::kFailed));
  EXPECT_EQ(ShardsOn(*world.node(0).DirectoryView(), kFourth), 0u);
  EXPECT_EQ(cluster.Voters(0), voters);
  EXPECT_EQ(RoleOf(world, kFourth), NodeRole::kDecommissioned);
  EXPECT_EQ(ReasonOf(cluster.Change(0, move).status), Reason::kBadRequest);
}

}  // namespace
}  // namespace flotilla
