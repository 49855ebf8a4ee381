// Commands that attach keys to leases, and the seals that stop them.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "kv/types/leases.h"
#include "tests/kv/machine.h"

namespace flotilla::kv {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;

class LeasedPuts : public ::testing::Test {
 protected:
  static constexpr std::uint64_t kLease = 7;

  Timestamp Now() { return Timestamp(machine_.Begin().value()); }
  WriteOp Leased(std::string_view key, std::uint64_t lease = kLease) {
    return {.key = key, .value = "v", .lease = lease, .registered_at = Now()};
  }
  WriteResult Seal(GroupId group = kParent) {
    const std::string key = Encoded(group == kParent ? "a" : "z");
    return machine_.Step(group,
                         {{.key = key, .txn = machine_.Begin(), .step = TxnSeal{kLease}}})[0];
  }
  static bool Refused(const WriteResult& result, GuardFailure failure) {
    return result.outcome == WriteOutcome::kConditionFailed &&
           result.failed_op == static_cast<std::uint32_t>(failure);
  }
  std::vector<std::string> Keys(std::uint64_t lease = kLease) {
    std::vector<std::string> keys;
    LeasedKeysRequest request{lease, KeyspaceStart(kDefaultKeyspace),
                              KeyspaceEnd(kDefaultKeyspace)};
    while (request.start < request.end) {
      const GroupId group = machine_.Holder(UserKeyAt(request.start));
      const LeasedKeysPage page = machine_.store(group).LeasedKeys(request).value();
      for (const std::string& key : page.keys) keys.push_back(UserKeyAt(key));
      request.start = page.resume;
    }
    return keys;
  }

