// Branching commands in the state machine.

#include "kv/types/branches.h"

#include <gtest/gtest.h>

#include <string>
#include <utility>
#include <vector>

#include "tests/kv/machine.h"

namespace flotilla::kv {
namespace {

constexpr Branch kThen(0, true);
constexpr Branch kElse(0, false);
constexpr KeyspaceId kWithRevisions{5 | kRevisionsBit};

Comparison ValueIs(std::string_view key, std::string_view value) {
  return {.keys = {key}, .field = Comparison::Field::kValue, .value = value};
}

WriteOp In(Branch branch, WriteOp op) {
  op.branch = branch;
  return op;
}

// If "a" has the value `expected`, it puts "z". Otherwise it reads "a".
CommandView PutElseGet(std::string_view expected, const Session& session = {}) {
  return {.session = session,
          .ops = {In(kThen, Put("z", expected))},
          .predicates = {{.comparisons = {ValueIs("a", expected)}}},
          .reads = {{kElse, "a"}}};
}

class Branches : public ::testing::Test {
 protected:
  WriteResult Apply(const CommandView& command, GroupId group = kParent) {
    return machine_.Write(group, {command}).front();
  }
  // Evaluates it once on the database, and once on the earlier commands of its own log entry.
  bool Holds(const Comparison& comparison, const std::vector<WriteOp>& before) {
    std::vector<CommandView> commands{{.keyspace = kWithRevisions, .ops = {DeleteRange("", "")}}};
    for (const WriteOp& op : before) commands.push_back({.keyspace = kWithRevisions, .ops = {op}});
    commands.push_back({.keyspace = kWithRevisions,
                        .ops = {Delete("missing")},
                        .predicates = {{.comparisons = {comparison}}}});
    const bool failed = machine_.Write(kParent, commands).back().HasFailed(0);
    EXPECT_EQ(Apply(commands.back()).HasFailed(0), failed);
    return !failed;
  }

