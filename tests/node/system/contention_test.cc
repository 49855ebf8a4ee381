// Requests that contend for keys: one-shot transactions, and writes of keys that others read.

#include <gtest/gtest.h>

#include <algorithm>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "shard/local/local_client.h"
#include "shard/txn/one_shot_runner.h"
#include "tests/node/system/transacting_by_hand.h"

namespace flotilla {
namespace {

class Contention : public TransactingByHand {
 protected:
  using Result = std::shared_ptr<std::optional<StatusOr<OneShotResult>>>;

  Result Start(int node, OneShotTxn plan) {
    auto slot = std::make_shared<std::optional<StatusOr<OneShotResult>>>();
    Node* const host = &world_.node(node);
    timers_.push_back(world_.cluster().process(node)->NewStrand("one-shot"));
    OneShotRunner::Start({.transactions = &host->transactions(),
                          .gateway = &host->gateway(),
                          .timers = timers_.back().get(),
                          .clock = &host->local_client().clock(),
                          .image = [host] { return host->DirectoryView(); }},
                         std::move(plan), Soon(), Random(timers_.size()),
                         [slot](StatusOr<OneShotResult> result) { *slot = std::move(result); });
    return slot;
  }
  TxnMutation PutOf(const std::string& key, const std::string& value) const {
    return {.keyspace = keyspace_, .key = key, .value = value};
  }
  OneShotTxn::Get GetOf(const std::string& key) const { return {keyspace_, key}; }

  // Each of many transactions replaces "a" and `other`, and returns what they had before. Checks
  // that they form one chain, and returns how long they took.
  Duration SwapTogether(const std::string& other, int count) {
    const MonoTime begun = world_.loop().now();
    std::vector<Result> started;
    for (int i = 0; i < count; ++i) {
      const std::string value = std::to_string(i);
      started.push_back(Start(
          i % 3, {.compare = {},
                  .success = {GetOf("a"), GetOf(other), PutOf("a", value), PutOf(other, value)},
                  .failure = {},
                  .fence = {}}));
    }
    std::map<Timestamp, std::pair<kv::GetResult, std::string>> swaps;
    for (int i = 0; i < count; ++i) {
      const StatusOr<OneShotResult> result = Wait(started[static_cast<std::size_t>(i)]);
      EXPECT_TRUE(result.ok()) << result.status();
      if (!result.ok()) continue;
      EXPECT_EQ(result->results.at(0).value, result->results.at(1).value);
      swaps[result->timestamp] = {result->results.at(0), std::to_string(i)};
    }
    Timestamp last_commit;
    for (std::string last; const auto& [timestamp, swap] : swaps) {
      EXPECT_EQ(swap.first.value, std::exchange(last, swap.second));
      if (last_commit) EXPECT_EQ(swap.first.version, last_commit);
      last_commit = timestamp;
    }
    return world_.loop().now() - begun;
  }

  // The second part of a transaction that has only read "a" in the first shard.
  NodeWorld::Answer BeginReading(const Txn& txn) {
    const std::string key = kv::EncodeKey(keyspace_, "a");
    const std::string anchor = kv::EncodeKey(keyspace_, "z");
    const kv::TxnPrepare prepare{.anchor = anchor,
                                 .part = 1,
                                 .valid_until_ms = MillisecondsOf(txn->start()) + 60'000,
                                 .checks = {{.key = key}}};
    return world_.Begin(0, WriteCall{.command = Bytes(kv::EncodeTxnCommand(
                                         {.key = key, .txn = txn->id(), .step = prepare}))});
  }

