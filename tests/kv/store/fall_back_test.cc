// A state that goes ahead of what is committed, and falls back: whatever a crash leaves of it.

#include <gtest/gtest.h>

#include "tests/kv/machine.h"

namespace flotilla::kv {
namespace {

void WriteSome(Machine& machine, const std::string& value) {
  for (int i = 0; i < 10; ++i) machine.Write(Put("k" + std::to_string(i), value));
  machine.Write(Put("large", std::string(70 << 10, value.front())));
}

TEST(FallBack, TheStateIsThatOfTheBaseAgain) {
  Machine machine;
  WriteSome(machine, "old");
  const std::uint64_t hash = machine.Hash();
  const raft::Index base = machine.store().applied();
  ASSERT_TRUE(machine.store().KeepBase().ok());
  WriteSome(machine, "new");
  machine.store().Flush([](const StatusOr<raft::Index>&) {});
  EXPECT_EQ(machine.store().durable(), base) << "a restart begins there";
  const raft::SnapshotInfo snapshot = machine.store().TakeSnapshot().value();
  EXPECT_EQ(snapshot.mark.index, base);
  EXPECT_FALSE(snapshot.files.empty());
  machine.store().DropSnapshot(snapshot);
  EXPECT_EQ(machine.Get(kParent, "k3"), "new");

  ASSERT_TRUE(machine.store().FallBack().ok());
  EXPECT_EQ(machine.store().applied(), base);
  EXPECT_EQ(machine.Hash(), hash);
  EXPECT_EQ(machine.Get(kParent, "k3"), "old");
  EXPECT_TRUE(machine.store().answered_ahead()) << "until all of the log is settled";
  ASSERT_TRUE(machine.store().DropBase().ok());
  EXPECT_FALSE(machine.store().answered_ahead());
}

TEST(FallBack, WhatIsCommittedAfterAllStays) {
  Machine machine;
  WriteSome(machine, "old");
  ASSERT_TRUE(machine.store().KeepBase().ok());
  WriteSome(machine, "new");
  const std::uint64_t hash = machine.Hash();
  machine.store().Flush([](const StatusOr<raft::Index>&) {});
  ASSERT_TRUE(machine.store().DropBase().ok());
  machine.PowerCut(1);
  ASSERT_TRUE(machine.Replay(kParent).ok());
  EXPECT_FALSE(machine.store().answered_ahead());
  EXPECT_EQ(machine.Hash(), hash);
}

// Its files would keep what they have until the next start, and it is tried again and again.
TEST(FallBack, ASnapshotThatFailsLeavesNoFiles) {
  Machine machine;
  WriteSome(machine, "old");
  const auto fail_to_create = [&](std::string_view directory, std::string_view name) {
    machine.disk().SetCallHook([=](const sim::DiskCall& call) {
      const bool fails = call.operation == sim::DiskOperation::kCreate &&
                         call.path.starts_with(directory) &&
                         call.path.find(name) != std::string_view::npos;
      return fails ? rocksdb::IOStatus::NoSpace("no room") : rocksdb::IOStatus::OK();
    });
  };
  const auto left = [&] {
    std::vector<std::string> names;
    EXPECT_TRUE(machine.disk().GetChildren("/groups/2/checkpoints", {}, &names, nullptr).ok());
    return names;
  };
  fail_to_create("/groups/2/", "ahead");
  EXPECT_EQ(ReasonOf(machine.store().KeepBase()), Reason::kDiskFull);
  EXPECT_EQ(left(), std::vector<std::string>());
  machine.disk().SetCallHook(nullptr);
  ASSERT_TRUE(machine.store().KeepBase().ok());
  fail_to_create("/groups/2/checkpoints/", "/MANIFEST-");
  EXPECT_EQ(ReasonOf(machine.store().TakeSnapshot().status()), Reason::kDiskFull);
  EXPECT_EQ(left(), std::vector<std::string>());
  machine.disk().SetCallHook(nullptr);
  EXPECT_TRUE(machine.store().TakeSnapshot().ok());
}

void LogSome(Machine& machine, const std::string& value) {
  for (int i = 0; i < 10; ++i) {
    const std::string key = "k" + std::to_string(i);
    machine.LogWrite(kParent, {{.session = {}, .ops = {Put(key, value)}}});
  }
}

// Whichever step of keeping, falling back or dropping it comes in: the state is committed, and can
// be brought up to date from the log.
TEST(FallBack, APowerCutAtAnyCallLeavesACommittedState) {
  for (const bool falls : {true, false}) {
    int cuts = 0;
    for (std::uint64_t at = 1;; ++at) {
      SCOPED_TRACE(testing::Message() << "cut at call " << at << (falls ? ", falls back" : ""));
      Machine machine;
      WriteSome(machine, "old");
      const raft::Index committed = machine.store().applied();
      LogSome(machine, "new");
      const std::uint64_t before = machine.disk().calls();
      machine.CutAt(at);
      bool went = machine.store().KeepBase().ok() && machine.Replay(kParent).ok();
      machine.store().Flush([](const StatusOr<raft::Index>&) {});
      // To drop it says that all is committed.
      const bool dropping = went && !falls;
      went = went && (falls ? machine.store().FallBack() : machine.store().DropBase()).ok();
      const bool uncut = machine.disk().calls() - before < at;
      machine.PowerCut(at);
      if (!dropping) EXPECT_LE(machine.store().applied(), committed);
      ASSERT_TRUE(machine.Replay(kParent).ok());
      EXPECT_EQ(machine.Get(kParent, "k3"), "new");
      EXPECT_EQ(machine.All(kParent).size(), 11u);
      if (testing::Test::HasFailure()) return;
      if (uncut) break;
      ++cuts;
    }
    EXPECT_GT(cuts, 20);
  }
}

}  // namespace
}  // namespace flotilla::kv
