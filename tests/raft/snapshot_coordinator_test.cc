#include "raft/snapshot_coordinator.h"

#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "raft/peer_calls.h"
#include "tests/raft/group_parts.h"
#include "tests/sim/world/sim_file_system.h"

namespace flotilla::raft {
namespace {

// One node's snapshot transfer. It passes calls to `other`, and records announcements.
struct TransferEndpoint final : IdleTransport {
  TransferEndpoint(NodeId self, sim::SimProcess* on)
      : process(on),
        strand(on->NewStrand("control")),
        calls(this, on, strand.get()),
        transfer(
            {}, &disk, on, &calls, on->NewBlockingStrand("snapshots"),
            [](GroupId) { return "/incoming"; }, NullLogger()) {
    calls.SetSelf(self);
  }

  void Send(std::vector<PeerMessage> messages) override {
    for (PeerMessage& message : messages) {
      if (auto* call = std::get_if<Call>(&message.payload)) {
        process->Post([this, from = message.from, sent = std::move(*call)]() mutable {
          other->calls.OnCall(from, std::move(sent));
        });
      } else {
        announced.push_back(std::get<GroupMessage>(message.payload).message);
      }
    }
  }

  sim::SimProcess* const process;
  sim::SimFileSystem disk;
  const std::unique_ptr<Strand> strand;
  PeerCalls calls;
  SnapshotTransfer transfer;
  TransferEndpoint* other = nullptr;
  std::vector<Message> announced;
};

class SnapshotCoordinatorTest : public GroupPartsTest {
 protected:
  SnapshotCoordinatorTest() {
    here.other = &there;
    there.other = &here;
    machine.snapshot_result = snapshot;
  }

  void ReceiveSnapshot() {
    there.transfer.Send(
        kPartsGroup, kPartsSelf, snapshot, [] { return true; },
        [](Status status) { EXPECT_TRUE(status.ok()) << status; });
    Settle();
  }

  const SnapshotMark mark{.index = Index(5), .term = Term(1), .configuration = {}};
  const SnapshotInfo snapshot{.mark = mark, .directory = "/snapshot", .files = {}};
  TransferEndpoint here{kPartsSelf, &process};
  TransferEndpoint there{kPartsPeer, &process};
  Core core{PartsCoreOptions(), StateWithLog(3, {1, 1, 1, 1, 1}, 5)};
  int install_attempts = 0;
  Index installed;
  SnapshotCoordinator coordinator{
      {.group = kPartsGroup,
       .self = kPartsSelf,
       .core = &core,
       .machine = &machine,
       .transfer = &here.transfer,
       .transport = &here,
       .held_log = &held_log,
       .ahead = &ahead,
       .pump = &pump,
       .mailbox = &mailbox,
       .applied = [] { return Index(5); },
       .before_install = [this](const SnapshotMark&) { ++install_attempts; },
       .on_installed = [this](const SnapshotMark& done) { installed = done.index; },
       .on_fatal = [this](const Status& status) { fatal.push_back(status); },
       .logger = NullLogger()}};
};

TEST_F(SnapshotCoordinatorTest, ASnapshotIsAnnouncedOnceItIsDelivered) {
  WinElection(core);
  coordinator.SendTo(kPartsPeer);
  EXPECT_FALSE(held_log.empty());
  EXPECT_TRUE(here.announced.empty());
  Settle();
  ASSERT_EQ(here.announced.size(), 1u);
  EXPECT_EQ(here.announced[0].to, kPartsPeer);
  EXPECT_EQ(here.announced[0].term, core.term());
  EXPECT_EQ(std::get<SnapshotRequest>(here.announced[0].body).mark, mark);
  EXPECT_EQ(machine.dropped_snapshots, 1);
}

TEST_F(SnapshotCoordinatorTest, AChangeOfLeadershipCancelsTheTransfer) {
  WinElection(core);
  coordinator.SendTo(kPartsPeer);
  coordinator.EndSending();
  Settle();
  EXPECT_TRUE(here.announced.empty());
  EXPECT_FALSE(there.transfer.Received(kPartsGroup, mark));
  EXPECT_TRUE(held_log.empty());
  EXPECT_EQ(machine.dropped_snapshots, 1);
}

TEST_F(SnapshotCoordinatorTest, RepeatedFailuresBackOff) {
  WinElection(core);
  machine.snapshot_result = Error(Reason::kDiskFull, "no space");
  std::vector<int> delays;
  for (int attempt = 1; attempt <= 8; ++attempt) {
    coordinator.SendTo(kPartsPeer);
    int polls = 0;
    for (Settle(); machine.snapshots < attempt && polls < 100; Settle()) {
      coordinator.Poll();
      ++polls;
    }
    delays.push_back(polls);
  }
  EXPECT_EQ(delays, (std::vector<int>{0, 0, 5, 10, 20, 40, 50, 50}));
  EXPECT_TRUE(fatal.empty());
}

TEST_F(SnapshotCoordinatorTest, OnlyAReceivedSnapshotIsClaimedAndAnUnusedOneIsReleased) {
  EXPECT_FALSE(coordinator.Claim(mark));
  ReceiveSnapshot();
  EXPECT_TRUE(coordinator.Claim(mark));
  coordinator.ReleaseUnusedClaim();
  EXPECT_FALSE(here.transfer.Received(kPartsGroup, mark));
}

TEST_F(SnapshotCoordinatorTest, AnInstallIsRetriedWhileTheDiskIsFull) {
  ReceiveSnapshot();
  machine.install_result = Error(Reason::kDiskFull, "no space");
  ASSERT_TRUE(coordinator.Claim(mark));
  coordinator.Install(mark);
  coordinator.ReleaseUnusedClaim();
  Settle();
  EXPECT_TRUE(coordinator.installing());
  EXPECT_FALSE(coordinator.Claim(mark));
  EXPECT_EQ(installed, Index());

  machine.install_result = absl::OkStatus();
  coordinator.Poll();
  Settle();
  EXPECT_EQ(install_attempts, 2);
  EXPECT_EQ(installed, mark.index);
  EXPECT_FALSE(coordinator.installing());
  EXPECT_TRUE(fatal.empty());
}

TEST_F(SnapshotCoordinatorTest, AnyOtherFailureToInstallIsFatal) {
  ReceiveSnapshot();
  machine.install_result = Error(Reason::kDataDamaged, "bad file");
  coordinator.Install(mark);
  Settle();
  ASSERT_EQ(fatal.size(), 1u);
  EXPECT_EQ(ReasonOf(fatal[0]), Reason::kDataDamaged);
  EXPECT_EQ(installed, Index());
}

}  // namespace
}  // namespace flotilla::raft
