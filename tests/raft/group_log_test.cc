// How much of its log a leader keeps while a learner receives a snapshot and catches up: one that
// writes on, with a learner played by the test, in virtual time.

#include <gtest/gtest.h>

#include <memory>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include "base/logger.h"
#include "raft/group.h"
#include "raft/snapshot_wire.h"
#include "tests/raft/idle_group.h"
#include "tests/sim/world/sim_file_system.h"
#include "tests/sim/world/sim_process.h"

namespace flotilla::raft {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr GroupId kGroup{7};
constexpr NodeId kSelf{1};
constexpr NodeId kLearner{2};
constexpr std::uint64_t kCompactAfter = 16 << 10;

// Has on disk what was flushed, and snapshots without files.
class Counting final : public StateMachine {
 public:
  Status Apply(std::vector<AppliedEntry>& entries) override {
    if (flushed_) std::exchange(flushed_, nullptr)();
    for (const AppliedEntry& one : entries) {
      mark_.index = one.entry.index;
      mark_.term = one.entry.term;
      if (one.entry.kind != EntryKind::kConfiguration) continue;
      EXPECT_TRUE(DecodeConfiguration(one.entry.payload.view(), mark_.configuration));
    }
    return absl::OkStatus();
  }
  Index applied() const override { return mark_.index; }
  Index durable() const override { return base_.value_or(durable_); }
  SnapshotMark mark() const override { return mark_; }
  void Flush(UniqueFunction<void(StatusOr<Index>)> done) override {
    ++flushes;
    flushed_ = [this, index = mark_.index, done = std::move(done)]() mutable {
      durable_ = index;
      done(index);
    };
    if (!flushes_meet_writes) std::exchange(flushed_, nullptr)();
  }
  StatusOr<SnapshotInfo> TakeSnapshot() override {
    ++snapshots;
    durable_ = mark_.index;
    return SnapshotInfo{.mark = mark_, .directory = "/snapshot", .files = {}};
  }
  void DropSnapshot(const SnapshotInfo&) override {}
  Status InstallSnapshot(const std::string&, const SnapshotMark&) override {
    return absl::OkStatus();
  }
  Status KeepBase() override {
    base_ = mark_.index;
    return absl::OkStatus();
  }
  Status DropBase() override {
    base_.reset();
    return absl::OkStatus();
  }

  int snapshots = 0;
  int flushes = 0;
  bool flushes_meet_writes = false;  // each ends when the next entries are there

 private:
  SnapshotMark mark_;
  Index durable_;
  std::optional<Index> base_;
  Closure flushed_;
};

// The learner's node: hears, answers, and takes in what the test lets it.
class Learner final : public IdleTransport {
 public:
  void Send(std::vector<PeerMessage> messages) override {
    for (PeerMessage& message : messages) {
      if (auto* call = std::get_if<Call>(&message.payload)) {
        Note(*call);
        if (receives) Answer(*call);
      } else if (hears) {
        Hear(std::get<GroupMessage>(message.payload).message);
      }
    }
  }

  void Accept(Term term) const {
    AppendReply reply;
    reply.accepted = true;
    reply.match = has;
    Reply(term, reply);
  }

  Group* group = nullptr;
  PeerCalls* calls = nullptr;
  bool hears = true;       // messages
  bool receives = true;    // snapshots
  bool appends = true;     // entries
  bool full = false;       // its disk, for snapshots
  bool overtaken = false;  // its next snapshot is announced after the append that follows it
  int heard_calls = 0;
  std::set<Index> opened;  // snapshots
  Index has;

