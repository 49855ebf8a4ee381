// Leaders that answer ahead of the commit index, and what becomes of that when they are deposed:
// three groups with their logs and a network between them, in virtual time.

#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "base/logger.h"
#include "raft/group.h"
#include "tests/raft/idle_group.h"
#include "tests/sim/world/sim_file_system.h"
#include "tests/sim/world/sim_process.h"

namespace flotilla::raft {
namespace {

using std::chrono::milliseconds;

constexpr GroupId kGroup{7};
constexpr std::uint64_t kCompactAfter = 4 << 10;

// The payloads of all commands, in their order.
class Journal final : public StateMachine {
 public:
  struct State {
    SnapshotMark mark;
    std::vector<std::string> commands;
  };
  // What the process leaves to the next one.
  struct Disk {
    std::optional<State> base;
    State state;
    bool answered_ahead = false;
  };
  explicit Journal(Disk* disk) : disk_(disk) {
    if (disk_->base) disk_->state = *std::exchange(disk_->base, std::nullopt);
  }

  Status Apply(std::vector<AppliedEntry>& entries) override {
    for (const AppliedEntry& one : entries) {
      const Entry& entry = one.entry;
      EXPECT_EQ(entry.index, disk_->state.mark.index.Next());
      if (entry.kind == EntryKind::kControl) EXPECT_FALSE(disk_->base) << "a base across a change";
      disk_->state.mark.index = entry.index;
      disk_->state.mark.term = entry.term;
      if (entry.kind == EntryKind::kCommand) {
        disk_->state.commands.emplace_back(entry.payload.view());
      }
    }
    return absl::OkStatus();
  }
  Index applied() const override { return disk_->state.mark.index; }
  Index durable() const override { return disk_->base ? disk_->base->mark.index : applied(); }
  SnapshotMark mark() const override { return disk_->state.mark; }
  void Flush(UniqueFunction<void(StatusOr<Index>)> done) override { done(durable()); }
  StatusOr<SnapshotInfo> TakeSnapshot() override {
    return SnapshotInfo{
        .mark = disk_->base ? disk_->base->mark : mark(), .directory = "", .files = {}};
  }
  void DropSnapshot(const SnapshotInfo&) override {}
  Status InstallSnapshot(const std::string&, const SnapshotMark&) override {
    return absl::OkStatus();
  }
  Status KeepBase() override {
    disk_->base = disk_->state;
    disk_->answered_ahead = true;
    return absl::OkStatus();
  }
  Status FallBack() override {
    if (disk_->base) disk_->state = *std::exchange(disk_->base, std::nullopt);
    return absl::OkStatus();
  }
  Status DropBase() override {
    disk_->base.reset();
    disk_->answered_ahead = false;
    return absl::OkStatus();
  }
  bool answered_ahead() const override { return disk_->answered_ahead; }

 private:
  Disk* const disk_;
};

class Three;

struct Member final : public IdleListener, public IdleTransport {
  Status SaveLost(const std::vector<Entry>& entries) override {
    saved_bytes.push_back(0);
    for (const Entry& entry : entries) saved_bytes.back() += entry.payload.size();
    for (const Entry& entry : entries) {
      if (entry.kind == EntryKind::kCommand) lost.emplace_back(entry.payload.view());
    }
    return absl::OkStatus();
  }

  void OnReadConfirmed(const ReadConfirmed& read) override { confirmed.insert(read.context); }

  void Send(std::vector<PeerMessage> messages) override;

  Three* world = nullptr;
  std::uint64_t id = 0;
  Journal::Disk disk;
  std::unique_ptr<Journal> journal;
  std::unique_ptr<Log> log;
  std::unique_ptr<Group> group;
  std::vector<std::string> lost;
  std::vector<std::size_t> saved_bytes;  // call by call
  std::set<std::uint64_t> confirmed;     // reads
};

class Three : public testing::Test {
 protected:
  Three() {
    for (std::uint64_t id = 1; id <= 3; ++id) {
      Member& member = at(id);
      member.world = this;
      member.id = id;
      Start(id);
    }
  }
  void TearDown() override {
    process_.Stop();
    first_log_.Stop();
  }

 public:
  Member& at(std::uint64_t id) { return members_[id - 1]; }
  Group& group(std::uint64_t id) { return *at(id).group; }
  const std::vector<std::string>& commands(std::uint64_t id) { return at(id).disk.state.commands; }
  bool Passes(std::uint64_t from, std::uint64_t to) const {
    return !away.contains(from) && !away.contains(to);
  }

