// What is told of writes whose place in the log another leader has taken: a group of five voters,
// four of which the test plays.

#include <gtest/gtest.h>

#include <memory>
#include <utility>
#include <vector>

#include "tests/raft/idle_group.h"
#include "tests/raft/simulated_group.h"

namespace flotilla::raft {
namespace {

constexpr GroupId kItsGroup{7};
constexpr NodeId kDeposed{1};

// What became of a proposal.
struct Told {
  bool applied = false;
  Reason failure = Reason::kNone;
};

class Waiting final : public Proposal {
 public:
  explicit Waiting(Told* told) : told_(told) {}
  void Complete() { told_->applied = true; }
  void Fail(const Status& status) override { told_->failure = ReasonOf(status); }

 private:
  Told* const told_;
};

class Machine final : public IdleMachine {
 public:
  Status Apply(std::vector<AppliedEntry>& entries) override {
    for (const AppliedEntry& one : entries) {
      if (one.proposal) static_cast<Waiting&>(*one.proposal).Complete();
    }
    return IdleMachine::Apply(entries);
  }
};

// The others vote for whoever asks, and are silent otherwise.
class Voters final : public IdleTransport {
 public:
  void Send(std::vector<PeerMessage> sent) override {
    for (const PeerMessage& one : sent) {
      const Message& message = std::get<GroupMessage>(one.payload).message;
      const auto* request = std::get_if<VoteRequest>(&message.body);
      if (request == nullptr) continue;
      std::vector<Message> replies(1);
      replies[0] = {.from = one.to,
                    .to = kDeposed,
                    .term = message.term,
                    .body = VoteReply{.pre_vote = request->pre_vote, .granted = true}};
      group->Receive(std::move(replies));
    }
  }

  Group* group = nullptr;
};

class OverwrittenOfFive : public testing::Test {
 protected:
  // Leads in term 1, and has proposed a write, which is entry 2.
  void SetUp() override {
    GroupOptions options;
    options.group = kItsGroup;
    options.core.self = kDeposed;
    RestoredState restored;
    for (std::uint64_t node = 1; node <= 5; ++node) {
      restored.snapshot.configuration.voters.insert(NodeId(node));
    }
    Group::World world;
    world.transport = &voters_;
    world.machine = &machine_;
    world.listener = &listener_;
    group_.Open(options, world, restored);
    voters_.group = group_.operator->();
    group_->Post([this] { group_->Campaign(); });
    group_.Run(std::chrono::milliseconds(100));
    ASSERT_EQ(group_->core().role(), Role::kLeader);
    ASSERT_EQ(group_->core().term(), Term(1));
    group_->Post([this] {
      std::unique_ptr<Proposal> proposal = std::make_unique<Waiting>(&told);
      EXPECT_EQ(group_->Propose(Bytes(std::string("x")), proposal).first, Index(2));
    });
    group_.Run(std::chrono::milliseconds(100));
  }

  // The whole log of another leader: of each entry, its term.
  void Hear(std::uint64_t from, std::uint64_t term, const std::vector<std::uint64_t>& log,
            std::uint64_t commit) {
    AppendRequest request;
    request.commit = Index(commit);
    for (const std::uint64_t one : log) {
      request.entries.push_back({.term = Term(one),
                                 .index = Index(request.entries.size() + 1),
                                 .kind = EntryKind::kCommand,
                                 .payload = Bytes(std::string("x"))});
    }
    std::vector<Message> messages(1);
    messages[0] = {
        .from = NodeId(from), .to = kDeposed, .term = Term(term), .body = std::move(request)};
    group_->Receive(std::move(messages));
    group_.Run(std::chrono::milliseconds(100));
  }

  Told told;

 private:
  Voters voters_;
  Machine machine_;
  IdleListener listener_;
  SimulatedGroup group_;
};

// Figure 8 of the paper: node 2 has the write as well, and leads next.
TEST_F(OverwrittenOfFive, AWriteMayComeBack) {
  Hear(5, 2, {2}, 0);
  EXPECT_EQ(told.failure, Reason::kNone) << "nobody knows yet";
  Hear(2, 3, {1, 1, 3}, 3);
  EXPECT_TRUE(told.applied);
  EXPECT_EQ(told.failure, Reason::kNone);
}

TEST_F(OverwrittenOfFive, NotOnceSomethingElseIsCommitted) {
  Hear(5, 2, {2}, 0);
  Hear(5, 2, {2}, 1);
  EXPECT_EQ(told.failure, Reason::kNotLeader);
  EXPECT_FALSE(told.applied);
}

}  // namespace
}  // namespace flotilla::raft
