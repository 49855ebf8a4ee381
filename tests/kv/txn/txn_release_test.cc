// Combined prepares, and parts that are released before their transaction is decided.

#include <gtest/gtest.h>

#include <string>
#include <utility>

#include "kv/format/combined_writes.h"
#include "tests/kv/machine.h"

namespace flotilla::kv {
namespace {

class TxnParts : public testing::Test {
 protected:
  static constexpr std::uint64_t kValidUntilMs = 1'000'000'000'000;

  WriteResult Step(const std::string& key, decltype(TxnCommand::step) step,
                   GroupId group = kParent) {
    return machine_.Step(group, {{.key = key, .txn = txn_, .step = std::move(step)}}).front();
  }
  TxnPrepare PrepareOf(const std::string& key, std::uint32_t part) const {
    return {.anchor = anchor_,
            .part = part,
            .valid_until_ms = kValidUntilMs,
            .writes = {{.key = key, .value = "1"}}};
  }
  TxnPrepare CombinedOf(std::uint32_t requests) {
    list_.clear();
    AppendCombinedWrite(list_, {.position = 0, .kind = CombinedWrite::Kind::kPut, .value = "old"});
    AppendCombinedWrite(list_, {.position = 1, .kind = CombinedWrite::Kind::kDelete});
    AppendCombinedWrite(
        list_,
        {.position = 3, .kind = CombinedWrite::Kind::kPut, .value = "new", .session = Numbered(1)});
    TxnPrepare prepare = PrepareOf(key_, 1);
    prepare.combined = requests;
    prepare.writes.front().value = list_;
    return prepare;
  }
  GroupId SplitAndRestart() {
    machine_.Control(kParent, SplitAt("c"));
    EXPECT_TRUE(machine_.OpenAll().ok());
    machine_.Kill();
    EXPECT_TRUE(machine_.Replay(kParent).ok());
    return machine_.Holder("k");
  }

  Machine machine_;
  const TxnId txn_ = machine_.Begin();
  const std::string anchor_ = Encoded("a");
  const std::string key_ = Encoded("k");
  std::string list_;
};

TEST_F(TxnParts, AReceiptBlocksNothingAndProvesThePrepareUntilItIsResolved) {
  const Timestamp commit = Step(key_, PrepareOf(key_, 1)).timestamp + 5;
  Step(key_, TxnRelease{commit, 1, key_});
  EXPECT_EQ(machine_.Get(kParent, "k"), "1");
  EXPECT_EQ(machine_.Write(Put("k", "2")).outcome, WriteOutcome::kApplied);
  const GroupId group = SplitAndRestart();
  EXPECT_EQ(Step(key_, TxnFence{1, kValidUntilMs}, group).timestamp, commit);
  EXPECT_EQ(Step(key_, PrepareOf(key_, 1), group).timestamp, commit);
  EXPECT_EQ(machine_.store(group).locks().Holders(9).size(), 1U);
  Step(key_, TxnResolve{commit, key_}, group);
  Step(key_, TxnRelease{commit, 1, key_}, group);
  EXPECT_FALSE(machine_.store(group).locks().in_use());
  EXPECT_EQ(machine_.Get(group, "k"), "2");
}

TEST_F(TxnParts, AReleaseLeavesTheLocksOfOtherPartsInItsSpan) {
  const std::string next = Encoded("l");
  Step(key_, PrepareOf(key_, 1));
  const Timestamp commit = Step(next, PrepareOf(next, 2)).timestamp;
  Step(key_, TxnRelease{commit, 1, next});
  EXPECT_EQ(Step(next, TxnFence{2, kValidUntilMs}).outcome, WriteOutcome::kApplied);
}

TEST_F(TxnParts, ACombinedIntentBecomesVersionsAndSessionResults) {
  const Timestamp commit = Step(key_, CombinedOf(4)).timestamp;
  const GroupId group = SplitAndRestart();
  EXPECT_EQ(machine_.Write(group, Put("k", "again"), Numbered(1)).outcome, WriteOutcome::kLocked);
  Step(key_, TxnResolve{commit, key_}, group);
  EXPECT_EQ(machine_.Write(group, Put("k", "again"), Numbered(1)).timestamp, commit + 3);
  std::string history;
  const HistoryPage page = machine_.store(group).History({.key = "k"}).value();
  for (const HistoryVersion& one : page.versions) {
    history += std::to_string(one.timestamp.value() - commit.value()) + one.value + " ";
  }
  EXPECT_EQ(history, "3new 1 0old ");
}

TEST_F(TxnParts, ACombinedPrepareTakesATimestampForEachRequest) {
  TxnPrepare prepare = CombinedOf(9);
  prepare.one_phase = true;
  const auto results = machine_.Step(
      kParent, {{key_, txn_, prepare}, {anchor_, machine_.Begin(), PrepareOf(anchor_, 0)}});
  EXPECT_EQ(results[1].timestamp, results[0].timestamp + 9);
  EXPECT_EQ(machine_.Get(kParent, "k"), "new");
}

TEST_F(TxnParts, MalformedListsAreRefused) {
  const auto decodes = [&](const TxnPrepare& prepare) {
    TxnCommand command;
    return DecodeTxnCommand(EncodeTxnCommand({key_, txn_, prepare}), command).ok();
  };
  EXPECT_TRUE(decodes(CombinedOf(4)));
  EXPECT_FALSE(decodes(CombinedOf(3)));
  EXPECT_FALSE(decodes(CombinedOf(kCombinedRequestsMax + 1)));
  EXPECT_TRUE(DecodeCombinedWrites(list_ + list_).empty());
  EXPECT_TRUE(DecodeCombinedWrites(list_.substr(0, list_.size() - 1)).empty());
}

}  // namespace
}  // namespace flotilla::kv
