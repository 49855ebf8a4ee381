// Reads that other replicas answer than the leader's, among whole nodes.

#include <gtest/gtest.h>

#include <functional>
#include <optional>
#include <utility>
#include <vector>

#include "raft/peer_calls.h"
#include "shard/api/one_answer.h"
#include "tests/node/system/node_world.h"

namespace flotilla {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

class ReplicaReads : public ::testing::Test {
 protected:
  explicit ReplicaReads(const NodeOptions& options = {}, int spares = 0)
      : world_(options, 3, spares) {
    leader_ = world_.AwaitLeader();
    follower_ = (leader_ + 1) % 3;
  }

  struct How {
    ReadBy by = ReadBy::kAnyReplica;
    std::optional<Timestamp> session = {};
    Duration staleness_max = Duration::max();
    Duration timeout = seconds(5);
  };
  GatewayAnswer Read(int node, GatewayCall call, const How& how) {
    std::vector<GatewayRequest> requests(1);
    requests[0].deadline = world_.cluster().process(node)->Now() + how.timeout;
    requests[0].call = std::move(call);
    requests[0].read_by = how.by;
    requests[0].session = how.session;
    requests[0].staleness_max = how.staleness_max;
    std::optional<GatewayAnswer> answer;
    world_.node(node).gateway().Submit(
        std::move(requests),
        std::make_shared<OneAnswer>([&](GatewayAnswer given) { answer = std::move(given); }));
    EXPECT_TRUE(world_.Await([&] { return answer.has_value(); })) << "never answered";
    return answer.value_or(GatewayAnswer());
  }
  GatewayAnswer Get(int node, const How& how) { return Read(node, NodeWorld::Get("key"), how); }
  Timestamp Put(int node, std::string_view value) {
    const GatewayAnswer answer = world_.Put(node, "key", value);
    EXPECT_TRUE(answer.status.ok()) << answer.status;
    return answer.origin.timestamp;
  }
  // Until the leader has closed a time for the follower, which is read from.
  void AwaitClosed(int node) {
    EXPECT_TRUE(world_.Await([&] {
      return Read(node, GetCall{.consistency = kv::Consistency::kEventual, .key = "key"},
                  {.by = ReadBy::kLeader})
          .origin.staleness.has_value();
    }));
  }
  NodeId IdOf(int node) { return world_.IdentityOf(node); }