 private:
  void Note(const Call& call) {
    ++heard_calls;
    const StatusOr<SnapshotOpen> open = DecodeSnapshotOpen(call.body.view());
    if (open.ok()) opened.insert(open->index);
  }
  void Answer(const Call& call) const {
    const bool opens = call.method == static_cast<std::uint32_t>(PeerMethod::kSnapshotOpen);
    StatusOr<std::string> answer = opens ? EncodeOffsets({}) : std::string();
    if (full) answer = Error(Reason::kDiskFull, "it does not fit");
    calls->OnCall(kLearner, {.id = call.id,
                             .answer = true,
                             .method = call.method,
                             .bulk = true,
                             .body = Bytes(EncodeSnapshotAnswer(answer))});
  }
  void Hear(const Message& message) {
    if (const auto* beat = std::get_if<Heartbeat>(&message.body)) {
      if (beat->read_round != 0) Reply(message.term, HeartbeatReply{beat->read_round});
    } else if (const auto* snapshot = std::get_if<SnapshotRequest>(&message.body)) {
      has = std::max(has, snapshot->mark.index);
    } else if (const auto* append = std::get_if<AppendRequest>(&message.body)) {
      if (has && std::exchange(overtaken, false)) {
        Reject(message.term, append->previous_index);
        return;
      }
      if (!appends || append->previous_index > has) return;
      has = std::max(has, append->previous_index + append->entries.size());
      Accept(message.term);
    }
  }
  // Whatever other snapshot comes of it takes long.
  void Reject(Term term, Index rejected) {
    receives = false;
    AppendReply reply;
    reply.rejected = rejected;
    Reply(term, reply);
  }
  void Reply(Term term, MessageBody body) const {
    std::vector<Message> messages(1);
    messages[0] = {.from = kLearner, .to = kSelf, .term = term, .body = std::move(body)};
    group->Receive(std::move(messages));
  }
};

class GroupLog : public testing::Test {
 protected:
  // Leads alone, and has written a little. The node may have so much log, and writes on past it. An
  // earlier process has left some.
  void Start(std::size_t log_bytes_soft_max = 64 << 20, std::size_t left_bytes = 0) {
    Log::World disk;
    disk.files = &disk_;
    disk.clock = &process_;
    disk.writer = process_.NewBlockingStrand("log");
    disk.on_fatal = [](const Status& status) { ADD_FAILURE() << status; };
    LogOptions log_options;
    log_options.directory = "/log";
    log_options.segment_bytes = 64 << 10;
    log_options.live_bytes_soft_max = log_bytes_soft_max;
    LogRecovery recovery;
    log_ = Log::Open(log_options, std::move(disk), recovery).value();
    GroupOptions options;
    options.group = kGroup;
    options.core.self = kSelf;
    options.core.inflight_bytes_max = 4 << 10;
    options.compact_after_bytes = kCompactAfter;
    calls_.SetSelf(kSelf);
    const RestoredState restored = LeaveLog(left_bytes);
    group_ = std::make_unique<Group>(options,
                                     Group::World{.executor = &process_,
                                                  .clock = &process_,
                                                  .log = log_.get(),
                                                  .transport = &learner,
                                                  .catch_up = catch_up_.get(),
                                                  .snapshots = &transfer_,
                                                  .machine = &machine,
                                                  .listener = &listener_,
                                                  .logger = NullLogger()},
                                     restored);
    learner.group = group_.get();
    learner.calls = &calls_;
    group_->Post([this] { group_->Campaign(); });
    Pass(milliseconds(100));
    ASSERT_EQ(group_->core().role(), Role::kLeader);
    Write(4 << 10);
  }
  void TearDown() override { process_.Stop(); }

  // The learner is to get a snapshot, which does not arrive unless the test lets it.
  void AddLearner() {
    learner.receives = false;
    Change({kLearner});
    ASSERT_EQ(machine.snapshots, 1);
    snapshot = machine.mark().index;
  }

  // The learner catches up, and then answers without taking anything in, as with a full disk.
  void AddIdler() {
    AddLearner();
    learner.receives = true;
    Pass(seconds(15));
    ASSERT_EQ(learner.has, last());
    learner.appends = learner.receives = false;
  }

  // The learner is being sent a second snapshot while it installs the first, and then says so.
  void OvertakeSnapshot() {
    AddLearner();
    Write(8 * kCompactAfter);
    learner.receives = learner.overtaken = true;
    Pass(seconds(15));
    ASSERT_EQ(machine.snapshots, 2);
    learner.Accept(group_->core().term());
    Pass(seconds(1));
  }

  void Change(const std::set<NodeId>& learners, const std::set<NodeId>& voters = {kSelf}) {
    group_->Post([this, learners, voters] {
      EXPECT_EQ(group_->ProposeMembership({.voters = voters, .learners = learners, .context = {}}),
                MembershipRefusal::kNone);
    });
    Pass(milliseconds(100));
  }

  // Answers from here on before a majority has what is written.
  void RunAhead() {
    group_->Post([this] { group_->ReplicateAsynchronously(true); });
    Pass(milliseconds(100));
  }

  // The learner has caught up and become a voter, without whom there is no majority.
  void StartAheadOfAVoter() {
    Start(1);
    RunAhead();
    Change({kLearner});
    Pass(seconds(15));
    Change({}, {kSelf, kLearner});
    Write(2 << 10);
    ASSERT_EQ(learner.has, last());
  }

  // As a node does that has too much log.
  void GiveLog(Duration time) {
    for (const MonoTime end = loop_.now() + time; loop_.now() < end;) {
      group_->Post([this] { group_->GiveLog(); });
      Pass(milliseconds(300));
    }
  }

  void Pass(Duration time) {
    for (const MonoTime end = loop_.now() + time; loop_.now() < end;) {
      group_->Tick();
      loop_.RunFor(milliseconds(10));
    }
  }

