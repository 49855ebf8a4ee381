// When a follower applies what is committed: the test plays its leader.

#include <gtest/gtest.h>

#include <utility>
#include <vector>

#include "tests/raft/idle_group.h"
#include "tests/raft/simulated_group.h"

namespace flotilla::raft {
namespace {

using std::chrono::milliseconds;

constexpr NodeId kFollower{1};
constexpr NodeId kLeader{2};

class CountingSteps final : public IdleMachine {
 public:
  Status Apply(std::vector<AppliedEntry>& entries) override {
    ++steps;
    return IdleMachine::Apply(entries);
  }

  int steps = 0;
};

class Follower : public testing::Test {
 protected:
  void SetUp() override {
    GroupOptions options;
    options.group = GroupId(7);
    options.core.self = kFollower;
    options.late_apply_ticks = 5;
    RestoredState restored;
    restored.snapshot.configuration.voters = {kFollower, kLeader, NodeId(3)};
    Group::World world;
    world.transport = &transport_;
    world.machine = &machine;
    world.listener = &listener_;
    group_.Open(options, world, restored);
  }

  // One entry every ten milliseconds, each committed at once.
  void Write(int entries, EntryKind kind = EntryKind::kCommand) {
    for (int i = 0; i < entries; ++i) {
      AppendRequest request;
      request.previous_index = last;
      request.previous_term = last ? Term(1) : Term();
      request.commit = last = last.Next();
      request.entries.push_back(
          {.term = Term(1), .index = last, .kind = kind, .payload = Bytes(std::string("x"))});
      Hear(std::move(request));
    }
  }
  void Hear(MessageBody body) {
    std::vector<Message> messages(1);
    messages[0] = {.from = kLeader, .to = kFollower, .term = Term(1), .body = std::move(body)};
    group_->Receive(std::move(messages));
    group_.Pass(milliseconds(10));
  }

  CountingSteps machine;
  Index last;
  SimulatedGroup group_;

 private:
  IdleTransport transport_;
  IdleListener listener_;
};

TEST_F(Follower, AppliesTogetherWhatComesWithinAFewTicks) {
  Write(1);
  EXPECT_EQ(machine.applied(), last) << "after a pause at once";
  Write(50);
  EXPECT_LE(machine.steps, 12);
  group_.Pass(milliseconds(50));
  EXPECT_EQ(machine.applied(), last);
}

TEST_F(Follower, AppliesAllAtOnceWhileSomebodyReadsThere) {
  Write(3);
  ASSERT_LT(machine.applied(), last);
  group_->OnRead();
  group_.Pass(milliseconds(0));
  Write(20);
  EXPECT_EQ(machine.applied(), last);
  EXPECT_GE(machine.steps, 20);
}

TEST_F(Follower, KeepsNobodyWaitingForAChangeOfTheGroup) {
  Write(3);
  ASSERT_LT(machine.applied(), last);
  Write(1, EntryKind::kControl);
  EXPECT_EQ(machine.applied(), last);
}

TEST_F(Follower, AppliesAllBeforeItFallsAsleep) {
  Write(3);
  ASSERT_LT(machine.applied(), last);
  Hear(Heartbeat{.commit = last, .read_round = 0, .quiesce = true});
  EXPECT_EQ(machine.applied(), last);
}

}  // namespace
}  // namespace flotilla::raft
