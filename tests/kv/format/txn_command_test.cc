// The bytes of transactions' steps.

#include "kv/format/txn_command.h"

#include <gtest/gtest.h>

#include <string>
#include <string_view>
#include <vector>

namespace flotilla::kv {
namespace {

TEST(TxnCommand, EveryStepComesBackAndStrangersBytesAreRefused) {
  const TxnPrepare prepare{
      .isolation = Isolation::kRepeatableRead,
      .anchor = "anchor",
      .part = 3,
      .valid_until_ms = 77,
      .one_phase = true,
      .writes = {{.key = "w", .value = "v", .ttl_ms = 5}, {.deletes = true, .key = "d"}},
      .checks = {{.key = "c"}, {.key = "e", .exact = true, .version = Timestamp(9)}},
      .ranges = {{.start = "r", .end = "s"}},
      .parts = {{.first = "a", .last = "b"}}};
  const Session session{
      .client = ClientId(1), .sequence = 2, .acknowledged_below = 1, .since = Timestamp(3)};
  TxnPrepare narrow = prepare;
  narrow.ranges.push_back({.start = "s", .end = "t", .user_start = "u", .user_end = ""});
  narrow.ranges.push_back({.start = "t", .end = "u", .user_start = "", .user_end = "v"});
  TxnPrepare carries_out = prepare;
  carries_out.session = {.session = session, .affected = 4};
  const TxnDecline decline{.session = session,
                           .outcome = WriteOutcome::kTooLarge,
                           .seen_at = Timestamp(5),
                           .failed_op = 6,
                           .actual_version = Timestamp(7)};
  const std::vector<TxnCommand> commands{
      {.key = "w", .txn = TxnId(1), .step = prepare},
      {.key = "w", .txn = TxnId(1), .step = narrow},
      {.key = "k", .txn = TxnId(2), .step = TxnFence{.part = 4, .valid_until_ms = 5}},
      {.key = "k", .txn = TxnId(3), .step = TxnDecide{.commit = Timestamp(6), .valid_until_ms = 7}},
      {.key = "k", .txn = TxnId(4), .step = TxnResolve{.commit = Timestamp(8), .last = "z"}},
      {.key = "k", .txn = TxnId(5), .step = TxnForget{}},
      {.key = "w", .txn = TxnId(6), .step = carries_out},
      {.key = "w", .txn = TxnId(7), .step = decline}};
  for (const TxnCommand& command : commands) {
    const std::string encoded = EncodeTxnCommand(command);
    EXPECT_TRUE(IsTxnCommand(encoded));
    std::string_view key;
    EXPECT_TRUE(PeekTxnCommand(encoded, key));
    EXPECT_EQ(key, command.key);
    TxnCommand decoded;
    ASSERT_TRUE(DecodeTxnCommand(encoded, decoded).ok());
    EXPECT_EQ(decoded, command);
    for (std::size_t size = 0; size < encoded.size(); ++size) {
      EXPECT_FALSE(DecodeTxnCommand(std::string_view(encoded).substr(0, size), decoded).ok());
    }
    EXPECT_FALSE(DecodeTxnCommand(encoded + "x", decoded).ok());
  }
}

// It must be later than all that the transaction knew, as far as the command tells.
TEST(TxnCommand, WhatTimestampItMayCommitAt) {
  const auto may = [](Timestamp at, const TxnPrepare& prepare) {
    return MayCommitAt(EncodeTxnCommand({.key = "w", .txn = TxnId(10), .step = prepare}), at);
  };
  TxnPrepare prepare{.anchor = "w", .one_phase = true, .writes = {{.key = "w", .value = "v"}}};
  EXPECT_TRUE(may(Timestamp(11), prepare));
  EXPECT_FALSE(may(Timestamp(10), prepare)) << "it has begun with that";
  prepare.as_of = Timestamp(15);
  EXPECT_FALSE(may(Timestamp(15), prepare)) << "it has read as of that";
  EXPECT_TRUE(may(Timestamp(16), prepare));
  prepare.one_phase = false;
  EXPECT_FALSE(may(Timestamp(16), prepare)) << "others have a say";
  prepare.one_phase = true;
  prepare.isolation = Isolation::kReadCommitted;
  EXPECT_FALSE(may(Timestamp(16), prepare)) << "each statement has read as of its own time";
  prepare.isolation = Isolation::kSerializable;
  prepare.writes.push_back({.key = "x", .value = "v", .ttl_ms = 1});
  EXPECT_FALSE(may(Timestamp(16), prepare)) << "it would live from then on";
  EXPECT_FALSE(MayCommitAt("", Timestamp(16)));
}

TEST(TxnCommand, WhatTimestampItHasBrought) {
  const auto brought = [](decltype(TxnCommand::step) step) {
    return BroughtTimestamp(EncodeTxnCommand({.key = "w", .txn = TxnId(10), .step = step}));
  };
  TxnPrepare prepare{.anchor = "w", .writes = {{.key = "w", .value = "v"}}};
  EXPECT_EQ(brought(prepare), Timestamp(11));
  prepare.as_of = Timestamp(10);
  EXPECT_EQ(brought(prepare), Timestamp(11));
  prepare.as_of = Timestamp(11);
  EXPECT_FALSE(brought(prepare)) << "it has read as of that";
  prepare.as_of = Timestamp();
  prepare.isolation = Isolation::kReadCommitted;
  EXPECT_FALSE(brought(prepare)) << "each statement has read as of its own time";
  prepare.isolation = Isolation::kSerializable;
  prepare.writes.front().ttl_ms = 1;
  EXPECT_FALSE(brought(prepare)) << "it would live from then on";
  EXPECT_FALSE(brought(TxnDecide{.commit = Timestamp(12)}));
  EXPECT_FALSE(BroughtTimestamp(""));
}

}  // namespace
}  // namespace flotilla::kv
