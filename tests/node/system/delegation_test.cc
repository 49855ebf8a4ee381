// Contended writes that the directory's leader coordinates for all nodes.
#include <gtest/gtest.h>

#include <algorithm>
#include <set>
#include <string>
#include <vector>

#include "shard/request/answers.h"
#include "tests/node/system/transacting.h"

namespace flotilla {
namespace {

class Delegation : public Transacting {
 protected:
  Delegation() {
    keyspace_ = Make({.name = "t", .split_keys = {"c", "e", "g", "i", "k"}});
    PutPlain("a", "0");
    delegate_ = world_.AwaitLeader(-1, kDirectoryGroup);
    sender_ = (delegate_ + 1) % 3;
  }

  // If "a" is `from`, it sets "a" and "z" to `to`. Otherwise it reads "a".
  kv::CommandView Swap(std::string_view from, std::string_view to) {
    const kv::Branch passed(0, true);
    const kv::Comparison is_from{
        .keys = {"a"}, .field = kv::Comparison::Field::kValue, .value = from};
    return {.keyspace = keyspace_,
            .session = {.client = ClientId(7), .sequence = ++sequence_},
            .ops = {{.key = "a", .value = to, .branch = passed},
                    {.key = "z", .value = to, .branch = passed}},
            .predicates = {{.comparisons = {is_from}}},
            .reads = {{kv::Branch(0, false), "a"}}};
  }
  NodeWorld::Answer Delegate(const kv::CommandView& command) {
    return world_.Begin(sender_,
                        WriteCall{Bytes(kv::EncodeCommand(command)), ForDelegation(nullptr)});
  }
  kv::WriteResult ResultOf(const NodeWorld::Answer& write) {
    const GatewayAnswer answer = world_.Wait(write);
    EXPECT_EQ(answer.status, absl::OkStatus());
    return answer.status.ok() ? std::get<kv::WriteResult>(answer.result) : kv::WriteResult();
  }
  Txn Hold(const std::string& key) {
    Txn holder = Begin(sender_, {.locking = Locking::kPessimistic});
    Put(holder, key, "held");
    return holder;
  }

