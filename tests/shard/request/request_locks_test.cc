#include <gtest/gtest.h>

#include "kv/format/command.h"
#include "kv/format/key_codec.h"
#include "kv/format/txn_command.h"
#include "shard/request/request_kinds.h"

namespace flotilla {
namespace {

GatewayRequest RequestWithCall(GatewayCall call) {
  return {.deadline = MonoTime::max(), .call = std::move(call)};
}

TEST(RequestKinds, ALockChangesHowAReadIsHandled) {
  const auto of = [](GatewayCall call) {
    return ExecutionPathOf(RequestWithCall(std::move(call)));
  };
  EXPECT_EQ(of(BatchGetCall()), ExecutionPath::kRead);
  EXPECT_EQ(of(BatchGetCall{.keys = {}, .lock = LockRequest()}), ExecutionPath::kLockingGet);
  EXPECT_EQ(of(ScanCall()), ExecutionPath::kRead);
  EXPECT_EQ(of(ScanCall{.request = {}, .lock = LockRequest()}), ExecutionPath::kLockingScan);
  EXPECT_EQ(of(HistoryCall()), ExecutionPath::kRead);
  EXPECT_EQ(of(WriteCall()), ExecutionPath::kWrite);
  EXPECT_EQ(of(TxnRecordCall()), ExecutionPath::kTxnRecord);
  EXPECT_EQ(of(UnlockCall()), ExecutionPath::kUnlock);
}

TEST(RequestKinds, OnlyRequestsOfTransactionsBlockOne) {
  const auto of = [](GatewayCall call) { return BlockedTxnOf(RequestWithCall(std::move(call))); };
  const LockOwner owner{.txn = kv::TxnId(7)};
  const std::string key = kv::EncodeKey(kv::kDefaultKeyspace, "a");
  EXPECT_FALSE(of(GetCall{.key = "a"}));
  EXPECT_FALSE(of(WriteCall{Bytes(kv::EncodeCommand({.ops = {{.key = "a"}}}))}));
  for (const GatewayCall& call : std::vector<GatewayCall>{
           GetCall{.key = "a", .reader = owner},
           BatchGetCall{.keys = {"a", "b"}, .lock = LockRequest{.owner = owner}},
           ScanCall{.request = {.start = "a"}, .reader = owner},
           WriteCall{Bytes(
               kv::EncodeTxnCommand({.key = key, .txn = owner.txn, .step = kv::TxnFence()}))}}) {
    const std::optional<BlockedTxn> blocked = of(call);
    ASSERT_TRUE(blocked) << call.index();
    EXPECT_EQ(blocked->owner.txn, owner.txn);
    EXPECT_EQ(blocked->key, key);
  }
}

TEST(RequestKinds, GetsAndWritesAreSampledForLoad) {
  const auto of = [](GatewayCall call) {
    return LoadSampleKeyOf(RequestWithCall(std::move(call)));
  };
  const std::string key = kv::EncodeKey(kv::kDefaultKeyspace, "a");
  EXPECT_EQ(of(GetCall{.key = "a"}), key);
  EXPECT_EQ(of(WriteCall{Bytes(kv::EncodeCommand({.ops = {{.key = "a"}}}))}), key);
  EXPECT_EQ(of(ScanCall{.request = {.start = "a"}}), "");
}

}  // namespace
}  // namespace flotilla