  Machine machine_;
};

TEST_F(Branches, PredicatesBeyondTheReportedOnesChooseTheirBranches) {
  machine_.Write(Put("a", "1"));
  CommandView command{.ops = {In(Branch(kPredicatesMax - 1, false), Put("y", "1")),
                              In(Branch(kPredicatesMax - 1, true), Put("z", "1"))}};
  command.predicates.resize(kPredicatesMax);
  command.predicates.back().comparisons = {ValueIs("a", "2")};
  EXPECT_EQ(Apply(command).failed_op, 0u);
  EXPECT_EQ(machine_.Get(kParent, "y"), "1");
  EXPECT_EQ(machine_.Get(kParent, "z"), std::nullopt);
}

TEST_F(Branches, OnlyTheBranchThatIsTakenWritesAndReads) {
  const Timestamp version = machine_.Write(Put("a", "1")).timestamp;
  const WriteResult failed = Apply(PutElseGet("2"));
  EXPECT_EQ(failed.outcome, WriteOutcome::kApplied);
  EXPECT_TRUE(failed.HasFailed(0));
  ASSERT_NE(failed.reads, nullptr);
  EXPECT_EQ(failed.reads->at(0).value, "1");
  EXPECT_EQ(failed.reads->at(0).version, version);
  EXPECT_EQ(machine_.Get(kParent, "z"), std::nullopt);
  const WriteResult passed = Apply(PutElseGet("1"));
  EXPECT_FALSE(passed.HasFailed(0));
  EXPECT_EQ(passed.reads, nullptr);
  EXPECT_EQ(machine_.Get(kParent, "z"), "1");
}

TEST_F(Branches, NestedPredicatesAndReadsSeeTheStateBeforeTheCommand) {
  machine_.Write(Put("a", "old"));
  const WriteResult result =
      Apply({.ops = {Put("a", "new"), In({1, true}, Put("b", "1")), In({1, false}, Put("c", "1")),
                     In({2, true}, Put("d", "1")), In({2, false}, Put("e", "1"))},
             .predicates = {{}, {kThen, {ValueIs("a", "new")}}, {kElse, {ValueIs("a", "new")}}},
             .reads = {{.key = "a"}, {kElse, "a"}, {kThen, "c"}}});
  EXPECT_EQ(result.failed_op, 0b010U);
  EXPECT_EQ(machine_.All(kParent), (std::map<std::string, std::string>{{"a", "new"}, {"c", "1"}}));
  ASSERT_NE(result.reads, nullptr);
  ASSERT_EQ(result.reads->size(), 2U);
  EXPECT_EQ(result.reads->at(0).value, "old");
  EXPECT_FALSE(result.reads->at(1).found);
}

TEST_F(Branches, ComparisonsHoldForEveryKeyOrForAMissingOne) {
  using enum Comparison::Field;
  constexpr std::uint8_t kOther = Comparison::kLess | Comparison::kGreater;
  const KeySpan all{.key = "a", .is_range = true, .end = "c"};
  const std::vector<WriteOp> two{Put("a", "1"), Put("b", "1"), Put("b", "2"), Put("c", "0")};
  EXPECT_TRUE(Holds({all, kValue, Comparison::kGreater, 0, "0"}, two));
  EXPECT_FALSE(Holds({all, kValue, Comparison::kGreater, 0, "1"}, two));
  EXPECT_TRUE(Holds({all, kPuts, Comparison::kLess, 3}, two));
  EXPECT_FALSE(Holds({all, kPuts, Comparison::kLess, 2}, two));
  EXPECT_TRUE(Holds({{"b"}, kPuts, Comparison::kEqual, 2}, two));
  EXPECT_TRUE(Holds({all, kLease, Comparison::kGreater, -1}, two));
  EXPECT_FALSE(Holds({all, kCreated, Comparison::kEqual, 0}, two));
  const std::vector<WriteOp> none{Put("a", "1"), Delete("a")};
  for (const KeySpan& keys : {all, KeySpan{"a"}}) {
    EXPECT_TRUE(Holds({keys, kCreated, Comparison::kEqual, 0}, none));
    EXPECT_FALSE(Holds({keys, kVersion, kOther, 0}, none));
    EXPECT_FALSE(Holds({keys, kValue, kOther, 0, "x"}, none));
  }
}

TEST_F(Branches, LargeReadsAreLeftOutUnlessTheyAreRequired) {
  machine_.Write(Put("a", std::string(kBranchReadBytesMax + 1, 'v')));
  CommandView command = PutElseGet("1");
  command.ops.push_back(In(kElse, Put("b", "1")));
  command.reads_required = true;
  EXPECT_EQ(Apply(command).outcome, WriteOutcome::kTooLarge);
  EXPECT_EQ(machine_.Get(kParent, "b"), std::nullopt);
  command.reads_required = false;
  EXPECT_EQ(Apply(command).reads, nullptr);
  EXPECT_EQ(machine_.Get(kParent, "b"), "1");
}

TEST_F(Branches, TheLimitOfARangeDoesNotDependOnWhereAComparisonFails) {
  std::vector<std::string> keys;
  for (std::size_t i = 0; i <= kComparedBytesMax / kComparedKeyBytes; ++i) {
    keys.push_back("k" + std::to_string(i));
  }
  CommandView fill;
  for (const std::string& key : keys) fill.ops.push_back(Put(key, ""));
  Apply(fill);
  const CommandView command{.ops = {In(kElse, Put("a", "1"))},
                            .predicates = {{.comparisons = {{.keys = {"k", true}}}}}};
  EXPECT_EQ(Apply(command).outcome, WriteOutcome::kTooLarge);
  machine_.Write(Delete("k0"));
  EXPECT_EQ(Apply(command).outcome, WriteOutcome::kApplied);
}

TEST_F(Branches, AComparisonWaitsForAnIntentButNotForASharedLock) {
  const auto prepare = [this](TxnPrepare step) {
    step.valid_until_ms = 1'000'000'000'000;
    const std::string key = Encoded("a");
    return machine_.Step(kParent, {{.key = key, .txn = machine_.Begin(), .step = step}}).front();
  };
  const std::string a = Encoded("a");
  const std::string b = Encoded("b");
  ASSERT_EQ(prepare({.anchor = a, .checks = {{.key = a}}}).outcome, WriteOutcome::kApplied);
  CommandView command = PutElseGet("1");
  EXPECT_EQ(Apply(command).outcome, WriteOutcome::kApplied);
  ASSERT_EQ(prepare({.anchor = a, .writes = {{.key = b}}}).outcome, WriteOutcome::kApplied);
  for (const KeySpan& keys : {KeySpan{"b"}, KeySpan{"a", true, "c"}}) {
    command.predicates[0].comparisons[0].keys = keys;
    EXPECT_EQ(Apply(command).outcome, WriteOutcome::kLocked);
  }
}

TEST_F(Branches, ARepetitionGetsTheFirstChoiceAlsoAfterASplit) {
  const CommandView command = PutElseGet("1", Numbered(1));
  const WriteResult first = Apply(command);
  machine_.Write(Put("a", "1"));
  machine_.Control(kParent, SplitAt("m"));
  machine_.Kill();
  for (const GroupId group : {kParent, kChild}) {
    const WriteResult again = Apply(command, group);
    EXPECT_EQ(again.outcome, WriteOutcome::kApplied);
    EXPECT_EQ(again.timestamp, first.timestamp);
    EXPECT_TRUE(again.HasFailed(0));
  }
  EXPECT_EQ(machine_.Get(kChild, "z"), std::nullopt);
}

TEST_F(Branches, ACommandThatSpannedShardsStaysRefusedAfterAMerge) {
  machine_.Write(Put("a", "1"));
  machine_.Control(kParent, SplitAt("m"));
  const CommandView command = PutElseGet("1", Numbered(1));
  EXPECT_EQ(Apply(command, kChild).outcome, WriteOutcome::kTooLarge);
  machine_.Control(kParent, machine_.FreezeFor(kChild));
  EXPECT_EQ(Apply(command).outcome, WriteOutcome::kTooLarge);
  EXPECT_EQ(machine_.Get(kParent, "z"), std::nullopt);
  EXPECT_EQ(Apply(PutElseGet("1", Numbered(2))).outcome, WriteOutcome::kApplied);
}

TEST(BranchFormat, KeepsItsBytes) {
  CommandView command = PutElseGet("1");
  command.predicates.push_back({kElse, {{{"b", true, "c"}, Comparison::Field::kLease, 5, -2}}});
  command.reads_required = true;
  using std::string_literals::operator""s;
  const std::string bytes =
      "\1\14\1\1\1\0\1z\0011\0"  // The head and the put.
      "\2\0\1\1\2\1a\0011"       // Two predicates, and the first.
      "\2\1\5\15\1b\1c\376\377\377\377\377\377\377\377"
      "\1\1\2\1a"s;  // The put's branch, and the read.
  EXPECT_EQ(EncodeCommand(command), bytes);
  CommandView decoded;
  ASSERT_TRUE(DecodeCommand(bytes, decoded).ok());
  EXPECT_EQ(EncodeCommand(decoded), bytes);
  for (std::size_t size = 0; size < bytes.size(); ++size) {
    EXPECT_FALSE(DecodeCommand(bytes.substr(0, size), decoded).ok()) << size;
  }
}

TEST(BranchFormat, ABranchMustBelongToAnEarlierPredicate) {
  std::vector<CommandView> commands(4, PutElseGet("1"));
  commands[0].predicates[0].branch = kThen;
  commands[1].ops[0].branch = Branch(1, true);
  commands[2].reads[0].branch = Branch(1, false);
  commands[3].predicates.resize(kPredicatesMax + 1);
  for (const CommandView& command : commands) {
    CommandView decoded;
    EXPECT_FALSE(ValidateCommand(command).ok());
    EXPECT_FALSE(DecodeCommand(EncodeCommand(command), decoded).ok());
  }
}

}  // namespace
}  // namespace flotilla::kv