  std::vector<std::unique_ptr<Strand>> timers_;
};

TEST_F(Contention, OneShotsInOneShardShareTheirLogEntries) {
  MakeTwoShards();
  PutPlain("a", "");
  const Duration one = SwapTogether("b", 1);
  PutPlain("a", "");
  PutPlain("b", "");
  EXPECT_LT(SwapTogether("b", 500), 10 * one);
}

TEST_F(Contention, OneShotsAcrossShardsShareTheirCommits) {
  MakeTwoShards();
  PutPlain("a", "");
  EXPECT_LT(InSeconds(SwapTogether("z", 500)), 1);
}

TEST_F(Contention, OneShotsAcrossShardsEndInTimeOnSlowDisks) {
  MakeTwoShards();
  for (int node = 0; node < 3; ++node) {
    world_.cluster().SetSyncTime(node, std::chrono::milliseconds(100));
  }
  PutPlain("a", "");
  SwapTogether("z", 60);
}

TEST_F(Contention, AWriteAmongOthersWaitsForTwoSlowSyncsAtMost) {
  for (int node = 0; node < 3; ++node) {
    world_.cluster().SetSyncTime(node, std::chrono::milliseconds(200));
  }
  std::vector<NodeWorld::Answer> writes;
  for (std::size_t i = 0; i < 150; ++i) {
    writes.push_back(world_.Begin(0, Puts(keyspace_, {{"a", "1"}})));
    world_.RunFor(std::chrono::milliseconds(45));
    // The oracle's window has adapted by then.
    if (i >= 100) EXPECT_TRUE(writes[i - 9]->has_value()) << i;
  }
}

TEST_F(Contention, AOneShotReadsItsOwnWritesInEitherBranch) {
  MakeTwoShards();
  PutPlain("a", "old");
  for (const char* expected : {"other", "old"}) {
    const std::vector<OneShotTxn::Operation> list{
        GetOf("a"), PutOf("b", expected), GetOf("b"),
        TxnMutation{.keyspace = keyspace_, .deletes = true, .key = "b"}, GetOf("b")};
    const StatusOr<OneShotResult> result =
        Wait(Start(1, {.compare = {{keyspace_, "a", kv::ConditionKind::kValueIs, {}, expected}},
                       .success = list,
                       .failure = list,
                       .fence = {}}));
    ASSERT_TRUE(result.ok()) << result.status();
    EXPECT_EQ(result->succeeded, std::string(expected) == "old");
    ASSERT_EQ(result->results.size(), 3U);
    EXPECT_EQ(result->results[0].value, "old");
    EXPECT_EQ(result->results[1].value, expected);
    EXPECT_FALSE(result->results[2].found);
  }
}

TEST_F(Contention, AOneShotWithALargeResultRunsAsATransaction) {
  MakeTwoShards();
  const std::string large(kv::kBranchReadBytesMax + 1, 'v');
  PutPlain("a", large);
  const StatusOr<OneShotResult> result = Wait(Start(
      1, {.compare = {}, .success = {GetOf("a"), PutOf("a", "1")}, .failure = {}, .fence = {}}));
  ASSERT_TRUE(result.ok()) << result.status();
  EXPECT_EQ(result->results.at(0).value, large);
  EXPECT_EQ(Read("a"), "1");
}

TEST_F(Contention, LaterReadersQueueBehindAWrite) {
  MakeTwoShards();
  // The later reader is the older transaction, so it waits for as long as it takes.
  const Txn later = Begin(0);
  const Txn first = Begin(0);
  ASSERT_TRUE(world_.Wait(BeginReading(first)).status.ok());
  const NodeWorld::Answer write = world_.Begin(0, Puts(keyspace_, {{"a", "1"}}));
  world_.RunFor(std::chrono::milliseconds(30));
  const NodeWorld::Answer overtaker = BeginReading(later);
  world_.RunFor(std::chrono::milliseconds(30));
  EXPECT_FALSE(overtaker->has_value());
  const std::string key = kv::EncodeKey(keyspace_, "a");
  ASSERT_TRUE(Take(0, first->id(), key, kv::TxnResolve{.last = key}).status.ok());
  EXPECT_TRUE(world_.Wait(write).status.ok());
  EXPECT_EQ(ReasonOf(world_.Wait(overtaker).status), Reason::kTxnConflict);
}

}  // namespace
}  // namespace flotilla
