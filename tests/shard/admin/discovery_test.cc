// PeerDiscovery and DepartureMonitor.

#include <gtest/gtest.h>

#include <vector>

#include "shard/admin/departure_monitor.h"
#include "shard/admin/peer_discovery.h"
#include "tests/shard/part_bench.h"

namespace flotilla {
namespace {

using DiscoveryTest = ReplicaBench;

TEST_F(DiscoveryTest, TheTransportFollowsTheRegistryAndMovesUntilTheNodeStops) {
  const Bootstrapper bootstrapper(BootstrapperWorld());
  PeerDiscovery::World world;
  world.control = control_.get();
  world.transport = &transport_;
  world.lifecycle = &lifecycle_;
  world.addresses = &addresses_;
  world.bootstrapper = &bootstrapper;
  world.logger = NullLogger();
  world.on_peers = [](const std::vector<raft::PeerAddress>&) {};
  PeerDiscovery discovery(world);
  const auto apply = [&](std::uint64_t members) {
    raft::Configuration configuration;
    configuration.context = EncodeMembers(MembersUpTo(members));
    discovery.OnRegistry(configuration, /*committed=*/true);
    RunFor(kBenchTick);
  };
  apply(2);
  ASSERT_EQ(transport_.peers.size(), 1u);
  EXPECT_EQ(transport_.peers[0].address, "node-2");
  discovery.OnMoved(kPeer, "moved");
  EXPECT_EQ(transport_.peers[0].address, "moved");
  lifecycle_.BeginStop();
  apply(3);
  EXPECT_EQ(transport_.peers.size(), 1u);
}

TEST_F(DiscoveryTest, ALeaderlessNodeBelievesANewerListThatLacksIt) {
  FoundCluster(3);
  std::vector<bool> changes;
  DepartureMonitor monitor({.disk = storage_.disk(),
                            .log = storage_.log(),
                            .lost_writes = storage_.lost_writes(),
                            .identity = storage_.identity(),
                            .lifecycle = &lifecycle_,
                            .addresses = &addresses_,
                            .replicas = &replicas_,
                            .logger = NullLogger(),
                            .on_change = [&](bool left) { changes.push_back(left); }});
  Members others = MembersUpTo(3);
  others.records.erase(others.records.begin());
  others.next_node = kMe;
  monitor.OnMembersFromPeer(others);
  EXPECT_FALSE(addresses_.has_left());
  others.next_node = NodeId(4);
  monitor.OnMembersFromPeer(others);
  monitor.Poll();
  monitor.Poll();
  RunFor(kBenchTick);
  EXPECT_EQ(lifecycle_.state(), NodeState::kLeft);
  addresses_.ApplyRegistry(MembersUpTo(3), /*committed=*/true);
  monitor.Poll();
  EXPECT_EQ(lifecycle_.state(), NodeState::kServing);
  EXPECT_EQ(changes, (std::vector{true, false}));
}

}  // namespace

}  // namespace flotilla
