// What a transaction leaves is resolved: step by step, and behind the back of readers.

#include <gtest/gtest.h>

#include <atomic>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "tests/kv/machine.h"

namespace flotilla::kv {
namespace {

TEST(TxnResolve, ManyLocksAreResolvedInSteps) {
  Machine machine;
  const TxnId txn = machine.Begin();
  std::vector<std::string> keys;
  for (std::size_t i = 0; i < 2 * kTxnResolveMax + 500; ++i) {
    keys.push_back(Encoded("k" + std::to_string(10'000 + i)));
  }
  const std::string& anchor = keys.front();
  const auto step = [&](decltype(TxnCommand::step) one) {
    return machine.Step(kParent, {{.key = anchor, .txn = txn, .step = std::move(one)}}).front();
  };
  TxnPrepare prepare{.anchor = anchor, .valid_until_ms = 1'000'000'000'000};
  for (const std::string& key : keys) prepare.writes.push_back({.key = key, .value = "1"});
  prepare.parts = {{.first = anchor, .last = keys.back()}};
  const Timestamp commit = step(std::move(prepare)).timestamp;
  ASSERT_EQ(step(TxnDecide{.commit = commit, .valid_until_ms = 1}).timestamp, commit);
  std::uint64_t resolved = 0;
  int steps = 0;
  for (bool more = true; more; ++steps) {
    const WriteResult result = step(TxnResolve{.commit = commit, .last = keys.back()});
    resolved += result.affected;
    more = result.obstacle != nullptr;
  }
  EXPECT_EQ(resolved, keys.size());
  EXPECT_EQ(steps, 3);
  EXPECT_TRUE(machine.store().locks().empty());
}

// Its coordinator may have reported the commit, so only a look at all parts can decide it.
TEST(TxnResolve, AStagedRecordIsNotAbortedAsAnAbsentOne) {
  Machine machine;
  const TxnId txn = machine.Begin();
  const std::string anchor = Encoded("a");
  const auto step = [&](decltype(TxnCommand::step) one) {
    return machine.Step(kParent, {{.key = anchor, .txn = txn, .step = std::move(one)}}).front();
  };
  TxnPrepare prepare{.anchor = anchor, .valid_until_ms = 1'000'000'000'000};
  prepare.writes.push_back({.key = anchor, .value = "1"});
  prepare.parts = {{.first = anchor, .last = anchor}};
  const Timestamp commit = step(std::move(prepare)).timestamp;
  EXPECT_EQ(step(TxnDecide{.valid_until_ms = 1, .if_absent = true}).outcome,
            WriteOutcome::kConditionFailed);
  EXPECT_EQ(step(TxnDecide{.commit = commit, .valid_until_ms = 1}).outcome, WriteOutcome::kApplied);
}

// Which begins before all that was written, and of that there is more than one step resolves.
TEST(TxnResolve, ARangeThatWasReadIsLetGo) {
  Machine machine;
  const TxnId txn = machine.Begin();
  const std::string start = Encoded("a");
  const std::string end = Encoded("e");
  const std::vector<std::string> keys{Encoded("b"), Encoded("c"), Encoded("d")};
  const std::string value(600 << 10, 'v');
  TxnPrepare prepare{.anchor = keys.front(), .valid_until_ms = 1'000'000'000'000};
  for (const std::string& key : keys) prepare.writes.push_back({.key = key, .value = value});
  prepare.ranges.push_back({.start = start, .end = end});
  const auto step = [&](const std::string& key, decltype(TxnCommand::step) one) {
    return machine.Step(kParent, {{.key = key, .txn = txn, .step = std::move(one)}}).front();
  };
  const Timestamp commit = step(start, std::move(prepare)).timestamp;
  std::string next = start;
  for (int steps = 0; !next.empty(); ++steps) {
    ASSERT_LT(steps, 5);
    const WriteResult result = step(next, TxnResolve{.commit = commit, .last = end});
    next = result.obstacle ? result.obstacle->key : "";
  }
  EXPECT_TRUE(machine.store().locks().empty());
  for (const char* key : {"b", "c", "d"}) EXPECT_EQ(machine.Get(kParent, key), value);
}

// Whoever is told of a commit finds it, wherever its resolution is by then.
TEST(TxnResolve, ReadsOfWhatIsNotCommittedMissNothingThatIs) {
  Machine machine;
  machine.Write({.key = "k", .value = "0"});
  Store& store = machine.store();
  std::atomic<int> told{0};
  std::atomic<bool> ended{false};
  int stale = 0;
  std::thread reader([&] {
    while (!ended) {
      const int before = told;
      const auto got = store.ProvisionalGet(kDefaultKeyspace, {"k"});
      if (std::stoi(got->front().value) < before) ++stale;
      const int then = told;
      const auto page = store.ProvisionalScan({.start = "k"});
      if (std::stoi(page->rows.front().value) < then) ++stale;
    }
  });
  const std::string key = Encoded("k");
  for (int i = 1; i <= 10'000; ++i) {
    const TxnId txn = machine.Begin();
    const auto step = [&](decltype(TxnCommand::step) one) {
      return machine.Step(kParent, {{.key = key, .txn = txn, .step = std::move(one)}}).front();
    };
    const std::string value = std::to_string(i);
    TxnPrepare prepare{.anchor = key, .valid_until_ms = 1'000'000'000'000};
    prepare.writes.push_back({.key = key, .value = value});
    prepare.parts = {{.first = key, .last = key}};
    const Timestamp commit = step(std::move(prepare)).timestamp;
    told = i;
    step(TxnDecide{.commit = commit, .valid_until_ms = 1});
    step(TxnResolve{.commit = commit, .last = key});
  }
  ended = true;
  reader.join();
  EXPECT_EQ(stale, 0);
}

TEST(TxnResolve, APrepareThatComesAgainAfterwardsHidesNothingNewer) {
  Machine machine;
  const TxnId txn = machine.Begin();
  const std::string anchor = Encoded("a");
  const std::string key = Encoded("k");
  const auto step = [&](decltype(TxnCommand::step) one) {
    return machine.Step(kParent, {{.key = key, .txn = txn, .step = std::move(one)}}).front();
  };
  TxnPrepare prepare{.isolation = Isolation::kReadCommitted,
                     .anchor = anchor,
                     .part = 1,
                     .valid_until_ms = 1'000'000'000'000};
  prepare.writes.push_back({.key = key, .value = "old"});
  const TxnResolve resolve{.commit = step(prepare).timestamp, .last = key};
  step(resolve);
  machine.Write(Put("k", "new"));
  ASSERT_EQ(step(prepare).outcome, WriteOutcome::kApplied);
  Store& store = machine.store();
  std::optional<Obstacle> of_get;
  std::optional<Obstacle> of_scan;
  EXPECT_FALSE(store.ProvisionalGet(kDefaultKeyspace, {"k"}, &of_get).ok());
  EXPECT_FALSE(store.ProvisionalScan({.start = "k"}, &of_scan).ok());
  EXPECT_TRUE(of_get && of_scan) << "they wait for it";
  step(resolve);
  EXPECT_EQ(store.ProvisionalGet(kDefaultKeyspace, {"k"})->front().value, "new");
}

// A look into every table for each key would hold up the group for seconds.
TEST(TxnResolve, ReadsNoOldVersionsFromDisk) {
  StoreOptions options;
  options.memtable_bytes = 1 << 20;  // nothing is flushed by itself
  Machine machine(options);
  const std::string value(1 << 10, 'v');
  std::vector<std::string> keys;
  for (int i = 100; i < 300; ++i) {
    machine.Write(Put(std::to_string(i), value));
    keys.push_back(Encoded(std::to_string(i)));
  }
  machine.store().Flush([](const StatusOr<raft::Index>&) {});
  machine.Kill();
  const TxnId txn = machine.Begin();
  const auto step = [&](decltype(TxnCommand::step) one) {
    return machine.Step(kParent, {{.key = keys[0], .txn = txn, .step = std::move(one)}}).front();
  };
  TxnPrepare prepare{.isolation = Isolation::kReadCommitted,
                     .anchor = keys[0],
                     .valid_until_ms = 1'000'000'000'000};
  for (const std::string& key : keys) prepare.writes.push_back({.key = key, .value = "new"});
  const Timestamp commit = step(std::move(prepare)).timestamp;
  int reads = 0;
  machine.disk().SetObserver(
      [&](const sim::DiskCall& call) { reads += call.operation == sim::DiskOperation::kRead; });
  step(TxnResolve{.commit = commit, .last = keys.back()});
  machine.disk().SetObserver(nullptr);
  EXPECT_EQ(reads, 0);
  EXPECT_EQ(machine.Get(kParent, "299"), "new");
}

}  // namespace
}  // namespace flotilla::kv