  void Write(std::size_t bytes) {
    for (; bytes > 0; bytes -= 1 << 10) WriteOne(1 << 10);
    Pass(seconds(1));
  }
  void WriteOne(std::size_t bytes) {
    group_->Post([this, bytes] {
      std::unique_ptr<Proposal> proposal = std::make_unique<NobodysProposal>();
      EXPECT_TRUE(group_->Propose(Bytes(std::string(bytes, 'x')), proposal).first);
    });
    loop_.RunFor(milliseconds(1));
  }

  // It leads again at once.
  void StepDown() {
    group_->Post([this] {
      group_->StepDown();
      group_->Campaign();
    });
    Pass(milliseconds(500));
    ASSERT_EQ(group_->core().role(), Role::kLeader);
  }

  // All of it is there from here on.
  Index log_start() const { return group_->core().Status().snapshot.index; }
  Index last() const { return group_->core().last_index(); }
  Index committed() const { return group_->committed(); }

  Learner learner;
  Counting machine;
  Index snapshot;

 private:
  RestoredState LeaveLog(std::size_t bytes) {
    RestoredState left;
    left.snapshot.configuration.voters = {kSelf};
    if (bytes == 0) return left;
    left.hard_state.term = Term(1);
    LogWrite write;
    write.group = kGroup;
    write.hard_state = left.hard_state;
    for (Index index(1); bytes > 0; bytes -= 1 << 10, index = index.Next()) {
      write.entries.push_back({.term = Term(1),
                               .index = index,
                               .kind = EntryKind::kCommand,
                               .payload = Bytes(std::string(1 << 10, 'x'))});
      left.log.push_back({.term = Term(1), .bytes = 1 << 10});
    }
    EXPECT_TRUE(log_->Append(std::move(write), [](const Status&) {}).ok());
    return left;
  }