  NodeWorld world_;
  int leader_ = 0;
  int follower_ = 0;
};

TEST_F(ReplicaReads, AFollowerAnswersWhatTheLeaderConfirms) {
  const NodeId follower = IdOf(follower_);
  for (int i = 0; i < 20; ++i) {
    const std::string value = std::to_string(i);
    Put(leader_, value);
    const GatewayAnswer answer = Get(follower_, {.by = ReadBy::kConfirmed});
    EXPECT_EQ(NodeWorld::ValueOf(answer), value);
    EXPECT_EQ(answer.origin.node, follower);
    EXPECT_EQ(answer.origin.leader, IdOf(leader_));
  }
  const auto rows =
      Read(follower_, ScanCall{.request = {.start = "k"}}, {.by = ReadBy::kConfirmed});
  EXPECT_EQ(rows.origin.node, follower);
  EXPECT_EQ(std::get<kv::ScanPage>(rows.result).rows.size(), 1u);
  const auto count = Read(follower_, AggregateCall{}, {.by = ReadBy::kConfirmed});
  EXPECT_EQ(count.origin.node, follower);
  EXPECT_EQ(std::get<kv::AggregatePage>(count.result).keys, 1u);
}

TEST_F(ReplicaReads, AFollowerThatIsCutOffConfirmsNothing) {
  Put(leader_, "old");
  world_.CutOff(follower_);
  world_.AwaitLeader();
  const GatewayAnswer answer =
      Get(follower_, {.by = ReadBy::kConfirmed, .timeout = milliseconds(1500)});
  EXPECT_FALSE(answer.status.ok());
}

// The simulator holds it back as a busy node does.
TEST_F(ReplicaReads, APacedPageOfASnapshotGivesWayOnEveryReplica) {
  const Timestamp at = Put(leader_, "v");
  AwaitClosed(follower_);
  for (const int node : {follower_, leader_}) {
    for (const bool paced : {false, true}) {
      const MonoTime began = world_.loop().now();
      const GatewayAnswer page =
          Read(node, ScanCall{.request = {.start = "k", .as_of = at, .paced = paced}}, {});
      EXPECT_EQ(page.origin.node, IdOf(node));
      EXPECT_EQ(std::get<kv::ScanPage>(page.result).rows.size(), 1u);
      const Duration took = world_.loop().now() - began;
      EXPECT_EQ(took > milliseconds(200), paced);
      EXPECT_LT(took, milliseconds(400)) << "it gives way once";
    }
  }
}

TEST_F(ReplicaReads, APageThatHasGivenWayUntilItsMomentIsTooOldGoesToTheLeader) {
  Put(leader_, "v");
  AwaitClosed(follower_);
  // It is held back for 150 ms, and a time is closed every 250.
  const auto read = [&](bool paced) {
    return Read(follower_, ScanCall{.request = {.start = "k", .paced = paced}},
                {.staleness_max = milliseconds(100), .timeout = seconds(3)});
  };
  ASSERT_TRUE(world_.Await([&] {
    return read(/*paced=*/false).origin.staleness.value_or(Duration::max()) < milliseconds(50);
  }));
  const GatewayAnswer page = read(/*paced=*/true);
  ASSERT_TRUE(page.status.ok()) << page.status;
  EXPECT_EQ(page.origin.node, IdOf(leader_));
  EXPECT_EQ(std::get<kv::ScanPage>(page.result).rows.size(), 1u);
}

TEST_F(ReplicaReads, ASnapshotIsTheSameOnEveryReplica) {
  std::vector<std::pair<Timestamp, std::string>> written;
  for (int i = 0; i < 10; ++i) {
    const std::string value = std::to_string(i);
    written.emplace_back(Put(leader_, value), value);
  }
  Get(follower_, {});
  AwaitClosed(follower_);
  for (const auto& [at, value] : written) {
    const GatewayAnswer answer = Read(follower_, GetCall{.key = "key", .as_of = at}, {});
    EXPECT_EQ(NodeWorld::ValueOf(answer), value);
    EXPECT_EQ(answer.origin.node, IdOf(follower_));
    EXPECT_EQ(answer.origin.timestamp, at);
  }
}

TEST_F(ReplicaReads, ASessionReadsItsOwnWritesOnEveryNode) {
  Timestamp seen;
  for (int i = 0; i < 30; ++i) {
    const std::string value = std::to_string(i);
    seen = std::max(seen, Put(i % 3, value));
    for (int node = 0; node < 3; ++node) {
      const GatewayAnswer answer = Get(node, {.session = seen});
      EXPECT_EQ(NodeWorld::ValueOf(answer), value) << "on node " << node;
      EXPECT_GE(answer.origin.session, seen);
      seen = answer.origin.session;
    }
  }
}

TEST_F(ReplicaReads, AFollowerAnswersSessionsWithoutTheLeaderOnceItKnowsEnough) {
  const Timestamp seen = Put(leader_, "value");
  AwaitClosed(follower_);
  world_.RunFor(milliseconds(600));
  world_.CutOff(follower_);
  const GatewayAnswer answer = Get(follower_, {.session = seen});
  EXPECT_EQ(NodeWorld::ValueOf(answer), "value");
  EXPECT_EQ(answer.origin.node, IdOf(follower_));
}

TEST_F(ReplicaReads, ABoundHoldsThoughTheClocksJump) {
  Put(leader_, "old");
  AwaitClosed(follower_);
  world_.CutOff(follower_);
  const MonoTime cut = world_.loop().now();
  ASSERT_TRUE(world_.Put(leader_, "key", "new").status.ok());
  for (int node = 0; node < 3; ++node) {
    world_.cluster().SetWallOffset(node, -std::chrono::hours(1));
  }
  const GatewayAnswer within = Get(follower_, {.staleness_max = seconds(2)});
  EXPECT_EQ(NodeWorld::ValueOf(within), "old");
  ASSERT_TRUE(within.origin.staleness);
  EXPECT_GE(*within.origin.staleness, world_.loop().now() - cut);
  EXPECT_LE(*within.origin.staleness, seconds(2));
  world_.RunFor(cut + seconds(3) - world_.loop().now());
  const GatewayAnswer beyond = Get(follower_, {.staleness_max = seconds(2), .timeout = seconds(8)});
  EXPECT_EQ(ReasonOf(beyond.status), Reason::kConsistencyUnavailable) << beyond.status;
  const GatewayAnswer leaders = Get(leader_, {.staleness_max = seconds(2)});
  EXPECT_EQ(NodeWorld::ValueOf(leaders), "new");
}

// What the leader has closed is as old as the question: much may be written while the answer
// travels.
TEST_F(ReplicaReads, AnAnswerThatTravelsLongMakesNothingNewer) {
  Put(leader_, "old");
  AwaitClosed(follower_);
  const auto closed = std::make_shared<bool>(false);
  const NodeId follower = IdOf(follower_);
  world_.network().SetWeather({.latency_min = milliseconds(30), .latency_max = milliseconds(30)});
  world_.network().SetObserver([=](const raft::PeerMessage& message, std::uint64_t) {
    const auto* call = std::get_if<raft::Call>(&message.payload);
    const auto method = static_cast<std::uint32_t>(raft::PeerMethod::kClosed);
    *closed |= call != nullptr && call->method == method && message.to == follower;
  });
  Read(follower_, GetCall{.consistency = kv::Consistency::kEventual, .key = "key"}, {});
  ASSERT_TRUE(world_.Await([&] { return *closed; }));
  world_.network().SetObserver(nullptr);

  // It is on its way. The follower hears nothing else from here on.
  world_.network().SetWeather({});
  world_.CutOff(follower_);
  ASSERT_TRUE(world_.Put(leader_, "key", "new").status.ok());
  const MonoTime written = world_.loop().now();
  world_.RunFor(milliseconds(35));
  const GatewayAnswer answer = Get(follower_, {.staleness_max = seconds(2)});
  EXPECT_EQ(NodeWorld::ValueOf(answer), "old");
  ASSERT_TRUE(answer.origin.staleness);
  EXPECT_GE(*answer.origin.staleness, world_.loop().now() - written);
}

TEST_F(ReplicaReads, NobodyConfirmsReadsOfAKeyspaceThatReplicatesAsynchronously) {
  Put(leader_, "value");
  AlterKeyspaceCall alter{.name = "default"};
  alter.replication = ReplicationChange{.mode = ReplicationMode::kAsync};
  ASSERT_TRUE(world_.Change(leader_, std::move(alter)).status.ok());
  for (const int node : {leader_, follower_}) {
    EXPECT_TRUE(world_.Await([&] {
      return ReasonOf(Get(node, {.by = ReadBy::kConfirmed}).status) ==
             Reason::kConsistencyUnavailable;
    }));
    EXPECT_EQ(NodeWorld::ValueOf(Get(node, {.by = ReadBy::kLeader})), "value");
    EXPECT_EQ(NodeWorld::ValueOf(Get(node, {.session = Timestamp()})), "value");
  }
}

TEST_F(ReplicaReads, NothingIsSaidWhenNobodyReads) {
  const auto count = std::make_shared<int>(0);
  world_.network().SetObserver([count](const raft::PeerMessage& message, std::uint64_t) {
    const auto* call = std::get_if<raft::Call>(&message.payload);
    const auto close = static_cast<std::uint32_t>(raft::PeerMethod::kClose);
    if (call != nullptr && call->method == close) ++*count;
  });
  world_.RunFor(seconds(5));
  EXPECT_EQ(*count, 0);
  Get(follower_, {});
  world_.RunFor(seconds(1));
  EXPECT_GE(*count, 1);
  EXPECT_LE(*count, 2) << "for one read";
  *count = 0;
  world_.RunFor(seconds(5));
  EXPECT_EQ(*count, 0);
  world_.network().SetObserver(nullptr);
}

// With a learner, which is no voter's word.
class LearnerReads : public ReplicaReads {
 protected:
  explicit LearnerReads(const NodeOptions& options = Options()) : ReplicaReads(options, 1) {
    EXPECT_TRUE(world_.cluster().Start(kLearner));
    EXPECT_TRUE(world_.Await([&] { return world_.AllReady(); }));
    NodeId learner;
    EXPECT_TRUE(world_.Await([&] {
      learner = IdOf(kLearner);
      return learner && world_.node(leader_).DirectoryView()->Find(learner) != nullptr;
    }));
    const DirectoryAnswer begun = world_.Change(
        leader_, MoveCall{.group = kFirstDataGroup, .from = {}, .to = learner, .learner = true});
    EXPECT_TRUE(begun.status.ok()) << begun.status;
    EXPECT_TRUE(world_.Await([&] {
      const auto image = world_.node(leader_).DirectoryView();
      const ShardDescriptor* const shard = image->Find(kFirstDataGroup);
      return shard != nullptr && shard->learners.contains(learner);
    }));
  }
  static NodeOptions Options() {
    NodeOptions options;
    options.balance = false;
    options.election_timeout = seconds(1);
    return options;
  }
  static constexpr int kLearner = 3;
};

TEST_F(LearnerReads, ItAnswersAsAnyReplica) {
  const Timestamp seen = Put(leader_, "value");
  AwaitClosed(kLearner);
  for (const How& how :
       {How{.by = ReadBy::kConfirmed}, How{.session = seen}, How{.staleness_max = seconds(1)}}) {
    const GatewayAnswer answer = Get(kLearner, how);
    EXPECT_EQ(NodeWorld::ValueOf(answer), "value");
    EXPECT_EQ(answer.origin.node, IdOf(kLearner));
  }
}

// A learner is not in the majority that would have made another leader by now.
TEST_F(LearnerReads, ALeaderThatVotersDoNotHearClosesNothingForIt) {
  Put(leader_, "value");
  const int oracle = world_.AwaitLeader(-1, kDirectoryGroup);
  if (leader_ == oracle) {
    world_.node(leader_).TransferLeadership(kFirstDataGroup, IdOf(follower_),
                                            world_.loop().now() + seconds(5), [](const auto&) {});
    ASSERT_TRUE(world_.Await([&] { return world_.node(follower_).Leads(kFirstDataGroup); }));
    std::swap(leader_, follower_);
  }
  AwaitClosed(kLearner);
  world_.RunFor(seconds(1));
  Get(kLearner, {.staleness_max = seconds(1)});
  for (int voter = 0; voter < 3; ++voter) {
    if (voter != leader_) world_.Part(leader_, voter);
  }
  world_.RunFor(milliseconds(50));
  const auto closed = std::make_shared<int>(0);
  const auto asked = std::make_shared<int>(0);
  world_.network().SetObserver([=](const raft::PeerMessage& message, std::uint64_t) {
    const auto* call = std::get_if<raft::Call>(&message.payload);
    if (call == nullptr) return;
    *asked += call->method == static_cast<std::uint32_t>(raft::PeerMethod::kClose) ? 1 : 0;
    *closed += call->method == static_cast<std::uint32_t>(raft::PeerMethod::kClosed) ? 1 : 0;
  });
  world_.RunFor(milliseconds(800));
  EXPECT_TRUE(world_.node(leader_).Leads(kFirstDataGroup));
  EXPECT_GE(*asked, 3);
  EXPECT_EQ(*closed, 0);
  world_.network().SetObserver(nullptr);
}

class SleepyReplicaReads : public LearnerReads {
 protected:
  SleepyReplicaReads() : LearnerReads(Options()) {}
  static NodeOptions Options() {
    NodeOptions options = LearnerReads::Options();
    options.quiesce_after = milliseconds(300);
    return options;
  }
  // What the group's members say to each other meanwhile.
  int SaidWhile(const std::function<void()>& reading) {
    const auto said = std::make_shared<int>(0);
    world_.network().SetObserver([said](const raft::PeerMessage& message, std::uint64_t) {
      const auto* one = std::get_if<raft::GroupMessage>(&message.payload);
      *said += one != nullptr && one->group == kFirstDataGroup ? 1 : 0;
    });
    reading();
    world_.network().SetObserver(nullptr);
    return *said;
  }
};

TEST_F(SleepyReplicaReads, AGroupSleepsOnWhileItsTimesAreClosed) {
  Put(leader_, "value");
  for (const int node : {follower_, kLearner}) {
    const auto read_often = [&] {
      for (int i = 0; i < 50; ++i) {
        const GatewayAnswer answer = Get(node, {.staleness_max = seconds(1)});
        EXPECT_EQ(NodeWorld::ValueOf(answer), "value");
        EXPECT_EQ(answer.origin.node, IdOf(node));
        world_.RunFor(milliseconds(100));
      }
    };
    AwaitClosed(node);
    read_often();  // until it sleeps
    EXPECT_EQ(SaidWhile(read_often), 0) << "node " << node << " has woken the group";
  }
}

TEST_F(SleepyReplicaReads, AGroupSleepsOnWhileReplicasAskWhatIsTheNewest) {
  Put(leader_, "value");
  world_.RunFor(seconds(3));
  for (const int node : {follower_, kLearner}) {
    const int said = SaidWhile([&] {
      const GatewayAnswer answer = Get(node, {.by = ReadBy::kConfirmed});
      EXPECT_EQ(NodeWorld::ValueOf(answer), "value");
      EXPECT_EQ(answer.origin.node, IdOf(node));
      world_.RunFor(seconds(1));
    });
    EXPECT_LE(said, 4) << "a question, its answer, and for a learner another voter's word";
  }
}

}  // namespace
}  // namespace flotilla
