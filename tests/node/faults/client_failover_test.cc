// The client library's watches, leases and locks, on whole simulated nodes that fail.

#include <gtest/gtest.h>

#include <memory>
#include <stop_token>
#include <string>
#include <vector>

#include "client/watch.h"
#include "tests/node/system/node_world.h"
#include "tests/sim/loads/recipe_load.h"
#include "tests/sim/world/sim_client_world.h"

namespace flotilla {
namespace {

using sim::RecipeLoad;
using sim::SimCluster;
using std::chrono::seconds;

std::vector<std::string> FounderAddresses() {
  return {SimCluster::AddressOf(0), SimCluster::AddressOf(1), SimCluster::AddressOf(2)};
}

void CutClientFrom(NodeWorld& world, int client, int node) {
  world.network().Cut(RecipeLoad::IdOf(client), NodeWorld::IdOf(node));
  world.network().Cut(NodeWorld::IdOf(node), RecipeLoad::IdOf(client));
}

// The lock keeps changing hands, and the watch reports every holder.
void ExpectProgressAndFinish(NodeWorld& world, RecipeLoad& load) {
  const std::size_t before = load.acquisitions();
  EXPECT_TRUE(world.Await([&] { return load.acquisitions() >= before + 4; }, seconds(45)));
  load.EndContenders();
  EXPECT_TRUE(world.Await([&] { return load.unobserved() == 0; }, seconds(30)))
      << "the watch has missed " << load.unobserved() << " holders";
  EXPECT_EQ(load.failure(), "");
}

TEST(ClientFailover, ContinuesOnAMemberThatJoinedLater) {
  NodeWorld world({}, /*nodes=*/3, /*spares=*/1);
  RecipeLoad load(&world.network(), &world.cluster(), {SimCluster::AddressOf(0)}, 1);
  world.RunFor(seconds(5));
  ASSERT_TRUE(world.cluster().Start(3));
  world.RunFor(seconds(25));
  world.cluster().Kill(0);
  for (int client = 0; client < RecipeLoad::kClients; ++client) {
    CutClientFrom(world, client, 1);
    CutClientFrom(world, client, 2);
  }
  ExpectProgressAndFinish(world, load);
}

TEST(ClientFailover, LosesNoLeaseWhenItsOnlyEndpointDies) {
  NodeWorld world;
  RecipeLoad load(&world.network(), &world.cluster(), {SimCluster::AddressOf(0)}, 2);
  world.RunFor(seconds(5));
  world.cluster().Kill(0);
  ExpectProgressAndFinish(world, load);
  EXPECT_EQ(load.lost_leases(), 0U);
}

TEST(ClientFailover, AWatchLearnsTheMembersBeforeItsFirstUpdate) {
  NodeWorld world;
  world.Put(1, "other", "v");
  const auto user = std::make_shared<sim::SimClientWorld>(&world.network(), &world.cluster(),
                                                          RecipeLoad::IdOf(0), 1);
  std::stop_source end;
  bool opened = false;
  bool seen = false;
  const auto thread = user->StartThread("main", [&] {
    const auto watch = client::Watch::OpenIn(user, {.endpoints = {SimCluster::AddressOf(0)}},
                                             {.prefix = "k", .stop = end.get_token()});
    opened = watch.ok();
    while (opened && !seen) {
      const StatusOr<client::WatchBatch> batch = (*watch)->Next();
      if (!batch.ok()) return;
      seen = !batch->events.empty();
    }
  });
  EXPECT_TRUE(world.Await([&] { return opened; }));
  world.RunFor(std::chrono::milliseconds(100));
  world.cluster().Kill(0);
  world.RunFor(seconds(3));
  world.Put(1, "k", "v");
  EXPECT_TRUE(world.Await([&] { return seen; }, seconds(30)));
  end.request_stop();
  EXPECT_TRUE(world.Await([&] { return user->idle(); }));
  world.RunFor(seconds(1));
}

TEST(ClientFailover, AWatchMissesNothingWhileItsNodeIsSilent) {
  NodeWorld world;
  RecipeLoad load(&world.network(), &world.cluster(), FounderAddresses(), 3);
  world.RunFor(seconds(3));
  for (int node = 0; node < 3; ++node) CutClientFrom(world, RecipeLoad::kClients - 1, node);
  world.RunFor(seconds(15));
  EXPECT_GT(load.unobserved(), 0U);
  world.network().HealAll();
  ExpectProgressAndFinish(world, load);
}

class ClientFailoverUnderFaults : public ::testing::TestWithParam<int> {};

TEST_P(ClientFailoverUnderFaults, KeepsTheLockExclusiveAndTheWatchComplete) {
  NodeWorld world;
  Random random(GetParam());
  RecipeLoad load(&world.network(), &world.cluster(), FounderAddresses(), random.Below(1'000));
  world.RunFor(seconds(2));
  for (int round = 0; round < 6; ++round) {
    const int node = static_cast<int>(random.Below(3));
    const int client = static_cast<int>(random.Below(RecipeLoad::kClients));
    switch (random.Below(4)) {
      case 0:
        world.cluster().Crash(node);
        break;
      case 1:
        world.CutOff(node);
        break;
      case 2:
        CutClientFrom(world, client, node);
        break;
      default:
        for (int any = 0; any < 3; ++any) CutClientFrom(world, client, any);
    }
    world.RunFor(std::chrono::milliseconds(random.Between(500, 7'000)));
    world.network().HealAll();
    if (!world.cluster().running(node)) ASSERT_TRUE(world.cluster().Start(node));
    world.RunFor(seconds(1));
  }
  ExpectProgressAndFinish(world, load);
}

INSTANTIATE_TEST_SUITE_P(Seeds, ClientFailoverUnderFaults, ::testing::Range(1, 7));

}  // namespace
}  // namespace flotilla
