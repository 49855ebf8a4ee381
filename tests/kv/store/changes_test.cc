// Store::Changes(): replaying the changes must give the snapshots, whichever way they are found.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <map>
#include <string>
#include <vector>

#include "base/random.h"
#include "base/timestamp.h"
#include "tests/kv/machine.h"

namespace flotilla::kv {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;

class StoreChanges : public ::testing::Test {
 protected:
  Timestamp Now() { return Timestamp(machine_.Begin().value()); }

  // The change index is lost.
  void Restart() {
    machine_.Kill();
    ASSERT_TRUE(machine_.Replay(kParent).ok());
  }

  static ChangesRequest Request(Timestamp after, Timestamp as_of) {
    return {.start = KeyspaceStart(kDefaultKeyspace),
            .end = KeyspaceEnd(kDefaultKeyspace),
            .after = after,
            .as_of = as_of,
            .previous_values = true};
  }
  ChangesPage Read(const ChangesRequest& request) {
    std::optional<Obstacle> obstacle;
    return machine_.store().Changes(request, &obstacle).value();
  }
  std::vector<std::string> Describe(Timestamp after, Timestamp as_of) {
    std::vector<std::string> lines;
    for (const Change& change : Read(Request(after, as_of)).changes) {
      const char* const kinds[] = {"", "put ", "deleted ", "expired "};
      lines.push_back(kinds[static_cast<int>(change.kind)] + change.key + " " +
                      change.previous_value + ">" + change.value);
    }
    return lines;
  }
  std::map<std::string, std::string> Snapshot(Timestamp as_of) {
    std::map<std::string, std::string> rows;
    const ScanPage page = machine_.store().Scan({.as_of = as_of}).value();
    for (const ScanRow& row : page.rows) rows[row.key] = row.value;
    return rows;
  }

  // Such a read may take values from the change index.
  void CompareWithoutPreviousValues(Timestamp after, ChangesPage expected) {
    for (Change& change : expected.changes) {
      change.previous_version = {};
      change.previous_value.clear();
    }
    ChangesRequest request = Request(after, expected.through);
    request.previous_values = false;
    ASSERT_EQ(Read(request).changes, expected.changes);
  }

  // Reads pages from `after` to `as_of`, and compares the mirror with the store after each.
  void Follow(Timestamp after, Timestamp as_of, std::map<std::string, std::string>& mirror) {
    while (after < as_of) {
      ChangesRequest request = Request(after, as_of);
      request.page_bytes = 1000;
      const ChangesPage page = Read(request);
      ASSERT_NO_FATAL_FAILURE(CompareWithoutPreviousValues(after, page));
      ASSERT_EQ(page.end, request.end);
      ASSERT_GT(page.through, after);
      for (const Change& change : page.changes) {
        ASSERT_GT(change.timestamp, after);
        ASSERT_EQ(static_cast<bool>(change.previous_version), mirror.contains(change.key));
        ASSERT_EQ(change.previous_value, mirror[change.key]);
        mirror[change.key] = change.value;
        if (change.kind != ChangeKind::kPut) mirror.erase(change.key);
      }
      after = page.through;
      ASSERT_EQ(mirror, Snapshot(after));
    }
  }

  Machine machine_;
};

TEST_F(StoreChanges, AnExpiryIsReportedBeforeAndAfterItsTombstoneIsWritten) {
  const Timestamp start = Now();
  const Timestamp put = machine_.Write(Put("a", "1", 50)).timestamp;
  const Timestamp expiry((MillisecondsOf(put) + 50) << kTimestampCounterBits);
  for (int round = 0; round < 3; ++round) {
    EXPECT_THAT(Describe(start, expiry.Previous()), ElementsAre("put a >1"));
    EXPECT_THAT(Describe(put, expiry), ElementsAre("expired a 1>"));
    EXPECT_THAT(Describe(expiry, expiry + 5), IsEmpty());
    if (round == 0) machine_.Write(kParent, {{.ops = {Put("b", "2")}}}, 100);
    if (round == 1) Restart();
  }
}

TEST_F(StoreChanges, ARenewedKeyDoesNotExpireAndAMissingOneIsNotDeleted) {
  const Timestamp start = Now();
  machine_.Write(Put("a", "1", 50));
  machine_.Write(Put("a", "2"));
  machine_.Write(kParent, {{.ops = {Put("c", "3"), Delete("c"), Delete("d")}}}, 100);
  EXPECT_THAT(Describe(start, Now()), ElementsAre("put a >1", "put a 1>2"));
}

TEST_F(StoreChanges, ATimestampThatFillsAPageContinuesAtAKey) {
  const Timestamp start = Now();
  const std::string value(1000, 'v');
  const Timestamp at =
      machine_.Write(kParent, {{.ops = {Put("a", value), Put("b", value), Put("c", value)}}})
          .front()
          .timestamp;
  ChangesRequest request = Request(start, Now());
  request.page_bytes = 600;
  const ChangesPage page = Read(request);
  EXPECT_EQ(page.changes.size(), 2U);
  EXPECT_EQ(page.through, at);
  EXPECT_EQ(page.end, Encoded("c"));
}

TEST_F(StoreChanges, OnlyTheLastWriteOfAKeyInABatchIsAChange) {
  const Timestamp start = Now();
  Read(Request(start, start));  // This activates the change index.
  machine_.Write(kParent, {{.ops = {Put("a", "1"), Put("a", "2"), Put("b", "1"), Delete("b")}}});
  machine_.Write(kParent, {{.ops = {Delete("a"), Put("a", "")}}});
  const Timestamp end = Now();
  EXPECT_THAT(Describe(start, end), ElementsAre("put a >2", "put a 2>"));
  CompareWithoutPreviousValues(start, Read(Request(start, end)));
}

TEST_F(StoreChanges, AMergedShardsChangesAreFound) {
  machine_.Control(kParent, SplitAt("m"));
  const Timestamp start = Now();
  EXPECT_EQ(Read(Request(start, Now())).end, Encoded("m"));
  machine_.Write(kChild, Put("x", "1"));
  machine_.Control(kParent, machine_.FreezeFor(kChild));
  EXPECT_THAT(Describe(start, Now()), ElementsAre("put x >1"));
}

TEST_F(StoreChanges, TheChangesLeadFromEachSnapshotToTheNext) {
  Random random(7);
  const Timestamp start = Now();
  Timestamp followed = start;
  std::map<std::string, std::string> live;
  for (int i = 0; i < 1500; ++i) {
    const std::string key = Key(static_cast<int>(random.Below(20)));
    const std::string value = std::to_string(i);
    const std::uint64_t ttl_ms = random.Chance(0.5) ? random.Between(1, 60) : 0;
    const WriteOp op = random.Chance(0.2) ? Delete(key) : Put(key, value, ttl_ms);
    machine_.Write(kParent, {{.ops = {op}}}, random.Between(1, 5));
    if (random.Chance(0.01)) machine_.store().Flush([](const StatusOr<raft::Index>&) {});
    if (!random.Chance(0.1)) continue;
    const Timestamp now = Now();
    ASSERT_NO_FATAL_FAILURE(Follow(std::exchange(followed, now), now, live));
  }
  Restart();
  std::map<std::string, std::string> scanned;
  Follow(start, followed, scanned);
  EXPECT_EQ(scanned, live);
}

}  // namespace
}  // namespace flotilla::kv
