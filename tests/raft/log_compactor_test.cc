#include "raft/log_compactor.h"

#include <gtest/gtest.h>

#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "tests/raft/group_parts.h"

namespace flotilla::raft {
namespace {

// The log has ten entries of 100 bytes, all committed and applied.
class LogCompactorTest : public GroupPartsTest {
 protected:
  explicit LogCompactorTest(RestoredState restored = StateWithLog(3,
                                                                  std::vector<std::uint64_t>(10, 1),
                                                                  10))
      : state(std::move(restored)) {}

  void Start(std::uint64_t compact_after_bytes) {
    machine.flush_result = Index(10);
    compactor.emplace(
        LogCompactor::World{.group = kPartsGroup,
                            .core = &core,
                            .log = &log,
                            .machine = &machine,
                            .held_log = &held_log,
                            .ahead = &ahead,
                            .pump = &pump,
                            .mailbox = &mailbox,
                            .applied = [] { return Index(10); },
                            .committed = [this] { return committed; },
                            .on_fatal = [this](const Status& status) { fatal.push_back(status); }},
        compact_after_bytes, state.log);
  }

  const RestoredState state;
  Core core{PartsCoreOptions(), state};
  Index committed{10};
  std::optional<LogCompactor> compactor;
};

TEST_F(LogCompactorTest, CountsRecoveredAndAppendedBytes) {
  Start(5000);
  compactor->OnAppend({{.term = Term(1),
                        .index = Index(11),
                        .kind = EntryKind::kCommand,
                        .payload = Bytes(std::string(30, 'x'))}});
  EXPECT_EQ(compactor->log_bytes(), 1030u);
  compactor->OnLogReset();
  EXPECT_EQ(compactor->log_bytes(), 0u);
}

TEST_F(LogCompactorTest, ALargeLogIsFlushedOnceAndTruncated) {
  Start(900);
  compactor->CompactIfLarge();
  compactor->CompactIfLarge();
  EXPECT_EQ(log.released, Index()) << "before the flush";
  Settle();
  EXPECT_EQ(machine.flushes, 1);
  EXPECT_EQ(log.released, Index(10));
  EXPECT_EQ(core.Status().snapshot.index, Index(10));
  EXPECT_EQ(compactor->log_bytes(), 0u);
}

class UnknownMembersLogTest : public LogCompactorTest {
 protected:
  UnknownMembersLogTest()
      : LogCompactorTest(StateWithLog(0, std::vector<std::uint64_t>(10, 1), 10)) {}
};

TEST_F(UnknownMembersLogTest, IsKeptBecauseNoSnapshotCouldReplaceIt) {
  Start(900);
  compactor->Compact([](const StatusOr<Index>&) {});
  Settle();
  EXPECT_EQ(machine.flushes, 1);
  EXPECT_EQ(log.released, Index());
}

TEST_F(LogCompactorTest, AMediumLogLosesOnlyWhatIsAlreadyDurable) {
  Start(1500);
  machine.durable_index = Index(4);
  compactor->CompactIfLarge();
  Settle();
  EXPECT_EQ(machine.flushes, 0);
  EXPECT_EQ(log.released, Index(4));
}

TEST_F(LogCompactorTest, ASmallLogIsCompactedOnlyOnRequestAndOnlyIfThatHelps) {
  Start(5000);
  machine.durable_index = Index(4);
  compactor->CompactIfLarge();
  EXPECT_EQ(log.released, Index());
  for (int i = 0; i < 2; ++i) {
    compactor->CompactIfUseful();
    Settle();
  }
  EXPECT_EQ(machine.flushes, 1);
  EXPECT_EQ(log.released, Index(10));
}

TEST_F(LogCompactorTest, UncommittedEntriesAreKept) {
  Start(900);
  committed = Index(6);
  StatusOr<Index> durable;
  compactor->Compact([&](StatusOr<Index> result) { durable = std::move(result); });
  Settle();
  EXPECT_EQ(durable.value_or(Index()), Index(10));
  EXPECT_EQ(log.released, Index());
}

TEST_F(LogCompactorTest, EntriesForAnActiveFollowerAreKeptUnlessTheWalIsFull) {
  Start(900);
  WinElection(core);
  AppendReply reply;
  reply.accepted = true;
  reply.match = Index(3);
  core.Step({.from = kPartsPeer, .to = kPartsSelf, .term = core.term(), .body = reply});
  machine.durable_index = Index(10);
  compactor->CompactIfLarge();
  EXPECT_LE(log.released, Index(3));
  log.pressure = {kPartsGroup};
  compactor->CompactIfLarge();
  EXPECT_EQ(log.released, Index(10));
}

TEST_F(LogCompactorTest, AFailedFlushIsFatalUnlessTheDiskIsFull) {
  Start(900);
  for (const Reason reason : {Reason::kDiskFull, Reason::kDataDamaged}) {
    machine.flush_result = Error(reason, "flush");
    compactor->CompactIfLarge();
    Settle();
  }
  ASSERT_EQ(fatal.size(), 1u);
  EXPECT_EQ(ReasonOf(fatal[0]), Reason::kDataDamaged);
  EXPECT_EQ(log.released, Index());
}

// The leader of a group that a split has created. Node 2 is up to date, and node 3 is silent. The
// log is more than four times as long as it should be.
class SplitChildLogTest : public LogCompactorTest {
 protected:
  static RestoredState AfterSplit() {
    RestoredState child = StateWithLog(3, std::vector<std::uint64_t>(9, 1), 10);
    child.snapshot.index = Index(1);
    child.snapshot.term = Term(1);
    return child;
  }
  SplitChildLogTest() : LogCompactorTest(AfterSplit()) {}

  void SetUp() override {
    Start(100);
    WinElection(core);
    Acknowledge(kPartsPeer, core.last_index());
    machine.durable_index = Index(10);
  }
  void Acknowledge(NodeId from, Index match) {
    AppendReply reply;
    reply.accepted = true;
    reply.match = match;
    core.Step({.from = from, .to = kPartsSelf, .term = core.term(), .body = reply});
  }
  Index LogStartAfter(int polls) {
    for (int i = 0; i < polls; ++i) compactor->CompactIfLarge();
    Settle();
    return core.Status().snapshot.index;
  }
};

TEST_F(SplitChildLogTest, IsKeptUntilALateVoterHasCaughtUp) {
  compactor->Compact([](const StatusOr<Index>&) {});
  EXPECT_EQ(LogStartAfter(100), Index(1));
  Acknowledge(NodeId(3), Index(4));
  EXPECT_EQ(LogStartAfter(1000), Index(1));
  Acknowledge(NodeId(3), core.last_index());
  EXPECT_EQ(LogStartAfter(1), Index(10));
}

TEST_F(SplitChildLogTest, IsNotKeptForAVoterThatStaysSilent) {
  EXPECT_EQ(LogStartAfter(150), Index(10));
}

TEST_F(SplitChildLogTest, IsNotKeptWhenTheWalIsFull) {
  log.pressure = {kPartsGroup};
  EXPECT_EQ(LogStartAfter(1), Index(10));
}

}  // namespace
}  // namespace flotilla::raft
