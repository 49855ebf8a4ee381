// Store::Changes() from below the safe point: it reports every change, or else refuses.

#include <gtest/gtest.h>

#include <map>
#include <string>
#include <vector>

#include "base/random.h"
#include "tests/kv/machine.h"

namespace flotilla::kv {
namespace {

class OldChanges : public ::testing::TestWithParam<KeyspaceId> {
 protected:
  OldChanges() {
    Restart();
    Write(Put("first", ""));
  }

  Timestamp Now() { return Timestamp(machine_.Begin().value()); }
  Timestamp Write(const WriteOp& op, GroupId group = kParent, std::uint64_t advance_ms = 1) {
    return machine_.Write(group, {{.keyspace = GetParam(), .ops = {op}}}, advance_ms)[0].timestamp;
  }
  void Restart() {
    machine_.Kill();
    EXPECT_TRUE(machine_.Replay(kParent).ok());
    machine_.store().SetRetention(std::chrono::seconds(1));
  }
  // All that was written so far falls below the safe point, and the change index is lost.
  void Age() {
    Write(Put("time", ""), kParent, 2 * kTxnAgeMsMax);
    Flush();
    Restart();
  }
  void Flush() {
    machine_.store().Flush([](const auto&...) {});
    machine_.store().RunBackgroundWork();
  }
  void Collect() {
    VacuumPass pass{.fraction_min = 0, .thorough = true, .cursor = {}, .no_room = {}};
    while (machine_.store().CollectSlice(pass).value()) machine_.store().RunBackgroundWork();
  }
  StatusOr<std::vector<Change>> Read(const std::string& start, const std::string& end,
                                     Timestamp after, bool previous_values = true) {
    const KeyspaceId keyspace = GetParam();
    ChangesRequest request{.after = after, .as_of = Now(), .previous_values = previous_values};
    request.start = IsHashed(keyspace) ? KeyspaceStart(keyspace) : RangeStart(keyspace, start);
    request.end = IsHashed(keyspace) ? KeyspaceEnd(keyspace) : RangeEnd(keyspace, end);
    if (IsHashed(keyspace)) std::tie(request.user_start, request.user_end) = std::tie(start, end);
    std::optional<Obstacle> obstacle;
    ASSIGN_OR_RETURN(const ChangesPage page, machine_.store().Changes(request, &obstacle));
    return page.changes;
  }
  // The number of changes under a prefix, or -1 if the read is refused.
  int CountUnder(const std::string& prefix, Timestamp after, bool previous_values = true) {
    const auto changes = Read(prefix, prefix + '~', after, previous_values);
    EXPECT_TRUE(changes.ok() || ReasonOf(changes.status()) == Reason::kTimestampTooOld);
    return changes.ok() ? static_cast<int>(changes->size()) : -1;
  }