  // From what is on its disk.
  void Start(std::uint64_t id) {
    Member& member = at(id);
    Log::World world;
    world.files = &disk_;
    world.clock = &process_;
    world.writer = (id == 1 ? first_log_ : process_).NewBlockingStrand("log");
    world.on_fatal = [](const Status& status) { ADD_FAILURE() << status; };
    LogOptions options;
    options.directory = "/log" + std::to_string(id);
    options.segment_bytes = 64 << 10;
    LogRecovery recovery;
    member.log = Log::Open(options, std::move(world), recovery).value();
    member.journal = std::make_unique<Journal>(&member.disk);
    RecoveredGroup& logged = recovery.groups[kGroup];
    bool reset = false;
    RestoredState restored = Reconcile(kGroup, logged, *member.journal, reset).value();
    EXPECT_FALSE(reset);
    restored.snapshot.configuration.voters = {NodeId(1), NodeId(2), NodeId(3)};
    GroupOptions group;
    group.group = kGroup;
    group.core.self = NodeId(id);
    group.compact_after_bytes = kCompactAfter;
    group.core.seed = ++starts_;
    member.group = std::make_unique<Group>(group,
                                           Group::World{.executor = &process_,
                                                        .clock = &process_,
                                                        .log = member.log.get(),
                                                        .transport = &member,
                                                        .catch_up = catch_up_.get(),
                                                        .snapshots = nullptr,
                                                        .machine = member.journal.get(),
                                                        .listener = &member,
                                                        .logger = NullLogger()},
                                           restored);
  }
  // The process ends, and another one begins.
  void Restart(std::uint64_t id) {
    bool stopped = false;
    at(id).log->Stop([&] { stopped = true; });
    Pass(milliseconds(20));
    ASSERT_TRUE(stopped);
    graves_.push_back(std::move(at(id).group));
    graves_.back()->Stop();
    Pass(milliseconds(20));
    Start(id);
  }

  void Pass(Duration time) {
    for (const MonoTime end = loop_.now() + time; loop_.now() < end;) {
      for (Member& member : members_) {
        if (member.group) member.group->Tick();
      }
      loop_.RunFor(milliseconds(10));
    }
  }
  void Elect(std::uint64_t id) {
    group(id).Post([this, id] { group(id).Campaign(); });
    Pass(milliseconds(50));
    ASSERT_EQ(group(id).core().role(), Role::kLeader);
  }
  void GoAhead(std::uint64_t id) {
    group(id).Post([this, id] { group(id).ReplicateAsynchronously(true); });
    Pass(milliseconds(50));
  }
  void Propose(std::uint64_t id, const std::string& command, EntryKind kind = EntryKind::kCommand) {
    group(id).Post([this, id, command, kind] {
      std::unique_ptr<Proposal> proposal = std::make_unique<NobodysProposal>();
      EXPECT_TRUE(group(id).Propose(Bytes(command), proposal, kind).first);
    });
    loop_.RunFor(milliseconds(2));
  }

  // What a sync of the first one's log takes.
  void SetFirstSyncTime(Duration time) {
    *first_sync_time_ = time;
    first_log_.OnSyncTime();
  }

  void Read(std::uint64_t id, std::uint64_t context) {
    group(id).Post([this, id, context] { group(id).ReadIndex(context); });
  }

  // After the time that appends take.
  void Deliver(std::uint64_t to, Message message) {
    if (appends_take == Duration(0) || !std::holds_alternative<AppendRequest>(message.body)) {
      group(to).Receive({std::move(message)});
      return;
    }
    auto late = std::make_shared<Message>(std::move(message));
    catch_up_->After(appends_take, [this, to, late] { group(to).Receive({*late}); });
  }

  std::set<std::uint64_t> away;  // whom no message reaches, nor leaves
  bool appends_arrive = true;
  Duration appends_take{0};

