// Bootstrapper, PeerVerifier and GossipService.

#include <gtest/gtest.h>

#include <vector>

#include "shard/peers/peer_verifier.h"
#include "tests/shard/part_bench.h"

namespace flotilla {
namespace {

using MembershipPartsTest = StorageBench;

TEST_F(MembershipPartsTest, AFounderStoresItsIdentityFirstAndRetriesOpeningOnAFullDisk) {
  std::vector<GroupId> opened;
  bool disk_full = true;
  int memberships = 0;
  Bootstrapper::World world = BootstrapperWorld();
  world.note_founded = [](GroupId) {};
  world.open_group = [&](const FoundedGroup& group) -> Status {
    EXPECT_TRUE(storage_.data()->LoadIdentity().value()->member());
    if (std::exchange(disk_full, false)) return Error(Reason::kDiskFull, "full");
    opened.push_back(group.group);
    return absl::OkStatus();
  };
  world.on_member = [&](const std::vector<MemberRecord>&) { ++memberships; };
  Bootstrapper bootstrapper(world);
  OnControl([&] {
    bootstrapper.Start(
        {.uuid = storage_.identity()->Get().uuid, .address = "node-1", .join = {}, .expect = 1});
  });
  RunFor(std::chrono::seconds(5));
  EXPECT_EQ(opened, (std::vector{kDirectoryGroup, kFirstDataGroup}));
  EXPECT_EQ(memberships, 1);
  EXPECT_EQ(bootstrapper.formation(), nullptr);
  EXPECT_EQ(storage_.identity()->node(), kMe);
}

TEST_F(MembershipPartsTest, OnAFullDiskANodeContinuesAsItsPreviousIncarnation) {
  const IncarnationState& before = recovered_.incarnations;
  const Lineage::Start start{.incarnation = raft::Incarnation(5), .log_position = {}};
  disk_->AddFault({.operation = sim::DiskOperation::kWrite,
                   .path_contains = "INCARNATION",
                   .error = rocksdb::IOStatus::NoSpace("full")});
  EXPECT_EQ(BeginIncarnation(*storage_.data(), before, start).value(), before);
  EXPECT_EQ(BeginIncarnation(*storage_.data(), before, start)->lineage.current(),
            start.incarnation);
}

TEST_F(MembershipPartsTest, ANodeWithoutAnIncarnationHasNoGuard) {
  PeerVerifier verifier({}, {});
  verifier.Start(ClusterId(7), {.node = kMe, .address = "node-1", .join = {}});
  EXPECT_EQ(verifier.guard(), nullptr);
  bool stopped = false;
  verifier.Stop([&] { stopped = true; });
  EXPECT_TRUE(stopped);
}

TEST_F(MembershipPartsTest, GossipIsEmptyUntilItStarts) {
  gossip_.SetLoad({.replicas = 1});
  EXPECT_TRUE(gossip_.View()->members.empty());
  gossip_.Start(kMe, {.address = "node-1"}, /*seed=*/1);
  gossip_.SetContacts({kPeer});
  RunFor(std::chrono::seconds(3));
  ASSERT_NE(gossip_.View()->Find(kMe), nullptr);
  EXPECT_FALSE(transport_.calls.empty());
  bool stopped = false;
  gossip_.Stop([&] { stopped = true; });
  RunFor(std::chrono::seconds(1));
  EXPECT_TRUE(stopped);
}

}  // namespace

}  // namespace flotilla
