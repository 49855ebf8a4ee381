// What a read as of a timestamp has seen stays true, whoever commits beside it.

#include <gtest/gtest.h>

#include <set>
#include <string>
#include <vector>

#include "tests/node/system/locking_txns.h"

namespace flotilla {
namespace {

using SnapshotRules = LockingTxns;

const TxnOptions kReadOnly{.read_only = true};

// The writer brings a timestamp from before the read, of which only the leader in between knows.
TEST_F(SnapshotRules, ANewLeaderWritesAboveWhatItsPredecessorWasReadAt) {
  PutPlain("a", "old");
  const GroupId group = GroupOf("a");
  const int first = LeaderOf(group);
  const Txn writer = Begin(first);
  Put(writer, "a", "new");
  MoveLeader(group, (first + 1) % 3);
  const Txn reader = Begin(first, kReadOnly);
  EXPECT_EQ(Get(reader, "a"), "old");
  MoveLeader(group, first);
  const StatusOr<Timestamp> committed = Commit(writer);
  ASSERT_TRUE(committed.ok()) << committed.status();
  EXPECT_GT(*committed, reader->start());
  EXPECT_EQ(Get(reader, "a"), "old");
}

TEST_F(SnapshotRules, AReadDuringACommitSeesItIfAndOnlyIfItsTimestampIsNotLater) {
  MakeTwoShards();
  std::set<bool> outcomes;
  for (const std::vector<std::string>& keys : {std::vector<std::string>{"a"}, {"a", "z"}}) {
    // The commit is so many steps ahead of the read; below zero, behind it.
    for (int ahead = -1; ahead < 40; ++ahead) {
      SCOPED_TRACE(ahead);
      for (const std::string& key : keys) PutPlain(key, "old");
      const Txn writer = Begin(0);
      for (const std::string& key : keys) Put(writer, key, "new");
      Slot<StatusOr<Timestamp>> commit;
      if (ahead >= 0) {
        commit = BeginCommit(writer);
        world_.RunFor(ahead * std::chrono::microseconds(200));
      }
      const Txn reader = Begin(1, kReadOnly);
      std::set<std::string> seen;
      for (const std::string& key : keys) seen.insert(Get(reader, key));
      const StatusOr<Timestamp> committed = commit ? Wait(commit) : Commit(writer);
      ASSERT_TRUE(committed.ok()) << committed.status();
      const bool visible = *committed <= reader->start();
      EXPECT_EQ(seen, std::set<std::string>{visible ? "new" : "old"});
      outcomes.insert(visible);
    }
  }
  EXPECT_EQ(outcomes.size(), 2u);
}

}  // namespace
}  // namespace flotilla
