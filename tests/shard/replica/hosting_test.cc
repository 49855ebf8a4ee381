// The parts that hold, create, tick and remove the replicas of a node.

#include <gtest/gtest.h>

#include <map>
#include <memory>
#include <vector>

#include "shard/replica/hosting/replica_provisioner.h"
#include "shard/replica/hosting/replica_remover.h"
#include "shard/replica/hosting/resource_monitor.h"
#include "tests/shard/part_bench.h"

namespace flotilla {
namespace {

class HostingTest : public ReplicaBench {
 protected:
  static constexpr GroupId kNew{3};
  static constexpr Duration kSettle = std::chrono::milliseconds(200);

  bool HasFiles(GroupId group) const {
    return disk_->FileExists(storage_.data()->group(group), {}, nullptr).ok();
  }
  void MoveFirstShardAway(Epoch epoch) {
    ShardDescriptor shard = *directory_.image()->Find(kFirstDataGroup);
    shard.voters = {kPeer};
    shard.epoch = epoch;
    PutRow(shard);
    OnControl([this] { remover_.RemoveStale(/*force=*/false); });
    RunFor(kSettle);
  }

  GroupClaims claims_{&process_, &replicas_};
  ReplicaProvisioner provisioner_{15 * kBenchTick,
                                  {.executor = &process_,
                                   .clock = &process_,
                                   .control = control_.get(),
                                   .disk = storage_.disk(),
                                   .log = storage_.log(),
                                   .data = storage_.data(),
                                   .identity = storage_.identity(),
                                   .lifecycle = &lifecycle_,
                                   .directory = &directory_,
                                   .replicas = &replicas_,
                                   .claims = &claims_,
                                   .opener = &opener_,
                                   .logger = NullLogger(),
                                   .on_child_opened = [] {}}};
  ReplicaRemover remover_{{.disk = storage_.disk(),
                           .log = storage_.log(),
                           .snapshots = &snapshots_,
                           .data = storage_.data(),
                           .monitor = storage_.monitor(),
                           .lost_writes = storage_.lost_writes(),
                           .identity = storage_.identity(),
                           .lifecycle = &lifecycle_,
                           .directory = &directory_,
                           .replicas = &replicas_,
                           .claims = &claims_,
                           .deferred = &provisioner_.deferred(),
                           .logger = NullLogger(),
                           .on_retired = [](GroupId) {}}};
};

TEST_F(HostingTest, TheRegistryHidesARetiredReplicaAndKeepsItWhileItIsInUse) {
  FoundCluster();
  EXPECT_TRUE(replicas_.Leads(kFirstDataGroup));
  EXPECT_EQ(replicas_.LeaderOf(kFirstDataGroup), kMe);
  EXPECT_TRUE(replicas_.AnyHasMember(kMe));
  EXPECT_FALSE(replicas_.AnyHasMember(kPeer));
  const std::shared_ptr<Replica> in_use = replicas_.Find(kFirstDataGroup);
  replicas_.Retire(kFirstDataGroup);
  EXPECT_EQ(replicas_.Find(kFirstDataGroup), nullptr);
  EXPECT_FALSE(replicas_.Leads(kFirstDataGroup));
  EXPECT_FALSE(replicas_.ReleaseRetired(kFirstDataGroup));
  EXPECT_EQ(replicas_.FindRetired(kFirstDataGroup), in_use);
  EXPECT_EQ(replicas_.RetireAll().size(), 1u);
  EXPECT_TRUE(replicas_.empty());
  EXPECT_EQ(replicas_.CountWithRetired(), 2u);
}

TEST_F(HostingTest, AReplicaThatOpensWhileTheNodeStopsIsStopped) {
  PutRow(ShardOf(kNew, kFoundedEpoch));
  OnControl([this] {
    provisioner_.FoundNewShards();
    EXPECT_TRUE(replicas_.RetireAll().empty());
  });
  RunFor(kSettle);
  EXPECT_TRUE(replicas_.empty());
  const std::shared_ptr<Replica> late = replicas_.FindRetired(kNew);
  ASSERT_NE(late, nullptr);
  EXPECT_FALSE(late->leads());
}

TEST_F(HostingTest, AGroupHasOneClaimAndIsFoundedOnce) {
  ASSERT_TRUE(claims_.BeginSearch(directory_.image()));
  EXPECT_FALSE(claims_.BeginSearch(directory_.image()));
  ASSERT_TRUE(claims_.ClaimForMessage(kNew));
  EXPECT_FALSE(claims_.ClaimToRetire(kNew));
  EXPECT_FALSE(claims_.ClaimToFound(kNew));
  claims_.Release(kNew);
  EXPECT_TRUE(claims_.BeginSearch(directory_.image()));
  EXPECT_TRUE(claims_.ClaimToFound(kNew));
  claims_.Release(kNew);
  EXPECT_FALSE(claims_.ClaimToFound(kNew));
}

TEST_F(HostingTest, AChildThatFailedToOpenIsPendingUntilItIsObsolete) {
  ASSERT_TRUE(claims_.ClaimSplitChild(kFirstDataGroup, kNew));
  claims_.NoteOpenFailed(kNew, kSettle);
  claims_.Release(kNew);
  EXPECT_FALSE(claims_.ClaimForMessage(GroupId(9)));
  EXPECT_TRUE(claims_.PendingChildren().empty());
  RunFor(kSettle);
  EXPECT_EQ(claims_.PendingChildren().at(kNew), kFirstDataGroup);
  EXPECT_TRUE(claims_.ClaimUnopened([](GroupId) { return false; }).empty());
  EXPECT_EQ(claims_.ClaimUnopened([](GroupId) { return true; }), std::vector{kNew});
  EXPECT_TRUE(claims_.PendingChildren().empty());
  EXPECT_FALSE(claims_.HasUnopened());
}

TEST_F(HostingTest, ANewShardIsFoundedOnceThereIsRoom) {
  PutRow(ShardOf(kNew, kFoundedEpoch));
  room_ = Error(Reason::kOverloaded, "no room");
  OnControl([this] { provisioner_.FoundNewShards(); });
  RunFor(kSettle);
  EXPECT_FALSE(replicas_.Contains(kNew));
  room_ = absl::OkStatus();
  RunFor(std::chrono::seconds(1));
  OnControl([this] { provisioner_.RetryPending(); });
  RunFor(kSettle);
  EXPECT_TRUE(replicas_.Leads(kNew));  // without a tick
  EXPECT_EQ(fatal_, absl::OkStatus());
}

TEST_F(HostingTest, AMessageCreatesOnlyAListedReplicaThatNoLocalOneOverlaps) {
  FoundCluster();
  const auto created_by_message = [this] {
    provisioner_.OnMessageForUnknownGroup(kNew);
    RunFor(kSettle);
    return replicas_.Contains(kNew);
  };
  EXPECT_FALSE(created_by_message());
  ShardDescriptor child = *directory_.image()->Find(kFirstDataGroup);
  child.group = kNew;
  child.start += "m";
  PutRow(child);
  EXPECT_FALSE(created_by_message());
  PutRow(ShardOf(kNew, Epoch(5)));
  EXPECT_TRUE(created_by_message());
}

TEST_F(HostingTest, GroupsWithoutRoomAtStartUpAreOpenedLater) {
  ASSERT_TRUE(storage_.data()->MakeGroup(kNew).ok());
  room_ = Error(Reason::kOverloaded, "no room");
  ASSERT_EQ(provisioner_.Recover({}), absl::OkStatus());
  EXPECT_TRUE(provisioner_.deferred().Contains(kNew));
  room_ = absl::OkStatus();
  OnControl([this] { provisioner_.RetryPending(); });
  RunFor(kSettle);
  EXPECT_TRUE(replicas_.Contains(kNew));
  EXPECT_TRUE(provisioner_.deferred().empty());
}

TEST_F(HostingTest, AReplicaThatIsNewerThanTheDirectoryStays) {
  FoundCluster();
  MoveFirstShardAway(Epoch(1));
  EXPECT_TRUE(replicas_.Contains(kFirstDataGroup));
}

TEST_F(HostingTest, AStaleReplicaLosesItsFilesOnceUnusedAndKeepsItsVote) {
  FoundCluster();
  std::shared_ptr<Replica> in_use = replicas_.Find(kFirstDataGroup);
  MoveFirstShardAway(Epoch(9));
  EXPECT_FALSE(replicas_.Contains(kFirstDataGroup));
  EXPECT_TRUE(HasFiles(kFirstDataGroup));
  EXPECT_FALSE(claims_.ClaimForMessage(kFirstDataGroup));
  in_use = nullptr;
  RunFor(kSettle);
  EXPECT_FALSE(HasFiles(kFirstDataGroup));
  EXPECT_EQ(storage_.log()->hard_state(kFirstDataGroup).vote, kMe);
  EXPECT_TRUE(claims_.ClaimForMessage(kFirstDataGroup));
}

TEST_F(HostingTest, AReplicaThatTheDirectoryHasNotHeardOfStaysWhileItsKeysHaveNoNewerOwner) {
  FoundCluster();
  const Epoch epoch = replicas_.Find(kFirstDataGroup)->store().range().epoch;
  ShardDescriptor owner = *directory_.image()->Find(kFirstDataGroup);
  owner.group = kNew;
  owner.voters = {kPeer};
  directory_.OnRows({{.key = RowKey(kFirstDataGroup), .value = std::nullopt}},
                    directory_.image()->version().Next());
  for (const bool newer : {false, true}) {
    owner.epoch = newer ? epoch.Next() : epoch.Previous();
    PutRow(owner);
    OnControl([this] { remover_.RemoveStale(/*force=*/false); });
    RunFor(kSettle);
    EXPECT_EQ(replicas_.Contains(kFirstDataGroup), !newer);
  }
}

TEST_F(HostingTest, AnIdleTickerFiresOnlyForHousekeepingUntilAReplicaWakes) {
  OnControl([this] { ticker_.Start(); });
  RunFor(75 * kBenchTick);
  EXPECT_EQ(ticks_, 3);
  EXPECT_EQ(housekeeping_rounds_, (std::vector{true, false, false}));
  ASSERT_TRUE(opener_.Open(kNew, {}).ok());
  ticker_.OnAwake(kNew);
  RunFor(5 * kBenchTick);
  EXPECT_GE(ticks_, 8);
  EXPECT_TRUE(ticker_.active().contains(kNew));
}

TEST_F(HostingTest, TheTickerEndsWithTheLastReplicaOfAStoppingNode) {
  lifecycle_.BeginStop();
  OnControl([this] { ticker_.Start(); });
  RunFor(std::chrono::seconds(5));
  EXPECT_EQ(ticks_, 1);
}

TEST_F(HostingTest, TheOracleServesOnceThisNodeLeadsTheDirectory) {
  FoundCluster();
  std::vector<Timestamp> taken;
  for (int i = 0; i < 2; ++i) {
    oracle_.client().Take(10, process_.Now() + std::chrono::seconds(5),
                          [&](const StatusOr<Timestamp>& first) {
                            if (first.ok()) taken.push_back(*first);
                          });
  }
  ASSERT_TRUE(TickUntil([&] { return taken.size() == 2; }));
  EXPECT_GE(taken[1].value(), taken[0].value() + 10);
  EXPECT_GT(directory_.image()->window().end, taken[1]);
}

TEST(ChooseFirstLeader, CountsVotersInACircle) {
  const std::set<NodeId> voters = {NodeId(2), NodeId(5), NodeId(7)};
  EXPECT_EQ(ChooseFirstLeader(voters, NodeId(5), 1), NodeId(7));
  EXPECT_EQ(ChooseFirstLeader(voters, NodeId(5), 5), NodeId(2));
  EXPECT_EQ(ChooseFirstLeader(voters, NodeId(3), 1), NodeId());
}

TEST(NodeWithMostSpace, IgnoresDeadNodesAndThoseBelowTheReserve) {
  gossip::GossipView view;
  for (std::uint64_t id = 1; id <= 3; ++id) {
    const gossip::LoadReport load{.bytes_stored = 50, .capacity_bytes = 100 * id};
    view.members.push_back(
        {.node = NodeId(id), .standing = {}, .load = std::make_shared<gossip::LoadReport>(load)});
  }
  view.members[2].standing.state = gossip::MemberState::kDead;
  const std::set<NodeId> all = {NodeId(1), NodeId(2), NodeId(3), NodeId(4)};
  EXPECT_EQ(NodeWithMostSpace(all, view, 10), NodeId(2));
  EXPECT_EQ(NodeWithMostSpace(all, view, 150), NodeId());
}

}  // namespace

}  // namespace flotilla
