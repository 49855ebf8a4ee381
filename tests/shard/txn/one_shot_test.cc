#include "shard/txn/one_shot.h"

#include <gtest/gtest.h>

#include "kv/format/command.h"

namespace flotilla {
namespace {

OneShotTxn SwapOf(const std::string& key) {
  TxnMutation put;
  put.key = key;
  put.value = "new";
  OneShotTxn txn;
  txn.compare.push_back({.key = key, .kind = kv::ConditionKind::kValueIs, .value = "old"});
  txn.success.emplace_back(put);
  return txn;
}

TEST(OneShotTxn, ACopyOwnsTheValueThatItCompares) {
  auto original = std::make_unique<OneShotTxn>(SwapOf("a"));
  const OneShotTxn copy = *original;
  original.reset();
  EXPECT_TRUE(copy.compare[0].HoldsFor({.found = true, .value = "old"}));
  EXPECT_FALSE(copy.compare[0].HoldsFor({.found = true, .value = "other"}));
  EXPECT_FALSE(copy.compare[0].HoldsFor({}));
}

TEST(OneShotTxn, AComparedKeyThatIsWrittenBecomesAConditionalWrite) {
  const Bytes encoded = AsOneWrite(SwapOf("a")).value_or(Bytes());
  kv::CommandView command;
  ASSERT_TRUE(kv::DecodeCommand(encoded.view(), command).ok());
  ASSERT_EQ(command.ops.size(), 1U);
  EXPECT_EQ(command.ops[0].key, "a");
  EXPECT_EQ(command.ops[0].value, "new");
  EXPECT_EQ(command.ops[0].condition, kv::ConditionKind::kValueIs);
  EXPECT_EQ(command.ops[0].condition_value, "old");
}

TEST(OneShotTxn, OnlyAGetAfterSuccessRulesOutOneWrite) {
  OneShotTxn txn = SwapOf("a");
  EXPECT_FALSE(txn.Reads());
  txn.failure.emplace_back(OneShotTxn::Get{.key = "a"});
  EXPECT_TRUE(txn.Reads());
  EXPECT_TRUE(AsOneWrite(txn).has_value());
  txn.success.emplace_back(OneShotTxn::Get{.key = "a"});
  EXPECT_FALSE(AsOneWrite(txn).has_value());
}

}  // namespace
}  // namespace flotilla