  Machine machine_;
};

TEST_F(LeasedPuts, EveryOtherWriteOfAKeyDetachesIt) {
  for (const char* key : {"a", "b", "c", "d", "e", "f"}) machine_.Write(Leased(key));
  machine_.Kill();
  ASSERT_TRUE(machine_.Replay(kParent).ok());
  machine_.Write(kParent, {{.ops = {Put("a", "plain"), Delete("b"), DeleteRange("c", "d")}},
                           {.ops = {Leased("d", kLease + 1), Put("g", "plain"), Leased("g")}}});
  const std::string key = Encoded("e");
  const TxnPrepare commit{.anchor = key,
                          .valid_until_ms = UINT32_MAX,
                          .one_phase = true,
                          .writes = {{.key = key, .value = "txn"}}};
  machine_.Step(kParent, {{.key = key, .txn = machine_.Begin(), .step = commit}});
  EXPECT_THAT(Keys(), ElementsAre("f", "g"));
  EXPECT_THAT(Keys(kLease + 1), ElementsAre("d"));
  EXPECT_EQ(machine_.store().Get(kDefaultKeyspace, "g")->metadata.lease, kLease);
}

TEST_F(LeasedPuts, ASealRefusesOnlyEarlierRegistrationsAndTheSessionAllowsARetry) {
  const WriteOp early = Leased("a");
  const WriteOp other = Leased("b", kLease + 1);
  Seal();
  EXPECT_TRUE(
      Refused(machine_.Write(kParent, early, Numbered(1)), GuardFailure::kRegistrationStale));
  EXPECT_EQ(machine_.Write(other).outcome, WriteOutcome::kApplied);
  // The id was granted again.
  EXPECT_EQ(machine_.Write(kParent, Leased("a"), Numbered(1)).outcome, WriteOutcome::kApplied);
  EXPECT_EQ(machine_.Write(kParent, early, Numbered(1)).outcome, WriteOutcome::kApplied);
}

TEST_F(LeasedPuts, ARegistrationExpiresBeforeItsSealIsForgotten) {
  const WriteOp early = Leased("a");
  Seal();
  for (int step = 0; step < 12; ++step) {
    const WriteResult result =
        machine_.Write(kParent, {{.ops = {early}}}, kRegistrationValidMs / 8)[0];
    EXPECT_TRUE(Refused(result, GuardFailure::kRegistrationStale)) << step;
  }
  EXPECT_FALSE(machine_.store().locks().IsSealed(kLease, {}));
}

TEST_F(LeasedPuts, ASealSurvivesASplitAndARestart) {
  const WriteOp left = Leased("a");
  const WriteOp right = Leased("z");
  EXPECT_EQ(Seal().obstacle, nullptr);
  machine_.Control(kParent, SplitAt("m"));
  machine_.Kill();
  ASSERT_TRUE(machine_.Replay(kParent).ok());
  EXPECT_TRUE(Refused(machine_.Write(kParent, left), GuardFailure::kRegistrationStale));
  EXPECT_TRUE(Refused(machine_.Write(kChild, right), GuardFailure::kRegistrationStale));
  EXPECT_EQ(Seal().obstacle->key, Encoded("m"));
}

TEST_F(LeasedPuts, KeysFollowSplitsAndMerges) {
  for (const char* key : {"a", "y", "z"}) machine_.Write(Leased(key));
  machine_.Control(kParent, SplitAt("m"));
  machine_.Write(kChild, Delete("y"));
  machine_.Write(kChild, Leased("x"));
  EXPECT_THAT(Keys(), ElementsAre("a", "x", "z"));
  machine_.Control(kParent, machine_.FreezeFor(kChild));
  machine_.Remove(kChild);
  machine_.Write(Put("z", "plain"));
  EXPECT_THAT(Keys(), ElementsAre("a", "x"));
}

TEST_F(LeasedPuts, ALeaseThatHasEndedRefusesOnlyTheBranchThatNamesIt) {
  CommandView command{.ops = {{.key = "a", .branch = {0, true}, .lease = kLease},
                              {.key = "a", .branch = {0, false}}},
                      .predicates = {{.comparisons = {{.keys = {"b"}}}}}};
  EXPECT_TRUE(Refused(machine_.Write(kParent, {command})[0], GuardFailure::kLeaseNotFound));
  EXPECT_EQ(machine_.Get(kParent, "a"), std::nullopt);
  machine_.Write(Put("b", "1"));
  EXPECT_EQ(machine_.Write(kParent, {command})[0].outcome, WriteOutcome::kApplied);
  EXPECT_THAT(Keys(), IsEmpty());
}

TEST_F(LeasedPuts, APutKeepsTheValueOrTheLeaseUntilTheSeal) {
  machine_.Write(Leased("a"));
  const WriteOp keeps_lease{.key = "a", .value = "new", .keeps_lease = true};
  machine_.Write(keeps_lease);
  EXPECT_THAT(Keys(), ElementsAre("a"));
  Seal();
  EXPECT_EQ(machine_.Write(keeps_lease).outcome, WriteOutcome::kTooLarge);
  machine_.Write({.key = "a", .keeps_value = true});
  EXPECT_THAT(Keys(), IsEmpty());
  EXPECT_EQ(machine_.Get(kParent, "a"), "new");
}

TEST_F(LeasedPuts, AFullLeaseRefusesOnlyNewKeys) {
  std::vector<std::string> keys;
  for (std::size_t i = 0; i < kLeasedKeysPerGroupMax; ++i) keys.push_back(Key(static_cast<int>(i)));
  CommandView fill;
  const WriteOp model = Leased("");
  for (const std::string& key : keys) fill.ops.emplace_back(model).key = key;
  const std::vector<WriteResult> filled = machine_.Write(kParent, {fill, {.ops = {Leased("new")}}});
  EXPECT_EQ(filled[0].outcome, WriteOutcome::kApplied);
  EXPECT_TRUE(Refused(filled[1], GuardFailure::kLeaseFull));
  EXPECT_EQ(machine_.Write(Leased(keys[0])).outcome, WriteOutcome::kApplied);
  machine_.Write(Put(keys[1], "plain"));
  EXPECT_EQ(machine_.Write(Leased("new")).outcome, WriteOutcome::kApplied);
  EXPECT_TRUE(Refused(machine_.Write(Leased("newer")), GuardFailure::kLeaseFull));
  EXPECT_EQ(Keys().size(), kLeasedKeysPerGroupMax);
}

TEST_F(LeasedPuts, ACommandWithHighLimitsPassesTheLimitOfALease) {
  std::vector<std::string> keys;
  for (std::size_t i = 0; i <= kLeasedKeysPerGroupMax; ++i)
    keys.push_back(Key(static_cast<int>(i)));
  CommandView fill;
  const WriteOp model = Leased("");
  for (const std::string& key : keys) fill.ops.emplace_back(model).key = key;
  EXPECT_TRUE(Refused(machine_.Write(kParent, {fill})[0], GuardFailure::kLeaseFull));
  fill.high_limits = true;
  EXPECT_EQ(machine_.Write(kParent, {fill})[0].outcome, WriteOutcome::kApplied);
  // A command of an earlier cluster version has the same outcome on every replica as before.
  EXPECT_TRUE(Refused(machine_.Write(Leased("new")), GuardFailure::kLeaseFull));
  const CommandView more{.ops = {Leased("new")}, .high_limits = true};
  EXPECT_EQ(machine_.Write(kParent, {more})[0].outcome, WriteOutcome::kApplied);
  machine_.Kill();
  ASSERT_TRUE(machine_.Replay(kParent).ok());
  EXPECT_EQ(Keys().size(), kLeasedKeysPerGroupMax + 2);
}

TEST_F(LeasedPuts, ACommandWithHighLimitsDeletesMoreKeysThanABatchHas) {
  std::vector<std::string> keys;
  for (std::size_t i = 0; i < kBatchOpsMax; ++i) keys.push_back("k" + std::to_string(i));
  CommandView fill;
  for (const std::string& key : keys) fill.ops.push_back(Put(key, ""));
  ASSERT_EQ(machine_.Write(kParent, {fill})[0].outcome, WriteOutcome::kApplied);
  machine_.Write(Leased("kz"));
  CommandView clear{.ops = {DeleteRange("k", "l")}};
  EXPECT_EQ(machine_.Write(kParent, {clear})[0].outcome, WriteOutcome::kTooLarge);
  EXPECT_THAT(Keys(), ElementsAre("kz"));
  clear.high_limits = true;
  EXPECT_EQ(machine_.Write(kParent, {clear})[0].outcome, WriteOutcome::kApplied);
  EXPECT_THAT(Keys(), IsEmpty());
  EXPECT_EQ(machine_.Get(kParent, "k0"), std::nullopt);
}

TEST(LeasedPutFormat, HigherLimitsAreFlags) {
  CommandView command{.ops = {{.key = "a", .lease = 7, .registered_at = Timestamp(1)}}};
  const std::string limited = EncodeCommand(command);
  command.high_limits = true;
  std::string bytes = limited;
  bytes[1] |= 16;
  EXPECT_EQ(EncodeCommand(command), bytes);
  CommandView decoded;
  ASSERT_TRUE(DecodeCommand(bytes, decoded).ok());
  EXPECT_TRUE(decoded.high_limits);
  ASSERT_TRUE(DecodeCommand(limited, decoded).ok());
  EXPECT_FALSE(decoded.high_limits);
  command.large_leases = true;
  bytes[1] |= 32;
  EXPECT_EQ(EncodeCommand(command), bytes);
  ASSERT_TRUE(DecodeCommand(bytes, decoded).ok());
  EXPECT_TRUE(decoded.large_leases);
  bytes[1] |= 64;
  EXPECT_FALSE(DecodeCommand(bytes, decoded).ok());
}

}  // namespace
}  // namespace flotilla::kv