  sim::EventLoop loop_;
  sim::SimProcess process_{&loop_, 1};
  sim::SimFileSystem disk_;
  const std::unique_ptr<Strand> control_ = process_.NewStrand("control");
  const std::unique_ptr<Strand> catch_up_ = process_.NewBlockingStrand("catch-up");
  PeerCalls calls_{&learner, &process_, control_.get()};
  SnapshotTransfer transfer_{{},
                             &disk_,
                             &process_,
                             &calls_,
                             process_.NewBlockingStrand("snapshots"),
                             [](GroupId) { return "/incoming"; },
                             NullLogger()};
  IdleListener listener_;
  std::unique_ptr<Log> log_;
  std::unique_ptr<Group> group_;
};

TEST_F(GroupLog, IsKeptFromASnapshotOnUntilItsReceiverHasCaughtUp) {
  Start();
  AddLearner();
  Write(8 * kCompactAfter);
  EXPECT_EQ(log_start(), snapshot) << "what it has not, and no more";
  learner.receives = true;
  learner.appends = false;
  Pass(seconds(15));
  EXPECT_EQ(learner.has, snapshot);
  Write(8 * kCompactAfter);
  EXPECT_EQ(log_start(), snapshot);
  learner.appends = true;
  Write(8 * kCompactAfter);
  EXPECT_EQ(learner.has, last());
  EXPECT_EQ(machine.snapshots, 1);
  EXPECT_GT(log_start() + 2 * kCompactAfter / 1024, last());
  // From then on it is a follower like any other.
  learner.appends = learner.receives = false;
  Write(8 * kCompactAfter);
  EXPECT_GT(log_start(), learner.has);
}

TEST_F(GroupLog, NothingIsFlushedForWhatStays) {
  Start();
  AddLearner();
  const int flushes = machine.flushes;
  Write(8 * kCompactAfter);
  EXPECT_EQ(machine.flushes, flushes);
  learner.receives = true;
  Pass(seconds(15));
  EXPECT_EQ(learner.has, last());
  EXPECT_GT(machine.flushes, flushes);
}

TEST_F(GroupLog, GoesAllTheSameWhenTheNodeHasTooMuch) {
  Start(256 << 10);
  AddLearner();
  Write(8 * kCompactAfter);
  EXPECT_EQ(log_start(), snapshot);
  Write(16 * kCompactAfter);
  EXPECT_GT(log_start(), snapshot);
}

// Whose state machine has on disk what its base has, however often it is flushed.
TEST_F(GroupLog, OfALeaderThatRunsAheadGoesWithOneFlushWhenTheNodeHasTooMuch) {
  Start(1);
  RunAhead();
  Write(2 << 10);
  const int flushes = machine.flushes;
  GiveLog(seconds(20));
  EXPECT_EQ(log_start(), last());
  EXPECT_LE(machine.flushes, flushes + 1);
}

TEST_F(GroupLog, NothingIsFlushedForABaseThatHasToWaitForAMajority) {
  StartAheadOfAVoter();
  learner.hears = false;
  Write(2 << 10);
  const int flushes = machine.flushes;
  GiveLog(seconds(20));
  EXPECT_GT(committed(), log_start());
  EXPECT_EQ(machine.flushes, flushes);
}

TEST_F(GroupLog, FewFlushesAreForABaseThatHasToWaitForWhoTakesNothingIn) {
  StartAheadOfAVoter();
  learner.appends = false;
  Write(2 << 10);
  const int flushes = machine.flushes;
  GiveLog(seconds(20));
  EXPECT_GT(last(), committed());
  EXPECT_LE(machine.flushes, flushes + 5);
}

TEST_F(GroupLog, WhatAnEarlierProcessHasLeftGoesWithOneFlush) {
  machine.flushes_meet_writes = true;
  Start(64 << 20, /*left_bytes=*/2 * kCompactAfter);
  const int flushes = machine.flushes;
  for (int i = 0; i < 300; ++i) {
    WriteOne(16);
    Pass(milliseconds(10));
  }
  EXPECT_GT(log_start(), Index(2 * kCompactAfter / 1024));
  EXPECT_LE(machine.flushes, flushes + 1);
}

TEST_F(GroupLog, IsKeptForWhoAnswersButTakesNothingIn) {
  Start();
  AddIdler();
  Write(3 * kCompactAfter);
  EXPECT_LE(log_start(), learner.has);
}

TEST_F(GroupLog, IsNotKeptForWhoTakesNothingInWhenTheNodeHasTooMuch) {
  Start(1);
  AddIdler();
  Write(3 * kCompactAfter);
  EXPECT_GT(log_start(), learner.has);
}

TEST_F(GroupLog, IsNotKeptForATransferThatFailed) {
  Start();
  AddLearner();
  learner.hears = false;
  Write(8 * kCompactAfter);
  EXPECT_EQ(log_start(), snapshot);
  Pass(seconds(60));
  EXPECT_EQ(machine.snapshots, 1);
  Write(1 << 10);
  EXPECT_GT(log_start() + 2 * kCompactAfter / 1024, last());
}

// Each costs a flush, and the last will not be taken in either.
TEST_F(GroupLog, WhoHasNoRoomForSnapshotsIsSentFew) {
  Start();
  learner.full = true;
  Change({kLearner});
  Pass(seconds(120));
  EXPECT_LE(machine.snapshots, 16);
  learner.full = false;
  Pass(seconds(15));
  EXPECT_EQ(learner.has, last());
}

// Who leads next sends another one, to the same place.
TEST_F(GroupLog, ASnapshotGoesNoFurtherThanItsLeadership) {
  Start();
  AddLearner();
  learner.hears = false;
  const int calls = learner.heard_calls;
  Pass(seconds(15));
  EXPECT_GT(learner.heard_calls, calls);
  StepDown();
  const int before = learner.heard_calls;
  Pass(seconds(60));
  EXPECT_EQ(learner.heard_calls, before);
}

TEST_F(GroupLog, WhoLeftAndCameBackIsSentOneSnapshotAtATime) {
  Start();
  AddLearner();
  Change({});
  Write(4 << 10);
  Change({kLearner});
  ASSERT_EQ(machine.snapshots, 2);
  learner.opened.clear();
  Pass(seconds(15));
  EXPECT_EQ(learner.opened, std::set<Index>{machine.mark().index});
}

TEST_F(GroupLog, IsNotKeptForWhoGotItsSnapshotAndWentAway) {
  Start();
  AddLearner();
  learner.appends = false;
  learner.receives = true;
  Write(8 * kCompactAfter);
  Pass(seconds(15));
  EXPECT_EQ(learner.has, snapshot);
  EXPECT_EQ(log_start(), snapshot);
  learner.hears = false;
  Write(1 << 10);
  EXPECT_GT(log_start() + 2 * kCompactAfter / 1024, last());
}

TEST_F(GroupLog, IsKeptForASnapshotThatAnAppendHasOvertaken) {
  Start();
  OvertakeSnapshot();
  EXPECT_EQ(learner.has, last());
  EXPECT_EQ(machine.snapshots, 2);
}

TEST_F(GroupLog, ASnapshotIsNotSentOnToWhoFollowsTheLogAgain) {
  Start();
  OvertakeSnapshot();
  const int calls = learner.heard_calls;
  Pass(seconds(60));
  EXPECT_EQ(learner.heard_calls, calls);
}

}  // namespace
}  // namespace flotilla::raft
