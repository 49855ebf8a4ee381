// Broken links, lost quorums and stalled replicas: what goes on, and what the nodes report.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <optional>
#include <string>

#include "raft/peer_calls.h"
#include "shard/peers/link_table.h"
#include "tests/node/system/node_world.h"
#include "tests/raft/idle_group.h"
#include "tests/sim/faults/drills.h"

namespace flotilla {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;
using ::testing::HasSubstr;

bool Reports(Node& node, ProblemKind kind) {
  return node.Health().counts[static_cast<std::size_t>(kind)] > 0;
}

bool AllHealthy(NodeWorld& world) {
  for (int i = 0; i < world.cluster().size(); ++i) {
    if (!world.node(i).Health().problems.empty()) return false;
  }
  return true;
}

// Returns the machine that leads the directory, after the shard's leadership has left it.
int SeparateLeaders(NodeWorld& world) {
  const int directory = world.AwaitLeader(-1, kDirectoryGroup);
  if (world.AwaitLeader() == directory) {
    world.node(directory).TransferLeadership(
        kFirstDataGroup, NodeId(), world.loop().now() + seconds(5), [](const StatusOr<NodeId>&) {});
  }
  world.AwaitLeader(directory);
  return directory;
}

TEST(Reconnection, ARequestWhoseResponseWasDroppedIsSentAgain) {
  NodeWorld world;
  const int leader = world.AwaitLeader();
  const int follower = (leader + 1) % 3;
  const NodeId leader_id = world.IdentityOf(leader);
  const NodeId follower_id = world.IdentityOf(follower);
  ASSERT_TRUE(world.Put(follower, "k", "v").status.ok());
  // The follower has a new stream before the leader has one.
  world.network().DropIf(
      [=](const raft::PeerMessage& message) { return message.to == follower_id; });
  world.RunFor(milliseconds(10));
  world.network().BreakConnection(sim::SimCluster::AddressOf(follower), leader_id);
  world.RunFor(milliseconds(10));
  const NodeWorld::Answer read = world.Begin(follower, NodeWorld::Get("k"));
  world.RunFor(milliseconds(30));
  EXPECT_FALSE(read->has_value());
  world.network().DropIf(nullptr);
  ASSERT_TRUE(world.Await([&] { return read->has_value(); }, seconds(1)));
  EXPECT_EQ(NodeWorld::ValueOf(world.Wait(read)), "v");
}

TEST(Reconnection, AResponseThatIsDroppedAfterTheLinkSeemsToWorkIsRequestedAgain) {
  NodeWorld world;
  const int leader = world.AwaitLeader();
  const int follower = (leader + 1) % 3;
  const NodeId follower_id = world.IdentityOf(follower);
  ASSERT_TRUE(world.Put(follower, "k", "v").status.ok());
  world.network().BreakConnection(sim::SimCluster::AddressOf(follower), world.IdentityOf(leader));
  world.RunFor(milliseconds(600));
  world.network().DropIf(
      [=](const raft::PeerMessage& message) { return message.to == follower_id; });
  const NodeWorld::Answer read = world.Begin(follower, NodeWorld::Get("k"));
  world.RunFor(milliseconds(30));
  EXPECT_FALSE(read->has_value());
  world.network().DropIf(nullptr);
  ASSERT_TRUE(world.Await([&] { return read->has_value(); }, seconds(1)));
  EXPECT_EQ(NodeWorld::ValueOf(world.Wait(read)), "v");
}

TEST(Forwarding, AWriteWithoutASessionDoesNotWaitForAFrozenLeader) {
  NodeWorld world;
  world.network().SetKeepAlive(seconds(3));
  world.RunFor(seconds(2));
  const int leader = world.AwaitLeader();
  const int follower = (leader + 1) % 3;
  ASSERT_TRUE(world.Put(follower, "k", "v").status.ok());
  world.loop().Pause(world.IdOf(leader));
  const MonoTime frozen = world.loop().now();
  EXPECT_EQ(ReasonOf(world.Put(follower, "k", "lost").status), Reason::kOutcomeUnknown);
  EXPECT_TRUE(world.Put(follower, "k", "next").status.ok());
  EXPECT_LT(world.loop().now() - frozen, seconds(1));
  world.loop().Resume(world.IdOf(leader), milliseconds(1));
}

TEST(LinkTable, APauseOfThisProcessBreaksNoLink) {
  LinkTable table;
  MonoTime now;
  table.SetPeers({NodeId(2), NodeId(3)}, now);
  table.NoteProbe(NodeId(3), true, {NodeId(2)});
  EXPECT_TRUE(table.Update(now, true).empty());
  now += seconds(10);
  table.NoteHeard(NodeId(3), now);
  EXPECT_TRUE(table.Update(now, true).empty());
  for (int i = 0; i < 3; ++i) {
    now += LinkTable::kProbePeriod;
    table.NoteHeard(NodeId(3), now);
    table.Update(now, true);
  }
  EXPECT_EQ(table.RelayOf(NodeId(2)), NodeId(3));
  EXPECT_EQ(table.NoteLost(NodeId(3)).size(), 1U);
  EXPECT_FALSE(table.RelayOf(NodeId(2)));
}

TEST(Links, TheShardServesWhenItsLeaderLosesTheDirectorysLeader) {
  for (const int nodes : {3, 5}) {
    for (int direction = 0; direction < 3; ++direction) {
      NodeOptions options;
      options.balance = false;
      options.quiesce_after = milliseconds(nodes == 5 ? 300 : 0);
      NodeWorld world(options, nodes);
      int from = SeparateLeaders(world);
      int to = world.AwaitLeader(from);
      if (direction == 1) std::swap(from, to);
      world.RunFor(seconds(2));
      sim::Drills drills(&world.loop(), &world.network(), &world.cluster());
      EXPECT_EQ(drills.BreakLink(from, to, /*both_ways=*/direction == 2), "");
    }
  }
}

TEST(Links, ANodeCanRestartBehindABrokenLink) {
  NodeWorld world;
  const int leader = world.AwaitLeader(-1, kDirectoryGroup);
  const int other = (leader + 1) % 3;
  world.Part(leader, other);
  world.cluster().Kill(other);
  world.RunFor(seconds(1));
  ASSERT_TRUE(world.cluster().Start(other));
  ASSERT_TRUE(world.Await([&] { return world.node(other).Ready(); }, seconds(5)));
  EXPECT_TRUE(world.Put(other, "key", "value").status.ok());
}

TEST(Health, ALostQuorumIsReportedAndNamesTheMissingNodes) {
  NodeOptions options;
  options.quiesce_after = milliseconds(300);
  NodeWorld world(options);
  const int survivor = world.AwaitLeader();
  world.RunFor(seconds(3));
  EXPECT_TRUE(AllHealthy(world));
  EXPECT_EQ(world.node(survivor).Health().live_peers, 2U);
  world.cluster().Kill((survivor + 1) % 3);
  ASSERT_TRUE(
      world.Await([&] { return Reports(world.node(survivor), ProblemKind::kPeerUnreachable); }));
  EXPECT_EQ(world.node(survivor).Health().under_replicated_shards, 1U);
  EXPECT_TRUE(world.node(survivor).Health().replicas_work);

  world.cluster().Kill((survivor + 2) % 3);
  ASSERT_TRUE(world.Await([&] { return !world.node(survivor).Health().replicas_work; }));
  EXPECT_EQ(world.node(survivor).Health().live_peers, 0U);
  const MonoTime asked_at = world.loop().now();
  const Status status = world.Wait(world.Begin(survivor, NodeWorld::Get("key"))).status;
  EXPECT_LT(world.loop().now() - asked_at, seconds(1));
  EXPECT_EQ(ReasonOf(status), Reason::kNoQuorum);
  for (const int step : {1, 2}) {
    EXPECT_THAT(std::string(MessageOf(status)),
                HasSubstr(sim::SimCluster::AddressOf((survivor + step) % 3)));
    ASSERT_TRUE(world.cluster().Start((survivor + step) % 3));
  }
  world.RunFor(seconds(2));
  EXPECT_TRUE(AllHealthy(world));
}

TEST(Health, ARequestThatWasForwardedToAFrozenMajorityLearnsOfTheLostQuorum) {
  NodeWorld world;
  // The follower must notice without help from the transport.
  world.network().SetKeepAlive(std::chrono::hours(1));
  world.RunFor(seconds(2));
  const int leader = world.AwaitLeader();
  const int survivor = (leader + 1) % 3;
  ASSERT_TRUE(world.Put(survivor, "key", "v").status.ok());
  const int frozen[] = {leader, (leader + 2) % 3};
  for (const int node : frozen) world.loop().Pause(world.IdOf(node));
  const auto read = world.Begin(survivor, NodeWorld::Get("key"), seconds(60));
  EXPECT_EQ(NodeWorld::ValueOf(world.Wait(read)), "NO_QUORUM");
  for (const int node : frozen) world.loop().Resume(world.IdOf(node), milliseconds(1));
}

TEST(Health, AReplicaThatDoesNotAdvanceIsReportedByItselfAndItsLeader) {
  NodeWorld world;
  const int leader = world.AwaitLeader();
  const int full = (leader + 1) % 3;
  world.cluster().SetRoom(full, 0);
  for (int i = 0; i < 40; ++i) {
    ASSERT_TRUE(world.Put(leader, "key", std::string(8 << 10, 'x')).status.ok());
  }
  ASSERT_TRUE(world.Await([&] { return !world.node(full).Health().replicas_work; }, seconds(15)));
  EXPECT_TRUE(Reports(world.node(full), ProblemKind::kReplicaStalled));
  EXPECT_TRUE(Reports(world.node(leader), ProblemKind::kReplicaStalled));
  EXPECT_TRUE(world.node(leader).Health().replicas_work);
  world.cluster().SetRoom(full, std::nullopt);
  EXPECT_TRUE(world.Await([&] { return AllHealthy(world); }, seconds(15)));
}

TEST(PeerCalls, AnUnknownMethodIsAnsweredWithUnimplemented) {
  struct Loopback final : raft::IdleTransport {
    void Send(std::vector<raft::PeerMessage> messages) override {
      for (raft::PeerMessage& message : messages) {
        calls->OnCall(message.to, std::get<raft::Call>(std::move(message.payload)));
      }
    }
    raft::PeerCalls* calls = nullptr;
  } transport;
  sim::EventLoop loop;
  sim::SimProcess process(&loop, 1);
  const std::unique_ptr<Strand> strand = process.NewStrand("calls");
  raft::PeerCalls calls(&transport, &process, strand.get());
  transport.calls = &calls;
  calls.Handle(raft::PeerMethod::kAdmin, [](NodeId, std::uint64_t, const Bytes&, auto) {});
  std::vector<Reason> reasons;
  const auto note = [&](const StatusOr<Bytes>& body) {
    reasons.push_back(ReasonOf(body.status()));
  };
  const auto unknown = static_cast<raft::PeerMethod>(999);
  calls.Call(NodeId(2), raft::PeerMethod::kAdmin, Bytes(), seconds(1), {}, note);
  // The response to this notification has the number of the call above.
  calls.Notify(NodeId(2), unknown, 1, Bytes());
  EXPECT_TRUE(reasons.empty());
  calls.Call(NodeId(2), unknown, Bytes(), seconds(1), {}, note);
  EXPECT_EQ(reasons, std::vector{Reason::kUnimplemented});
  calls.Stop();
}

}  // namespace
}  // namespace flotilla
