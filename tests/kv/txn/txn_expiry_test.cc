// What a transaction has read may expire before it is committed.

#include <gtest/gtest.h>

#include <string>
#include <utility>
#include <vector>

#include "base/timestamp.h"
#include "tests/kv/machine.h"

namespace flotilla::kv {
namespace {

// The others may be prepared after that. One of the keys is written by the entry that prepares it.
TEST(TxnExpiry, APartSaysWhenTheFirstKeyExpiresThatItHasLookedAt) {
  Machine machine;
  machine.Write(Put("a", "0", 700));
  machine.Write(Put("b", "0", 300));
  machine.Write(Put("c", "0"));
  const std::string anchor = Encoded("x");
  const std::string written = Encoded("d");
  const std::string start = Encoded("a");
  const std::string end = Encoded("e");
  TxnPrepare commit{.anchor = written, .valid_until_ms = 1'000'000, .one_phase = true};
  commit.writes.push_back({.key = written, .value = "0", .ttl_ms = 900});
  const TxnId first = machine.Begin();
  const TxnId second = machine.Begin();
  TxnPrepare prepare{.anchor = anchor, .valid_until_ms = 1'000'000};
  prepare.as_of = Timestamp(second.value() + (10ull << kTimestampCounterBits));
  prepare.writes.push_back({.key = anchor, .value = "1"});
  prepare.ranges.push_back({.start = start, .end = end});
  prepare.parts = {{.first = anchor, .last = anchor}};
  const std::vector<WriteResult> results =
      machine.Step(kParent, {{.key = written, .txn = first, .step = std::move(commit)},
                             {.key = anchor, .txn = second, .step = prepare}});
  EXPECT_EQ(results[0].outcome, WriteOutcome::kApplied);
  EXPECT_EQ(results[1].outcome, WriteOutcome::kApplied);
  const std::uint64_t expires_at_ms = machine.store().Get(kDefaultKeyspace, "b")->expires_at_ms;
  EXPECT_EQ(results[1].affected, expires_at_ms);

  // And says so again, also to others, and from what is stored.
  const TxnCommand repeated{.key = anchor, .txn = second, .step = std::move(prepare)};
  EXPECT_EQ(machine.Step(kParent, {repeated}, 500)[0].affected, expires_at_ms);
  ASSERT_EQ(machine.Control(kParent, SplitAt("w")).outcome, ControlOutcome::kApplied);
  const TxnCommand fence{.key = anchor, .txn = second, .step = TxnFence{}};
  const WriteResult found = machine.Step(kChild, {fence})[0];
  EXPECT_EQ(found.outcome, WriteOutcome::kApplied);
  EXPECT_EQ(found.timestamp, results[1].timestamp);
  EXPECT_EQ(found.affected, expires_at_ms);
}

}  // namespace
}  // namespace flotilla::kv
