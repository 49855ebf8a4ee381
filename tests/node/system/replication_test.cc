// Replication as people have it: policies of keyspaces and shards, and learners.

#include <gmock/gmock.h>

#include <optional>
#include <set>

#include "shard/directory/job_edits.h"
#include "tests/node/system/members.h"
#include "tests/node/system/shards.h"

namespace flotilla {
namespace {

using std::chrono::seconds;
using testing::IsEmpty;

constexpr ReplicationChange kToAsync{.mode = ReplicationMode::kAsync};
constexpr ReplicationChange kToSync{.mode = ReplicationMode::kSync};

// Five nodes; the keyspace `a` is one shard on three of them.
class Replicating : public Shards {
 protected:
  Replicating() {
    keyspace_ = Make({.name = "a"});
    group_ = world_.node(0).DirectoryView()->Locate(kv::KeyspaceStart(keyspace_))->group;
  }

  const ShardDescriptor& Shard(int asked = 0) {
    image_ = world_.node(asked).DirectoryView();
    return *image_->Find(group_);
  }
  NodeId IdOf(int number) {
    const auto image = world_.node(0).DirectoryView();
    for (const auto& [id, node] : image->nodes()) {
      if (node.address == sim::SimCluster::AddressOf(number)) return id;
    }
    ADD_FAILURE() << "the directory does not know node " << number;
    return {};
  }
  int Leader() { return world_.AwaitLeader(-1, group_); }
  // What the node goes by as the group's leader; nothing: it does not lead.
  std::optional<ReplicationPolicy> At(int node) {
    std::optional<ReplicationPolicy> policy;
    bool answered = false;
    world_.node(node).Info([&](const NodeInfo& info) {
      answered = true;
      for (const GroupInfo& group : info.groups) {
        if (group.group == group_) policy = group.replication;
      }
    });
    EXPECT_TRUE(world_.Await([&] { return answered; }));
    return policy;
  }
  bool IsAsync(int node) { return At(node).value_or(ReplicationPolicy()).asynchronous(); }
  std::vector<UnsettledNode> Alter(int asked, const ReplicationChange& change) {
    const DirectoryAnswer answer =
        Change(asked, AlterKeyspaceCall{.name = "a", .replication = change});
    EXPECT_TRUE(answer.status.ok()) << answer.status;
    return answer.unsettled;
  }
  void Lead(int node) {
    const NodeId target = IdOf(node);
    EXPECT_TRUE(world_.Await(
        [&] {
          if (world_.node(node).Leads(group_)) return true;
          world_.node(Leader()).TransferLeadership(group_, target, world_.loop().now() + seconds(1),
                                                   [](const StatusOr<NodeId>&) {});
          world_.RunFor(seconds(1));
          return false;
        },
        seconds(20)));
  }

