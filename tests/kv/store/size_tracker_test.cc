#include "kv/store/size_tracker.h"

#include <gtest/gtest.h>

#include "tests/kv/store_parts.h"

namespace flotilla::kv {
namespace {

using SizeTrackerTest = StorePartsTest;

TEST_F(SizeTrackerTest, ChangesOnlyWhenItMeasures) {
  parts_.Write("a", "1");
  parts_.Write("a", "2");
  parts_.sizes.Measure();
  EXPECT_GT(parts_.sizes.sizes().memtable_bytes, 0u);
  ASSERT_TRUE(parts_.flusher.FlushAndWait().ok());
  EXPECT_EQ(parts_.sizes.sizes().disk_bytes, 0u);

  parts_.sizes.Measure();
  EXPECT_GT(parts_.sizes.sizes().disk_bytes, 0u);
  const VersionStats stats = parts_.sizes.versions();
  EXPECT_EQ(stats.versions, 2u);
  EXPECT_EQ(stats.dead, 1u);
  EXPECT_EQ(stats.due, 0u);
  EXPECT_EQ(stats.measured_at, raft::Index(2));
}

TEST_F(SizeTrackerTest, KeepsTheLastResultWithoutADatabase) {
  parts_.Write("a", "1");
  parts_.sizes.Measure();
  parts_.Write("b", "1");
  parts_.CloseDatabase();
  parts_.sizes.Measure();
  EXPECT_EQ(parts_.sizes.versions().measured_at, raft::Index(1));
}

}  // namespace
}  // namespace flotilla::kv
