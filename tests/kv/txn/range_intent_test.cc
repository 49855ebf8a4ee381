// A transaction deletes a range with one intent, which is resolved in steps.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "tests/kv/machine.h"

namespace flotilla::kv {
namespace {

using testing::ElementsAre;

// It has the keys k100 to k119, and deletes those from k105 up to k115, three in a step.
class RangeIntentTest : public testing::Test {
 protected:
  RangeIntentTest() {
    for (int i = 0; i < 20; ++i) machine_.Write(Put(Key(i), "old"));
    txn_ = machine_.Begin();
    prepare_.deletions = {{.start = start_, .end = end_, .step_bytes = 3 * 128}};
  }

  TxnCommand Command(decltype(TxnCommand::step) step) const {
    return {.key = start_, .txn = txn_, .step = std::move(step)};
  }
  WriteResult Step(decltype(TxnCommand::step) step) {
    return machine_.Step(kParent, {Command(std::move(step))}).front();
  }
  Timestamp Prepare() {
    const WriteResult prepared = Step(prepare_);
    EXPECT_EQ(prepared.outcome, WriteOutcome::kApplied);
    return prepared.timestamp;
  }
  // Returns the number of steps.
  int Resolve(Timestamp commit, GroupId group = kParent, const std::string& first = "") {
    TxnCommand command = Command(TxnResolve{.commit = commit, .last = end_});
    if (!first.empty()) command.key = first;
    for (int steps = 1; steps < 20; ++steps) {
      const WriteResult result = machine_.Step(group, {command}).front();
      if (result.obstacle == nullptr || result.obstacle->key != command.key) return steps;
    }
    return -1;
  }
  // The numbers of the keys that are gone.
  std::vector<int> Deleted() {
    std::vector<int> deleted;
    for (int i = 0; i < 20; ++i) {
      if (!machine_.Get(machine_.Holder(Key(i)), Key(i))) deleted.push_back(i);
    }
    return deleted;
  }
  bool Blocks(ScanRequest request) {
    std::optional<Obstacle> obstacle;
    return !machine_.store().Scan(request, &obstacle).ok() && obstacle.has_value();
  }