  int delegate_ = 0;
  int sender_ = 0;
  std::uint64_t sequence_ = 0;
};

TEST_F(Delegation, ABranchSeesEarlierWritesAndItsSessionRemembersIt) {
  const Txn holder = Hold("z");
  const auto winner = Delegate(Swap("0", "1"));
  world_.RunFor(std::chrono::milliseconds(50));
  const kv::CommandView late = Swap("0", "2");
  const auto loser = Delegate(late);
  world_.RunFor(std::chrono::milliseconds(50));
  holder->RollBack();
  const kv::WriteResult lost = ResultOf(loser);
  EXPECT_TRUE(lost.HasFailed(0));
  EXPECT_EQ(lost.timestamp, ResultOf(winner).timestamp + 1);
  ASSERT_NE(lost.reads, nullptr);
  EXPECT_EQ(lost.reads->at(0).value, "1");
  EXPECT_EQ(lost.reads->at(0).version, ResultOf(winner).timestamp);
  PutPlain("a", "0");
  const kv::WriteResult again = ResultOf(Delegate(late));
  EXPECT_TRUE(again.HasFailed(0));
  EXPECT_EQ(again.timestamp, lost.timestamp);
  EXPECT_EQ(Read("z"), "1");
}

TEST_F(Delegation, AWriteThatWasHandedBackNeverTakesEffect) {
  kv::CommandView command = Swap("", "1");
  const Timestamp future = Begin(0)->start() + TimestampAt(std::chrono::seconds(2)).value();
  command.predicates[0].comparisons = {{.keys = {"a"},
                                        .orders = kv::Comparison::kLess,
                                        .number = static_cast<std::int64_t>(future.value())}};
  EXPECT_TRUE(IsTooLargeForOneEntry(world_.Wait(Delegate(command)).status));
  world_.RunFor(std::chrono::seconds(3));
  EXPECT_TRUE(IsTooLargeForOneEntry(world_.Wait(Delegate(command)).status));
  EXPECT_EQ(Read("a"), "0");
}

TEST_F(Delegation, WritesTakeEffectOnceWheneverTheDelegateDies) {
  world_.network().SetWeather(
      {.latency_min = std::chrono::milliseconds(2), .latency_max = std::chrono::milliseconds(2)});
  for (int round = 0; round < 20; ++round) {
    SCOPED_TRACE(round);
    delegate_ = world_.AwaitLeader(-1, kDirectoryGroup);
    sender_ = (delegate_ + 1) % 3;
    std::vector<NodeWorld::Answer> writes(100);
    for (auto& write : writes)
      write = Delegate(Swap(std::to_string(round), std::to_string(round + 1)));
    world_.RunFor(std::chrono::milliseconds(2 * round));
    world_.cluster().Crash(delegate_);
    const MonoTime soon = Soon(std::chrono::milliseconds(1'500));
    EXPECT_EQ(
        std::ranges::count_if(writes, [&](const auto& one) { return !ResultOf(one).HasFailed(0); }),
        1);
    EXPECT_LT(world_.loop().now(), soon);
    world_.cluster().Start(delegate_);
    ASSERT_TRUE(world_.Await([&] { return world_.AllReady(); }));
    world_.RunFor(std::chrono::seconds(1));
  }
}

TEST_F(Delegation, AResentPutLearnsThatItsLeaseIsMissing) {
  const WriteGuards guards{.leases = {LeaseId(5)}};
  const auto write = world_.Begin(
      sender_, WriteCall{Bytes(kv::EncodeCommand(Swap("0", "1"))), ForDelegation(&guards)});
  world_.cluster().Crash(delegate_);
  EXPECT_EQ(ReasonOf(world_.Wait(write).status), Reason::kLeaseNotFound);
}

TEST_F(Delegation, ItDoesNotDeadlockWithATransactionThatLocksInOrder) {
  const Txn holder = Hold("a");
  const auto write = Delegate(Swap("held", "1"));
  world_.RunFor(std::chrono::milliseconds(100));
  const MonoTime before_detection = Soon(std::chrono::milliseconds(20));
  Put(holder, "z", "held");
  EXPECT_LT(world_.loop().now(), before_detection);
  EXPECT_EQ(CommitReason(holder), "OK");
  EXPECT_FALSE(ResultOf(write).HasFailed(0));
}

TEST_F(Delegation, ANodeRunsWhatAnOverloadedDelegateRefuses) {
  const Txn holder = Hold("a");
  std::vector<NodeWorld::Answer> writes(2'100);
  for (auto& write : writes)
    write = world_.Begin(sender_, Puts(keyspace_, {{"a", "1"}, {"z", "1"}}));
  world_.RunFor(std::chrono::milliseconds(100));
  EXPECT_EQ(ReasonOf(world_.Wait(Delegate(Swap("0", "1"))).status), Reason::kOverloaded);
  holder->RollBack();
  std::set<Timestamp> commits;
  for (const auto& write : writes) commits.insert(ResultOf(write).timestamp);
  EXPECT_EQ(commits.size(), writes.size());
}

TEST_F(Delegation, AWriteWaitsForOneRoundHoweverManyNodesAndShardsThereAre) {
  constexpr Duration kRoundTrip = std::chrono::milliseconds(60);
  world_.network().SetWeather({.latency_min = kRoundTrip / 2, .latency_max = kRoundTrip / 2});
  world_.RunFor(std::chrono::seconds(5));
  for (int round = 0; round < 5; ++round) {
    const MonoTime begun = world_.loop().now();
    std::vector<NodeWorld::Answer> writes(6);
    for (int node = 0; auto& write : writes) {
      write = world_.Begin(
          node++ % 3,
          Puts(keyspace_, {{"a", ""}, {"c", ""}, {"e", ""}, {"g", ""}, {"i", ""}, {"k", ""}}));
    }
    for (const auto& write : writes) ResultOf(write);
    EXPECT_LE((world_.loop().now() - begun) / kRoundTrip, round == 0 ? 20 : 8) << round;
  }
}

TEST_F(Delegation, TheCommitOfADeadDelegateIsRecoveredInAllShardsTogether) {
  constexpr Duration kRoundTrip = std::chrono::milliseconds(150);
  world_.network().SetWeather({.latency_min = kRoundTrip / 2, .latency_max = kRoundTrip / 2});
  for (int phase = 0; phase < 8; ++phase) {
    world_.RunFor(std::chrono::seconds(10));
    delegate_ = world_.AwaitLeader(-1, kDirectoryGroup);
    sender_ = (delegate_ + 1) % 3;
    std::vector<NodeWorld::Answer> writes(2);
    for (auto& write : writes) {
      kv::CommandView command = Swap("0", "0");
      for (const char* key : {"c", "e", "g", "i"}) command.ops.push_back({.key = key});
      write = world_.Begin(sender_,
                           WriteCall{Bytes(kv::EncodeCommand(command)), ForDelegation(nullptr)},
                           std::chrono::seconds(15));
      world_.RunFor(phase * kRoundTrip / 2);
    }
    world_.cluster().Crash(delegate_);
    const MonoTime crashed = world_.loop().now();
    for (const auto& write : writes) ResultOf(write);
    EXPECT_LE((world_.loop().now() - crashed) / kRoundTrip, 21) << phase;
    world_.cluster().Start(delegate_);
  }
}

}  // namespace
}  // namespace flotilla