  Machine machine_;
};

TEST_P(OldChanges, AQuietRangeResumesBesideABusyOne) {
  Write(Put("/app/config/a", "1"));
  Write(Put("/app/config/b", "1"));
  Write(Put("/app/events/kept", "1"));
  const Timestamp seen = Write(Delete("/app/config/b"));
  Random random(1);
  for (int i = 0; i < 2'000; ++i) {
    const std::string key = "/app/events/" + std::to_string(random.Below(1'000'000));
    machine_.Write(kParent, {{.keyspace = GetParam(), .ops = {Put(key, ""), Delete(key)}}});
  }
  Age();
  Collect();
  Write(Put("/app/config/c", "1"));
  Write(Delete("/app/config/a"));
  EXPECT_EQ(CountUnder("/app/config/", seen), 2);
  EXPECT_EQ(CountUnder("/app/never/", seen), 0);
  EXPECT_EQ(CountUnder("/app/events/", seen), -1);
  EXPECT_TRUE(Read("/app/events/kept", std::string("/app/events/kept") + '\0', seen).ok());
}

TEST_P(OldChanges, ManyBusyPrefixesDoNotCoverTheirParent) {
  const Timestamp seen = Now();
  for (int i = 0; i < 1'000; ++i) {
    const std::string key = static_cast<char>('A' + i % 20) + std::to_string(i);
    machine_.Write(kParent, {{.keyspace = GetParam(), .ops = {Put(key, ""), Delete(key)}}});
  }
  Age();
  EXPECT_EQ(CountUnder("quiet/", seen), 0);
}

TEST_P(OldChanges, ALostVersionIsRefused) {
  const Timestamp seen = Write(Put("a", "1"));
  Write(Put("a", "2"));
  Write(Put("a", "3"));
  Age();
  Collect();
  EXPECT_EQ(CountUnder("a", seen, /*previous_values=*/false), -1);
}

TEST_P(OldChanges, CountsOfUpdatesProveThatNothingIsLost) {
  const Timestamp seen = Write(Put("a", "1"));
  Write(Put("a", "2"));
  Write(Put("b", "1"));
  Age();
  Collect();
  const int proven = HasRevisions(GetParam()) ? 1 : -1;
  EXPECT_EQ(CountUnder("a", seen, /*previous_values=*/false), proven);
  EXPECT_EQ(CountUnder("a", seen), -1);
  EXPECT_EQ(CountUnder("b", seen), proven);
}

TEST_P(OldChanges, RandomHistoriesHaveNoGaps) {
  Random random(2);
  // By key: each change, as it was read while it was recent.
  std::map<std::string, std::vector<Change>> history;
  std::vector<Timestamp> positions{Now()};
  int resumed = 0;
  for (int round = 0; round < 25; ++round) {
    machine_.store().SetHold(positions.back());
    const Timestamp begun = positions.back();
    for (int i = 0; i < 8; ++i) {
      const std::string key = Key(static_cast<int>(random.Below(30)));
      positions.push_back(Write(random.Chance(0.3)
                                    ? Delete(key)
                                    : Put(key, std::to_string(round), random.Chance(0.2) ? 3 : 0)));
    }
    positions.push_back(Write(Put("time", ""), kParent, 10));
    const std::vector<Change> recent = Read("k", "l", begun).value();
    for (const Change& change : recent) history[change.key].push_back(change);
    machine_.store().SetHold({});
    Age();
    if (random.Chance(0.5)) Collect();
    positions.push_back(Now());
    for (const auto& [key, changes] : history) {
      const Timestamp after = positions[random.Below(positions.size())];
      const auto read = Read(key, key + (random.Chance(0.5) ? '\0' : '~'), after);
      std::vector<Change> expected = changes;
      std::erase_if(expected, [&](const Change& change) { return change.timestamp <= after; });
      if (expected.empty()) EXPECT_TRUE(read.ok()) << key << " in round " << round;
      if (read.ok()) EXPECT_EQ(*read, expected) << key << " in round " << round;
      resumed += read.ok();
    }
  }
  EXPECT_GT(resumed, 50);
}

INSTANTIATE_TEST_SUITE_P(Keyspaces, OldChanges,
                         ::testing::Values(kDefaultKeyspace, kHashed,
                                           KeyspaceId(5 | kRevisionsBit)));

TEST(OldDeletions, AreRefusedAfterAMerge) {
  Machine machine;
  machine.Write(Put("z", "1"));
  machine.Control(kParent, SplitAt("m"));
  const Timestamp seen(machine.Begin().value());
  machine.Write(kChild, Delete("z"));
  machine.Control(kParent, machine.FreezeFor(kChild));
  machine.store().SetRetention(std::chrono::seconds(1));
  machine.Write(kParent, {{.ops = {Put("a", "")}}}, 2 * kTxnAgeMsMax);
  machine.store().Flush([](const auto&...) {});
  machine.store().RunBackgroundWork();
  VacuumPass pass{.fraction_min = 0, .thorough = true, .cursor = {}, .no_room = {}};
  while (machine.store().CollectSlice(pass).value()) machine.store().RunBackgroundWork();
  const ChangesRequest request{.start = Encoded("y"), .end = Encoded("zz"), .after = seen};
  EXPECT_EQ(ReasonOf(machine.store().Changes(request, nullptr).status()), Reason::kTimestampTooOld);
}

TEST(OldDeletions, AVersionThatMayHaveHiddenAnotherIsRefused) {
  Machine machine;
  machine.store().SetRetention(std::chrono::seconds(1));
  const Timestamp seen = machine.Write(Put("z", "1")).timestamp;
  machine.Write(Put("z", "2"));
  machine.Write(kParent, {{.ops = {Put("a", "")}}}, 2 * kTxnAgeMsMax);
  const ChangesRequest request{.start = Encoded("y"), .end = Encoded("zz"), .after = seen};
  EXPECT_EQ(ReasonOf(machine.store().Changes(request, nullptr).status()), Reason::kTimestampTooOld);
}

}  // namespace
}  // namespace flotilla::kv