  Machine machine_;
  TxnId txn_;
  const std::string start_ = Encoded(Key(5));
  const std::string end_ = Encoded(Key(15));
  TxnPrepare prepare_{.anchor = start_, .valid_until_ms = 1'000'000'000'000};
};

TEST_F(RangeIntentTest, DeletesItsKeysInStepsAtOneTimestamp) {
  const Timestamp commit = Prepare();
  EXPECT_EQ(Resolve(commit), 4);
  EXPECT_TRUE(machine_.store().locks().empty());
  EXPECT_THAT(Deleted(), ElementsAre(5, 6, 7, 8, 9, 10, 11, 12, 13, 14));
  EXPECT_EQ(machine_.store().Scan({.as_of = commit.Previous()})->rows.size(), 20);
  EXPECT_EQ(machine_.store().Scan({.as_of = commit})->rows.size(), 10);
}

TEST_F(RangeIntentTest, AnAbortDeletesNothing) {
  Prepare();
  EXPECT_EQ(Resolve(Timestamp()), 1);
  EXPECT_TRUE(machine_.store().locks().empty());
  EXPECT_THAT(Deleted(), ElementsAre());
}

TEST_F(RangeIntentTest, ReadsWaitUntilAllOfItIsResolvedEvenAfterARestart) {
  const Timestamp commit = Prepare();
  Step(TxnResolve{.commit = commit, .last = end_});
  machine_.Kill();
  ASSERT_TRUE(machine_.Replay(kParent).ok());
  const Locks& locks = machine_.store().locks();
  EXPECT_EQ(locks.CompleteUpTo(), commit.Previous());
  for (int i = 0; i < 20; ++i)
    EXPECT_EQ(locks.IntentOn(Encoded(Key(i)), commit).has_value(), i >= 5 && i < 15) << i;
  EXPECT_TRUE(Blocks({.start = Key(9), .as_of = commit}));
  EXPECT_TRUE(Blocks({.end = Key(9), .reverse = true, .as_of = commit}));
  EXPECT_FALSE(Blocks({.start = Key(9), .as_of = commit.Previous()}));
  EXPECT_FALSE(Blocks({.start = Key(15), .as_of = commit}));
  EXPECT_EQ(Resolve(commit), 3);
}

TEST_F(RangeIntentTest, WritesAndPreparesWaitForIt) {
  Prepare();
  EXPECT_EQ(machine_.Write(Put(Key(9) + "new", "")).outcome, WriteOutcome::kLocked);
  EXPECT_EQ(machine_.Write(DeleteRange(Key(0), Key(6))).outcome, WriteOutcome::kLocked);
  EXPECT_EQ(machine_.Write(Put(Key(15), "")).outcome, WriteOutcome::kApplied);
  txn_ = machine_.Begin();
  EXPECT_EQ(Step(prepare_).outcome, WriteOutcome::kLocked);
  prepare_.deletions.clear();
  prepare_.checks = {{.key = start_}};
  EXPECT_EQ(Step(prepare_).outcome, WriteOutcome::kLocked);
  prepare_.checks.clear();
  prepare_.ranges = {{.start = start_, .end = end_}};
  EXPECT_EQ(Step(prepare_).outcome, WriteOutcome::kLocked);
}

TEST_F(RangeIntentTest, ItWaitsForTheLocksOfOthers) {
  const std::string key = Encoded(Key(9));
  TxnPrepare other{.anchor = key, .valid_until_ms = 1'000'000'000'000, .checks = {{.key = key}}};
  machine_.Step(kParent, {{.key = key, .txn = machine_.Begin(), .step = std::move(other)}});
  EXPECT_EQ(Step(prepare_).outcome, WriteOutcome::kLocked);
}

TEST_F(RangeIntentTest, TheTransactionsOwnPutsRemain) {
  const std::string early = Encoded(Key(6));
  const std::string late = Encoded(Key(13));
  prepare_.writes = {{.key = early, .value = "new"}};
  prepare_.ranges = {{.start = start_, .end = end_}};
  Prepare();
  TxnPrepare second{.anchor = start_, .part = 1, .valid_until_ms = 1'000'000'000'000};
  second.writes = {{.key = late, .value = "new"}};
  const Timestamp commit =
      machine_.Step(kParent, {{.key = late, .txn = txn_, .step = second}}).front().timestamp;
  for (int i = 0; i < 3; ++i) Step(TxnRelease{.commit = commit, .last = end_});
  EXPECT_EQ(Step(TxnFence{}).outcome, WriteOutcome::kApplied);
  EXPECT_EQ(Resolve(commit), 1);
  EXPECT_THAT(Deleted(), ElementsAre(5, 7, 8, 9, 10, 11, 12, 14));
  EXPECT_EQ(machine_.Get(kParent, Key(13)), "new");
}

TEST_F(RangeIntentTest, ARepeatedPrepareDeletesNoLaterWrite) {
  const Timestamp commit = Prepare();
  Resolve(commit);
  machine_.Write(Put(Key(7), "later"));
  Prepare();
  Resolve(commit);
  EXPECT_EQ(machine_.Get(kParent, Key(7)), "later");
}

TEST_F(RangeIntentTest, ARepeatedPrepareDoesNotExposeAHalfResolvedRange) {
  const std::string first = Encoded(Key(0));
  prepare_.writes = {{.key = first, .value = "new"}};
  const auto step = [&](decltype(TxnCommand::step) one) {
    return machine_.Step(kParent, {{.key = first, .txn = txn_, .step = std::move(one)}}).front();
  };
  prepare_.isolation = Isolation::kReadCommitted;
  const Timestamp commit = step(prepare_).timestamp;
  step(TxnResolve{.commit = commit, .last = end_});
  EXPECT_GT(step(prepare_).timestamp, commit);
  EXPECT_TRUE(Blocks({.start = Key(12), .as_of = commit}));
}

TEST_F(RangeIntentTest, EachHalfOfASplitResolvesItsOwnKeys) {
  const Timestamp commit = Prepare();
  Step(TxnResolve{.commit = commit, .last = end_});
  machine_.Control(kParent, SplitAt(Key(10)));
  EXPECT_EQ(Resolve(commit, kChild, Encoded(Key(10))), 2);
  EXPECT_TRUE(machine_.store(kChild).locks().empty());
  machine_.Write(kChild, Put(Key(12), "later"));
  machine_.Control(kParent, machine_.FreezeFor(kChild));
  machine_.Remove(kChild);
  EXPECT_EQ(Resolve(commit), 1);
  EXPECT_THAT(Deleted(), ElementsAre(5, 6, 7, 8, 9, 10, 11, 13, 14));
}

// One replica still has the puts in its batch when it resolves, and the other has written them.
TEST_F(RangeIntentTest, ReplicasAgreeOnEachStepHoweverTheyBatchEntries) {
  machine_.Write(Put(Key(12), "newer"));
  machine_.Write(Put(Key(6), "newer"));
  const Timestamp commit = Prepare();
  for (int step = 0; step < 4; ++step) {
    Step(TxnResolve{.commit = commit, .last = end_});
    for (const std::size_t batch : {2, 3, 5, 100}) {
      Machine other;
      other.TakeLogs(machine_);
      ASSERT_TRUE(other.Replay(kParent, batch).ok());
      EXPECT_EQ(other.Hash(), machine_.Hash()) << step << " " << batch;
    }
  }
}

TEST(RangeIntentFormat, TheRowOfClusterVersion20StaysReadable) {
  const std::string row("\x09\0\0\0\0\0\0\0\x08\x02\x03\x01x\x07\x01z\x01n", 18);
  const RangeIntent expected{.end = "z",
                             .next = "n",
                             .step_bytes = 7,
                             .holder = {.anchor = "x",
                                        .part = 2,
                                        .coordinator = NodeId(3),
                                        .prepared = Timestamp(9),
                                        .valid_until_ms = 8}};
  RangeIntent decoded;
  ASSERT_TRUE(DecodeRangeIntent(row, decoded));
  EXPECT_EQ(decoded, expected);
  EXPECT_EQ(EncodeRangeIntent(expected), row);
}

TEST_F(RangeIntentTest, ItsCommandKeepsItsFieldsAndNeedsTwoPhases) {
  const std::string bytes = EncodeTxnCommand(Command(prepare_));
  TxnCommand decoded;
  ASSERT_TRUE(DecodeTxnCommand(bytes, decoded).ok());
  EXPECT_EQ(std::get<TxnPrepare>(decoded.step), prepare_);
  prepare_.one_phase = true;
  EXPECT_FALSE(DecodeTxnCommand(EncodeTxnCommand(Command(prepare_)), decoded).ok());
}

}  // namespace
}  // namespace flotilla::kv