 private:
  sim::EventLoop loop_;
  sim::SimProcess process_{&loop_, 1};
  const std::shared_ptr<Duration> first_sync_time_ = std::make_shared<Duration>(0);
  sim::SimProcess first_log_{&loop_, 1, first_sync_time_};
  sim::SimFileSystem disk_;
  const std::unique_ptr<Strand> catch_up_ = process_.NewBlockingStrand("catch-up");
  std::uint64_t starts_ = 0;
  std::array<Member, 3> members_;
  std::vector<std::unique_ptr<Group>> graves_;
};

void Member::Send(std::vector<PeerMessage> messages) {
  for (PeerMessage& message : messages) {
    const std::uint64_t to = message.to.value();
    Message& sent = std::get<GroupMessage>(message.payload).message;
    const bool append = std::holds_alternative<AppendRequest>(sent.body);
    if (!world->Passes(id, to) || !world->at(to).group) continue;
    if (append && !world->appends_arrive) continue;
    world->Deliver(to, std::move(sent));
  }
}

using Commands = std::vector<std::string>;

TEST_F(Three, AnAsynchronousLeaderGoesOnWithoutItsFollowers) {
  Elect(1);
  GoAhead(1);
  away = {2, 3};
  Propose(1, "a");
  Propose(1, "b");
  EXPECT_EQ(commands(1), (Commands{"a", "b"}));
  EXPECT_LT(group(1).committed(), group(1).applied());
  Pass(std::chrono::seconds(2));
  EXPECT_EQ(group(1).core().role(), Role::kLeader);
  away = {};
  Pass(std::chrono::seconds(1));
  EXPECT_EQ(commands(2), (Commands{"a", "b"}));
  EXPECT_EQ(group(1).committed(), group(1).applied());
}

// The leader went on without them, and has to find them again first.
TEST_F(Three, FollowersThatComeBackLetTheirLeaderBeHeard) {
  Elect(1);
  GoAhead(1);
  away = {2, 3};
  Propose(1, "a");
  for (const bool restarted : {true, false}) {
    SCOPED_TRACE(restarted);
    for (const std::uint64_t id : {2, 3}) {
      if (restarted) Restart(id);
      group(id).Returned();
    }
    away = {1};
    Pass(milliseconds(350));
    away = {};
    Pass(milliseconds(100));
    EXPECT_EQ(group(1).core().role(), Role::kLeader);
    EXPECT_EQ(commands(2), Commands{"a"});
  }
}

// A newer base, for which the log is held, has to wait rather than the writes.
TEST_F(Three, WithoutFollowersNoWriteWaitsForALogToGetShorter) {
  Elect(1);
  GoAhead(1);
  Propose(1, std::string(kCompactAfter, 'x'));
  Pass(milliseconds(30));
  EXPECT_GT(group(1).committed(), at(1).journal->durable()) << "a newer base is due";
  away = {2, 3};
  int waits = 0;
  int longest = 0;
  for (std::size_t written = 2; written < 200; ++written) {
    Propose(1, "a");
    Pass(milliseconds(10));
    waits = commands(1).size() < written ? waits + 1 : 0;
    longest = std::max(longest, waits);
  }
  EXPECT_LE(longest, 3);
}

// What was answered a moment ago is committed a second later, all the time.
TEST_F(Three, ALogGetsShorterThoughFollowersAreAlwaysBehind) {
  Elect(1);
  GoAhead(1);
  appends_take = std::chrono::seconds(1);
  for (int i = 0; i < 2'000; ++i) {
    Propose(1, std::string(64, 'x'));
    Pass(milliseconds(10));
  }
  EXPECT_GT(at(1).journal->durable(), Index(1'000));
}

// In that moment their leader had waited for them.
TEST_F(Three, WhatWasWrittenAsFollowersWentIsAnsweredWithoutFurtherWrites) {
  Elect(1);
  GoAhead(1);
  Propose(1, "a");
  away = {2, 3};
  group(1).Post([this] { group(1).GiveLog(); });  // a newer base is due
  Propose(1, std::string(kCompactAfter, 'x'));
  Pass(milliseconds(10));
  Propose(1, "b");
  Pass(std::chrono::seconds(2));
  EXPECT_EQ(commands(1).size(), 3u);
}

TEST_F(Three, ASynchronousLeaderDoesNot) {
  Elect(1);
  away = {2, 3};
  Propose(1, "a");
  EXPECT_TRUE(commands(1).empty());
  Pass(std::chrono::seconds(2));
  EXPECT_NE(group(1).core().role(), Role::kLeader);
}

TEST_F(Three, WhatItsSuccessorNeverHadIsSavedAndGoesFromTheState) {
  Elect(1);
  GoAhead(1);
  Propose(1, "kept");
  Pass(milliseconds(50));
  away = {1};
  Propose(1, "lost 1");
  Propose(1, "lost 2");
  EXPECT_EQ(commands(1).size(), 3u);
  Pass(std::chrono::seconds(1));
  const std::uint64_t next = group(2).core().role() == Role::kLeader ? 2 : 3;
  ASSERT_EQ(group(next).core().role(), Role::kLeader);
  Propose(next, "new");
  away = {};
  Pass(std::chrono::seconds(1));
  EXPECT_EQ(at(1).lost, (Commands{"lost 1", "lost 2"}));
  for (std::uint64_t id = 1; id <= 3; ++id) {
    EXPECT_EQ(commands(id), (Commands{"kept", "new"})) << "node " << id;
    EXPECT_FALSE(at(id).disk.answered_ahead) << "node " << id;
  }
}

TEST_F(Three, HoweverMuchIsLostItIsSavedPartByPart) {
  Elect(1);
  GoAhead(1);
  away = {1};
  constexpr std::size_t kCount = 400;
  const std::string filling(48 << 10, 'x');
  for (std::size_t i = 0; i < kCount; ++i) Propose(1, std::to_string(i) + filling);
  ASSERT_EQ(commands(1).size(), kCount);
  Pass(std::chrono::seconds(1));
  away = {};
  Pass(std::chrono::seconds(1));
  EXPECT_TRUE(commands(1).empty());
  ASSERT_EQ(at(1).lost.size(), kCount);
  for (std::size_t i = 0; i < kCount; ++i) EXPECT_EQ(std::stoul(at(1).lost[i]), i);
  EXPECT_GT(at(1).saved_bytes.size(), 1u);
  EXPECT_LE(std::ranges::max(at(1).saved_bytes), 17u << 20);
}

// It crashed: whoever starts next does not know what was answered, and takes all for answered.
TEST_F(Three, ARestartBeginsWithWhatIsCommitted) {
  Elect(1);
  GoAhead(1);
  Propose(1, "kept");
  Pass(milliseconds(50));
  away = {1};
  Propose(1, "lost");
  EXPECT_EQ(commands(1), (Commands{"kept", "lost"}));
  Restart(1);
  EXPECT_LE(commands(1).size(), 1u);
  Pass(std::chrono::seconds(1));
  const std::uint64_t next = group(2).core().role() == Role::kLeader ? 2 : 3;
  Propose(next, "new");
  away = {};
  Pass(std::chrono::seconds(1));
  EXPECT_EQ(at(1).lost, Commands{"lost"});
  EXPECT_EQ(commands(1), (Commands{"kept", "new"}));
  EXPECT_FALSE(at(1).disk.answered_ahead);
}

TEST_F(Three, NothingIsLostThatTheSuccessorHas) {
  Elect(1);
  GoAhead(1);
  for (int i = 0; i < 20; ++i) Propose(1, std::to_string(i));
  Pass(milliseconds(50));
  away = {1};
  Pass(std::chrono::seconds(1));
  away = {};
  Pass(std::chrono::seconds(1));
  EXPECT_TRUE(at(1).lost.empty());
  EXPECT_EQ(commands(1).size(), 20u);
  EXPECT_EQ(commands(1), commands(2));
  EXPECT_FALSE(at(1).disk.answered_ahead);
}

// A change of the group itself waits for the quorum, and so does what comes behind it.
TEST_F(Three, AChangeOfTheGroupIsNotAppliedAhead) {
  Elect(1);
  GoAhead(1);
  away = {2, 3};
  Propose(1, "a");
  Propose(1, "split", EntryKind::kControl);
  Propose(1, "b");
  EXPECT_EQ(commands(1), Commands{"a"});
  away = {};
  Pass(std::chrono::seconds(1));
  EXPECT_EQ(commands(1), (Commands{"a", "b"}));
  away = {2, 3};
  Propose(1, "c");
  EXPECT_EQ(commands(1).size(), 3u) << "it goes ahead again";
}

// Whose own disk is the last to have it: the others are a majority.
TEST_F(Three, AChangeThatIsCommittedBeforeItIsHereFindsNoBase) {
  Elect(1);
  GoAhead(1);
  ASSERT_TRUE(at(1).disk.base);
  SetFirstSyncTime(milliseconds(100));
  Propose(1, "split", EntryKind::kControl);
  Pass(milliseconds(50));
  EXPECT_GT(group(1).core().commit(), group(1).applied());
  Pass(milliseconds(100));
  EXPECT_EQ(group(1).core().commit(), group(1).applied());
}

TEST_F(Three, BackInStepItWaitsForTheQuorumAgain) {
  Elect(1);
  GoAhead(1);
  Propose(1, "a");
  group(1).Post([this] { group(1).ReplicateAsynchronously(false); });
  Pass(milliseconds(100));
  EXPECT_FALSE(at(1).disk.answered_ahead);
  away = {2, 3};
  Propose(1, "b");
  EXPECT_EQ(commands(1), Commands{"a"});
}

// The others hear it, and say so, but have yet to get what it has answered.
TEST_F(Three, BackInStepItConfirmsNoReadOfWhatMayBeLost) {
  Elect(1);
  GoAhead(1);
  appends_arrive = false;
  Propose(1, "a");
  ASSERT_EQ(commands(1), Commands{"a"});
  group(1).Post([this] { group(1).ReplicateAsynchronously(false); });
  for (const std::uint64_t id : {1, 2}) Read(id, 1);
  Pass(milliseconds(50));
  for (const std::uint64_t id : {1, 2}) EXPECT_FALSE(at(id).confirmed.contains(1)) << id;
  appends_arrive = true;
  Pass(milliseconds(500));
  EXPECT_EQ(group(1).committed(), group(1).applied());
  for (const std::uint64_t id : {1, 2}) Read(id, 2);
  Pass(milliseconds(50));
  for (const std::uint64_t id : {1, 2}) EXPECT_TRUE(at(id).confirmed.contains(2)) << id;
}

}  // namespace
}  // namespace flotilla::raft