  kv::KeyspaceId keyspace_;
  GroupId group_;
};

TEST_F(Replicating, APolicyHoldsFromTheAnswerOn) {
  const int leader = Leader();
  EXPECT_FALSE(IsAsync(leader));
  EXPECT_THAT(Alter(0, kToAsync), IsEmpty());
  EXPECT_TRUE(IsAsync(leader));
  EXPECT_THAT(Alter(1, {.entries = 9}), IsEmpty());
  EXPECT_EQ(At(leader)->lag_max.entries, 9u);
  EXPECT_THAT(Alter(2, kToSync), IsEmpty());
  EXPECT_FALSE(IsAsync(leader));

  const DirectoryAnswer own = Change(3, SetReplicationCall{.group = group_, .change = kToAsync});
  EXPECT_TRUE(own.status.ok()) << own.status;
  EXPECT_TRUE(IsAsync(leader));
}

TEST_F(Replicating, ANodeWhoseConnectionBreaksBrieflyIsNotReportedAsUnsettled) {
  const int directory = world_.AwaitLeader(-1, kDirectoryGroup);
  const int other = (directory + 1) % 5;
  const NodeId other_id = IdOf(other);
  bool broken = false;
  world_.network().DropIf([&](const raft::PeerMessage& message) {
    const auto* const call = std::get_if<raft::Call>(&message.payload);
    if (broken || call == nullptr || message.to != other_id ||
        call->method != static_cast<std::uint32_t>(raft::PeerMethod::kReplication)) {
      return false;
    }
    broken = true;
    world_.network().BreakConnection(sim::SimCluster::AddressOf(directory), other_id);
    return true;
  });
  EXPECT_THAT(Alter(directory, kToAsync), IsEmpty());
  EXPECT_TRUE(broken);
  world_.network().DropIf(nullptr);
}

// The balancer is off, so the node keeps its replica and its decommissioning does not end.
TEST_F(Replicating, ALeaderThatIsBeingDecommissionedIsToldOrReported) {
  const int directory = world_.AwaitLeader(-1, kDirectoryGroup);
  int leaving = 0;
  while (leaving == directory || !Shard().Has(IdOf(leaving))) ++leaving;
  const NodeId id = IdOf(leaving);
  Lead(leaving);
  EXPECT_THAT(Alter(directory, kToAsync), IsEmpty());
  const DirectoryAnswer begun =
      Change(directory, SetNodeRoleCall{.node = id, .role = NodeRole::kDecommissioned});
  ASSERT_TRUE(begun.status.ok()) << begun.status;
  ASSERT_TRUE(IsAsync(leaving));

  world_.CutOff(leaving);
  const std::vector<UnsettledNode> unsettled = Alter(directory, kToSync);
  ASSERT_EQ(unsettled.size(), 1u);
  EXPECT_EQ(unsettled[0].node, id);
}

TEST(ReplicatingWithABalancer, ANodeThatHasLeftIsNotReportedAsUnsettled) {
  Cluster cluster(4);
  const int directory = cluster.world.AwaitLeader(-1, kDirectoryGroup);
  const int gone = (directory + 1) % 4;
  const int asked = (directory + 2) % 4;
  const NodeId id = cluster.world.IdentityOf(gone);
  cluster.world.cluster().Kill(gone);
  const DirectoryAnswer begun =
      cluster.Change(asked, SetNodeRoleCall{.node = id, .role = NodeRole::kDecommissioned});
  ASSERT_TRUE(begun.status.ok()) << begun.status;
  ASSERT_TRUE(cluster.Ended(asked, begun.job, JobState::kDone));
  const DirectoryAnswer altered =
      cluster.Change(asked, AlterKeyspaceCall{.name = "default", .replication = kToAsync});
  EXPECT_TRUE(altered.status.ok()) << altered.status;
  EXPECT_THAT(altered.unsettled, IsEmpty());
}

// It still serves clients, and forwards their requests.
TEST_F(Replicating, ANodeThatIsBeingDecommissionedHearsOfNewLeaders) {
  Make({.name = "everywhere", .replicas = 5});
  int leaving = 0;
  while (Shard().Has(IdOf(leaving))) ++leaving;
  const NodeId id = IdOf(leaving);
  const DirectoryAnswer begun =
      Change(0, SetNodeRoleCall{.node = id, .role = NodeRole::kDecommissioned});
  ASSERT_TRUE(begun.status.ok()) << begun.status;
  world_.RunFor(seconds(1));
  int next = 0;
  while (next == Leader() || !Shard().Has(IdOf(next))) ++next;

  bool announced = false;
  world_.network().DropIf([&](const raft::PeerMessage& message) {
    const auto* const call = std::get_if<raft::Call>(&message.payload);
    announced |= call != nullptr && message.to == id &&
                 call->method == static_cast<std::uint32_t>(raft::PeerMethod::kLeads);
    return false;
  });
  Lead(next);
  world_.network().DropIf(nullptr);
  EXPECT_TRUE(announced);
}

TEST_F(Replicating, ASuccessorGoesByItToo) {
  Alter(0, kToAsync);
  const int before = Leader();
  world_.cluster().Kill(before);
  const int next = world_.AwaitLeader(before, group_);
  EXPECT_TRUE(world_.Await([&] { return IsAsync(next); }));
}

// What it does not know may be that others count on a majority again.
TEST_F(Replicating, ALeaderWithAnOldCopyOfTheDirectoryWaitsForAMajority) {
  const int directory = world_.AwaitLeader(-1, kDirectoryGroup);
  std::vector<int> others;
  for (int node = 0; node < 5; ++node) {
    if (node != directory && Shard().Has(IdOf(node))) others.push_back(node);
  }
  ASSERT_GE(others.size(), 2u);
  Lead(others[0]);
  EXPECT_THAT(Alter(directory, kToAsync), IsEmpty());

  world_.CutOff(others[1]);
  const std::vector<UnsettledNode> unsettled = Alter(directory, kToSync);
  ASSERT_EQ(unsettled.size(), 1u);
  EXPECT_EQ(unsettled[0].node, IdOf(others[1]));
  EXPECT_FALSE(unsettled[0].reason.empty());
  EXPECT_FALSE(IsAsync(others[0]));

  // It reaches only the shard's leader, which has no link to the directory's that it could relay.
  world_.network().HealAll();
  world_.Part(others[0], directory);
  for (int node = 0; node < 5; ++node) {
    if (node != others[0]) world_.Part(others[1], node);
  }
  Lead(others[1]);
  for (int i = 0; i < 20; ++i) {
    world_.RunFor(std::chrono::milliseconds(100));
    EXPECT_FALSE(IsAsync(others[1]));
  }
}

// ---- learners ---------------------------------------------------------------------------------

TEST_F(Replicating, ALearnerStaysOneWhereverItGoes) {
  std::vector<NodeId> without;
  for (int node = 0; node < 5; ++node) {
    if (!Shard().Has(IdOf(node))) without.push_back(IdOf(node));
  }
  ASSERT_EQ(without.size(), 2u);
  const std::set<NodeId> voters = Shard().voters;
  const auto move = [&](const MoveCall& call) {
    const DirectoryAnswer answer = Change(0, call);
    EXPECT_TRUE(answer.status.ok()) << answer.status;
    EXPECT_EQ(AwaitJob(0, answer.job)->state, JobState::kDone);
  };
  move({.group = group_, .to = without[0], .learner = true});
  EXPECT_EQ(Shard().learners, std::set<NodeId>{without[0]});
  move({.group = group_, .from = without[0], .to = without[1]});
  EXPECT_EQ(Shard().learners, std::set<NodeId>{without[1]});
  EXPECT_EQ(Shard().voters, voters);

  // It holds up nobody.
  for (int node = 0; node < 5; ++node) {
    if (IdOf(node) == without[1]) world_.CutOff(node);
  }
  EXPECT_TRUE(Ask(Leader(), Puts(keyspace_, {{"k", "v"}})).status.ok());
  move({.group = group_, .from = without[1]});
  EXPECT_THAT(Shard().learners, IsEmpty());
}

TEST(Leaderships, AreEvenedOutOnlyWhileTheDisksAreFast) {
  NodeWorld world({}, 3, 0, /*old_founders=*/false, /*start=*/true, /*syncs_take_their_time=*/true);
  const KeyspaceSpec spec{
      .name = "t", .retention = std::chrono::minutes(10), .split_keys = {"b", "c", "d", "e"}};
  ASSERT_TRUE(world.Change(0, CreateKeyspaceCall{spec}).status.ok());
  const auto image = world.node(0).DirectoryView();
  for (const auto& [group, shard] : image->shards()) {
    world.node(world.AwaitLeader(-1, group))
        .TransferLeadership(group, world.IdentityOf(0), world.loop().now() + std::chrono::hours(1),
                            [](const auto&) {});
  }
  const auto leads_all = [&] {
    return std::ranges::all_of(image->shards(),
                               [&](const auto& shard) { return world.node(0).Leads(shard.first); });
  };
  ASSERT_TRUE(world.Await(leads_all));
  for (const int sync_ms : {200, 1}) {
    for (int node = 0; node < 3; ++node) {
      world.cluster().SetSyncTime(node, std::chrono::milliseconds(sync_ms));
    }
    for (int i = 0; i < 80; ++i) {
      world.Begin(0, NodeWorld::PutCall("k", "v"));
      world.RunFor(std::chrono::milliseconds(500));
    }
    EXPECT_EQ(leads_all(), sync_ms == 200);
  }
}

TEST(ReplicasForReads, TheBalancerPlacesAsManyAsTheKeyspaceAsksForAndLeavesOthersAlone) {
  Cluster cluster(5);
  const auto alter = [&](std::uint32_t learners) {
    const DirectoryAnswer answer = cluster.Change(
        0, AlterKeyspaceCall{.name = "default", .replicas = 3, .learners = learners});
    EXPECT_TRUE(answer.status.ok()) << answer.status;
  };
  const auto learners = [&] {
    return cluster.world.node(0).DirectoryView()->Find(kFirstDataGroup)->learners;
  };
  const auto await = [&](std::size_t count) {
    return cluster.world.Await(
        [&] { return learners().size() == count && cluster.Voters(0).size() == 3; }, seconds(90));
  };
  alter(1);
  ASSERT_TRUE(await(1));
  // The learner is listed a moment before the job that has added it ends.
  ASSERT_TRUE(cluster.world.Await([&] {
    return JobAbout(*cluster.world.node(0).DirectoryView(), kFirstDataGroup) == nullptr;
  }));
  const NodeId placed = *learners().begin();
  NodeId by_hand;
  for (int node = 0; node < 5; ++node) {
    const NodeId id = cluster.world.IdentityOf(node);
    if (id != placed && !cluster.Voters(0).contains(id)) by_hand = id;
  }
  const DirectoryAnswer added =
      cluster.Change(0, MoveCall{.group = kFirstDataGroup, .to = by_hand, .learner = true});
  ASSERT_TRUE(added.status.ok()) << added.status;
  ASSERT_TRUE(await(2));
  cluster.world.RunFor(seconds(30));
  EXPECT_EQ(learners(), (std::set<NodeId>{placed, by_hand}));
  alter(0);
  ASSERT_TRUE(await(1));
  cluster.world.RunFor(seconds(30));
  EXPECT_EQ(learners(), std::set<NodeId>{by_hand});

  // From a node that is to be empty it goes elsewhere, and is still none that votes.
  const std::set<NodeId> voters = cluster.Voters(0);
  ASSERT_TRUE(
      cluster.Change(0, SetNodeRoleCall{.node = by_hand, .role = NodeRole::kDraining}).status.ok());
  EXPECT_TRUE(
      cluster.world.Await([&] { return learners() == std::set<NodeId>{placed}; }, seconds(60)));
  EXPECT_EQ(cluster.Voters(0), voters);
}

}  // namespace
}  // namespace flotilla
