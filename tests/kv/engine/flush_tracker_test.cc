#include "kv/engine/flush_tracker.h"

#include <gtest/gtest.h>

#include <vector>

#include "base/timestamp.h"
#include "kv/format/txn_command.h"

namespace flotilla::kv {
namespace {

class FlushTrackerTest : public testing::Test {
 protected:
  FlushTrackerTest() { tracker_.Reset({.index = 1}, {}); }

  // Entry i ends at sequence number 10 i.
  void Commit(std::uint64_t index, const ShardRange& range = {}) {
    tracker_.NoteCommit({.sequence = 10 * index, .index = index}, range);
  }
  bool Wait(std::uint64_t index) {
    return tracker_.AddWaiter(raft::Index(index), [this](const StatusOr<raft::Index>& durable) {
      // This would deadlock if waiters were called with the mutex held.
      tracker_.flushed_range();
      results_.push_back(durable.value_or(raft::Index()).value());
    });
  }

  CollectorState collector_;
  FlushTracker tracker_{collector_};
  std::vector<std::uint64_t> results_;  // 0 for an error
};

TEST_F(FlushTrackerTest, AnEntryIsDurableOnlyOnceAllOfItIsFlushed) {
  Commit(2);
  Commit(3);
  tracker_.OnFlushed(29);
  EXPECT_EQ(tracker_.durable(), raft::Index(2));
  tracker_.OnFlushed(30);
  tracker_.OnFlushed(20);
  EXPECT_EQ(tracker_.durable(), raft::Index(3));
}

TEST_F(FlushTrackerTest, EachWaiterIsCalledOnce) {
  EXPECT_FALSE(Wait(1));
  Commit(2);
  Commit(3);
  EXPECT_TRUE(Wait(2));
  EXPECT_TRUE(Wait(3));
  tracker_.OnFlushed(20);
  tracker_.FailWaiters(Error(Reason::kDiskFull, "full"));
  tracker_.OnFlushed(30);
  EXPECT_EQ(results_, (std::vector<std::uint64_t>{1, 2, 0}));
}

TEST_F(FlushTrackerTest, TheFlushedRangeFollowsItsEntry) {
  const ShardRange shrunk{.end = "m", .epoch = Epoch(2)};
  Commit(2);
  Commit(3, shrunk);
  tracker_.OnFlushed(20);
  EXPECT_EQ(tracker_.flushed_range(), ShardRange());
  EXPECT_TRUE(tracker_.HasUnflushedRangeChange());
  tracker_.OnFlushed(30);
  EXPECT_EQ(tracker_.flushed_range(), shrunk);
  EXPECT_FALSE(tracker_.HasUnflushedRangeChange());
}

TEST_F(FlushTrackerTest, AnUnloggedWriteNeedsAFlushButDoesNotLowerTheDurableIndex) {
  tracker_.NoteUnloggedWrite(15);
  EXPECT_EQ(tracker_.durable(), raft::Index(1));
  tracker_.OnFlushed(14);
  EXPECT_FALSE(tracker_.IsFlushed(raft::Index(1)));
  tracker_.OnFlushed(15);
  EXPECT_TRUE(tracker_.IsFlushed(raft::Index(1)));
}

TEST_F(FlushTrackerTest, ABaseHoldsTheDurableIndexBack) {
  tracker_.set_base(raft::Index(1));
  Commit(2);
  Wait(2);
  tracker_.OnFlushed(20);
  EXPECT_EQ(results_, std::vector<std::uint64_t>{1});
  tracker_.set_base(raft::Index());
  EXPECT_EQ(tracker_.durable(), raft::Index(2));
}

TEST_F(FlushTrackerTest, GarbageCollectionUsesOnlyTheFlushedSafePoint) {
  const std::uint64_t now = (kTxnAgeMsMax << kTimestampCounterBits) + 100;
  tracker_.NoteCommit({.sequence = 20, .index = 2, .safe_point = 500, .last_timestamp = now}, {});
  EXPECT_EQ(collector_.safe_point, 0u);
  tracker_.OnFlushed(20);
  EXPECT_EQ(collector_.safe_point, 500u);
  EXPECT_EQ(collector_.tombstone_point, 100u);
}

TEST_F(FlushTrackerTest, ResetForgetsTheCommitsOfTheReplacedDatabase) {
  Commit(9);
  tracker_.Reset({.index = 4}, {});
  tracker_.OnFlushed(1000);
  EXPECT_EQ(tracker_.durable(), raft::Index(4));
}

}  // namespace
}  // namespace flotilla::kv
