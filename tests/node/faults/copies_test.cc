// Duplicated, rolled-back, moved and wiped data directories.

#include <gtest/gtest.h>
#include <rocksdb/file_system.h>

#include <memory>
#include <string>
#include <vector>

#include "shard/peers/incarnation_file.h"
#include "tests/node/system/node_world.h"
#include "tests/sim/faults/drills.h"
#include "tests/sim/faults/node_copy.h"

namespace flotilla {
namespace {

using sim::CopyKind;
using sim::NodeCopy;
using std::chrono::seconds;

std::string Drill(NodeWorld& world, int machine, CopyKind kind, bool in_place) {
  world.RunFor(seconds(1));
  sim::Drills drills(&world.loop(), &world.network(), &world.cluster());
  const std::string failure = drills.StartCopy(machine, kind, in_place);
  return failure + world.cluster().failure();
}

NodeInfo InfoOfNode(NodeWorld& world, Node& node) {
  auto info = std::make_shared<std::optional<NodeInfo>>();
  node.Info([info](NodeInfo given) { *info = std::move(given); });
  EXPECT_TRUE(world.Await([&] { return info->has_value(); }));
  return info->value_or(NodeInfo());
}

// Cold copies of all three nodes, which name only each other in `join`. The originals stay down.
std::vector<std::unique_ptr<NodeCopy>> CopyAll(NodeWorld& world) {
  EXPECT_TRUE(world.Put(0, "key", "before").status.ok());
  std::vector<std::unique_ptr<NodeCopy>> copies;
  for (int i = 0; i < 3; ++i) world.cluster().Kill(i);
  for (int i = 0; i < 3; ++i) {
    copies.push_back(
        std::make_unique<NodeCopy>(&world.loop(), &world.network(), world.cluster(), i, i));
    copies.back()->options().join = {NodeCopy::AddressOf(0), NodeCopy::AddressOf(1),
                                     NodeCopy::AddressOf(2)};
  }
  return copies;
}

void RestartAll(NodeWorld& world) {
  for (int i = 0; i < 3; ++i) ASSERT_TRUE(world.cluster().Start(i)) << world.cluster().failure();
  ASSERT_TRUE(world.Await([&] { return world.AllReady(); }));
}

void StartUntilReady(NodeWorld& world, const std::vector<std::unique_ptr<NodeCopy>>& copies) {
  for (const auto& copy : copies) ASSERT_TRUE(copy->Start().ok());
  for (const auto& copy : copies) {
    ASSERT_TRUE(world.Await([&] { return copy->node().Ready(); })) << copy->fatal();
  }
}

TEST(Lineage, TellsSuccessorsFromCopies) {
  const auto start = [](std::uint64_t id, std::uint64_t position) {
    return Lineage::Start{raft::Incarnation(id), raft::LogPosition(position)};
  };
  const Witness witness{2, raft::Incarnation(20), raft::LogPosition(150)};
  Lineage lineage;
  lineage.Append(start(10, 0));
  EXPECT_EQ(DescentOf(lineage, witness), Descent::kOlder);
  Lineage diverged = lineage;
  lineage.Append(start(20, 100));
  EXPECT_EQ(DescentOf(lineage, witness), Descent::kSame);
  Lineage rolled_back = lineage;
  lineage.Append(start(30, 150));
  EXPECT_EQ(DescentOf(lineage, witness), Descent::kSuccessor);
  // More starts, and more log, do not make a copy pass.
  rolled_back.Append(start(31, 149));
  for (std::uint64_t i = 0; i < 5; ++i) {
    diverged.Append(start(40 + i, 1000 * i));
    rolled_back.Append(start(50 + i, 1000 * (i + 1)));
    EXPECT_EQ(DescentOf(diverged, witness), Descent::kDiverged);
    EXPECT_EQ(DescentOf(rolled_back, witness), Descent::kRolledBack);
  }
  for (std::uint64_t i = 0; i < Lineage::kStartsMax; ++i) lineage.Append(start(100 + i, 200));
  EXPECT_EQ(lineage.starts.size(), Lineage::kStartsMax);
  EXPECT_EQ(DescentOf(lineage, witness), Descent::kSuccessor);
}

TEST(IncarnationFile, EveryDamagedByteIsNoticed) {
  sim::SimFileSystem disk;
  ASSERT_TRUE(disk.CreateDir("/data", {}, nullptr).ok());
  const Identity identity{NodeUuid(5), ClusterId(7), NodeId(1), std::nullopt};
  IncarnationState state{identity.uuid, identity.cluster, {}, {}, {}};
  state.lineage.Append({raft::Incarnation(9), raft::LogPosition(3)});
  state.witnesses[NodeId(2)] = {4, raft::Incarnation(8), raft::LogPosition(6)};
  ASSERT_TRUE(StoreIncarnations(disk, "/data", state).ok());
  EXPECT_EQ(*LoadIncarnations(disk, "/data", identity), state);
  std::uint64_t size = 0;
  ASSERT_TRUE(disk.GetFileSize("/data/INCARNATION", {}, &size, nullptr).ok());
  for (std::uint64_t offset = 0; offset < size; ++offset) {
    disk.FlipBits("/data/INCARNATION", offset);
    EXPECT_EQ(ReasonOf(LoadIncarnations(disk, "/data", identity).status()), Reason::kDataDamaged);
    disk.FlipBits("/data/INCARNATION", offset);
  }
}

TEST(Copies, OneFromBeforeARestartIsRefused) {
  NodeWorld world;
  EXPECT_EQ(Drill(world, 1, CopyKind::kBeforeRestart, /*in_place=*/false), "");
  EXPECT_EQ(Drill(world, 2, CopyKind::kBeforeRestart, /*in_place=*/true), "");
}

TEST(Copies, ASnapshotOfARunningNodeIsRefusedOnceThatHasWrittenMore) {
  NodeWorld world;
  EXPECT_EQ(Drill(world, 0, CopyKind::kBeforeWrites, /*in_place=*/true), "");
}

TEST(Copies, AnExactCopyIsRefusedWhileTheOriginalRuns) {
  NodeOptions options;
  options.quiesce_after = std::chrono::milliseconds(100);
  NodeWorld world(options);
  world.RunFor(seconds(5));
  NodeCopy copy(&world.loop(), &world.network(), world.cluster(), 0);
  // The copy cannot ask the original itself.
  world.network().Cut(copy.id(), NodeWorld::IdOf(0));
  ASSERT_TRUE(copy.Start().ok());
  ASSERT_TRUE(world.Await([&] { return !copy.fatal().ok(); }));
  EXPECT_EQ(ReasonOf(copy.fatal()), Reason::kIdentityConflict);
  EXPECT_NE(MessageOf(copy.fatal()).find("the original is still running"), std::string::npos)
      << copy.fatal();
  EXPECT_FALSE(copy.took_part());
  copy.Kill();
  world.RunFor(seconds(3));
  EXPECT_TRUE(world.Put(0, "key", "value").status.ok());
  EXPECT_EQ(world.cluster().failure(), "");
  EXPECT_GT(world.node(1).Health().identity_refusals + world.node(2).Health().identity_refusals,
            0U);
}

TEST(Copies, ANodeThatFindsTheCopyFirstStillKeepsTheOriginal) {
  NodeWorld world;
  world.RunFor(seconds(5));
  world.cluster().Kill(1);
  world.RunFor(seconds(5));
  NodeCopy copy(&world.loop(), &world.network(), world.cluster(), 0);
  for (const int other : {0, 2}) world.network().Cut(copy.id(), NodeWorld::IdOf(other));
  ASSERT_TRUE(copy.Start().ok());
  // Node 2 starts with the copy in its `join`, and at first does not reach the original.
  world.cluster().SetConfigure(
      [](int /*node*/, NodeOptions& options) { options.join.push_back(NodeCopy::AddressOf(0)); });
  world.Part(0, 1);
  ASSERT_TRUE(world.cluster().Start(1));
  world.RunFor(std::chrono::milliseconds(200));
  world.network().HealAll();
  for (const int other : {0, 2}) world.network().Cut(copy.id(), NodeWorld::IdOf(other));
  world.RunFor(seconds(10));
  EXPECT_EQ(world.cluster().failure(), "");
  EXPECT_EQ(ReasonOf(copy.fatal()), Reason::kIdentityConflict);
  EXPECT_FALSE(copy.took_part());
}

TEST(Copies, ACopyOfASingleNodeFindsItsOriginal) {
  NodeWorld world({}, 1);
  NodeCopy copy(&world.loop(), &world.network(), world.cluster(), 0);
  ASSERT_TRUE(copy.Start().ok());
  ASSERT_TRUE(world.Await([&] { return !copy.fatal().ok(); }));
  EXPECT_EQ(ReasonOf(copy.fatal()), Reason::kIdentityConflict);
  EXPECT_EQ(world.cluster().failure(), "");
}

TEST(Copies, WitnessesSurviveARestartOfTheCluster) {
  NodeWorld world;
  const auto copies = CopyAll(world);
  RestartAll(world);
  world.RunFor(seconds(1));
  for (int i = 0; i < 3; ++i) world.cluster().Crash(i);
  ASSERT_TRUE(world.cluster().Start(1));
  copies[0]->options().advertise_address = sim::SimCluster::AddressOf(0);
  ASSERT_TRUE(copies[0]->Start().ok());
  ASSERT_TRUE(world.Await([&] { return !copies[0]->fatal().ok(); }));
  EXPECT_FALSE(copies[0]->took_part());
}

TEST(Copies, ACopiedClusterThatMeetsTheOriginalLateChangesNothingThere) {
  NodeWorld world;
  const auto copies = CopyAll(world);
  RestartAll(world);
  for (const auto& copy : copies) {
    for (int i = 0; i < 3; ++i) world.network().Cut(copy->id(), NodeWorld::IdOf(i));
  }
  StartUntilReady(world, copies);
  ASSERT_TRUE(world.Put(0, "key", "after").status.ok());
  world.network().HealAll();
  // This copy now greets the originals. Each side takes the other for the copy.
  copies[0]->Kill();
  copies[0]->options().join = world.cluster().OptionsOf(0).join;
  ASSERT_TRUE(copies[0]->Start().ok());
  world.RunFor(seconds(10));
  EXPECT_EQ(world.cluster().failure(), "");
  for (int i = 0; i < 3; ++i) {
    EXPECT_EQ(world.Read(i, "key"), "after");
    const NodeInfo info = InfoOfNode(world, world.node(i));
    for (const MemberInfo& member : info.groups.at(0).members) {
      EXPECT_FALSE(member.address.starts_with("copy")) << member.address;
    }
  }
  EXPECT_GT(world.node(1).Health().identity_refusals, 0U);
}

TEST(Copies, AllNodesCanMove) {
  NodeWorld world;
  StartUntilReady(world, CopyAll(world));
}

TEST(Copies, AllNodesCanBeRestoredInPlace) {
  NodeWorld world;
  const auto copies = CopyAll(world);
  RestartAll(world);
  ASSERT_TRUE(world.Put(0, "key", "after").status.ok());
  for (int i = 0; i < 3; ++i) {
    world.cluster().Kill(i);
    copies[i]->options() = world.cluster().OptionsOf(i);
  }
  StartUntilReady(world, copies);
}

TEST(Copies, AForkRunsBesideTheOriginalAndStaysTheSameCluster) {
  NodeWorld world;
  const auto copies = CopyAll(world);
  RestartAll(world);
  for (const auto& copy : copies) copy->options().fork_cluster = "staging";
  StartUntilReady(world, copies);
  const ClusterId fork = InfoOfNode(world, copies[0]->node()).cluster;
  EXPECT_NE(fork, InfoOfNode(world, world.node(0)).cluster);
  for (const auto& copy : copies) copy->Kill();
  StartUntilReady(world, copies);
  for (const auto& copy : copies) EXPECT_EQ(InfoOfNode(world, copy->node()).cluster, fork);
  EXPECT_TRUE(world.Put(0, "key", "after").status.ok());
  EXPECT_TRUE(world.node(0).Health().problems.empty());
}

TEST(Copies, AWipedFounderFoundsNoSecondCluster) {
  NodeWorld world({}, 1, 1);
  ASSERT_TRUE(world.cluster().Start(1));
  ASSERT_TRUE(world.Await([&] { return world.AllReady(); }));
  world.cluster().Kill(0);
  NodeCopy wiped(&world.loop(), &world.network(), world.cluster(), 0);
  wiped.options() = world.cluster().OptionsOf(0);
  wiped.options().data_directory = "/empty";
  ASSERT_EQ(wiped.options().bootstrap_expect, 1U);
  ASSERT_TRUE(wiped.Start().ok());
  world.RunFor(seconds(10));
  EXPECT_FALSE(InfoOfNode(world, wiped.node()).cluster);
}

}  // namespace
}  // namespace flotilla
