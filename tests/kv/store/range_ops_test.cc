#include "kv/store/range_ops.h"

#include <gtest/gtest.h>

#include <utility>

#include "kv/format/key_codec.h"
#include "kv/store/merge.h"
#include "kv/store/split.h"
#include "tests/kv/store_parts.h"

namespace flotilla::kv {
namespace {

class RangeOpsTest : public StorePartsTest {
 protected:
  RangeOpsTest() {
    parts_.Write("a", "left", /*ttl_ms=*/59'000);
    parts_.Write("z", "right", /*ttl_ms=*/50'000);
  }

  static RangeOps OpsFor(StoreParts& parts) {
    return {parts.options, parts.engine, parts.caches,  parts.locks,          parts.applied,
            parts.applier, parts.sizes,  parts.flusher, /*engine_of=*/nullptr};
  }
  Status Control(std::uint64_t epoch, decltype(ControlCommand::change) change) {
    raft::AppliedEntry entry = StoreParts::EntryAt(
        parts_.next_index(), raft::EntryKind::kControl,
        Bytes(EncodeControl({.expected_epoch = Epoch(epoch), .change = std::move(change)})));
    return ops_.Apply(entry);
  }

  const std::string middle_ = EncodeKey(kDefaultKeyspace, "m");
  RangeOps ops_ = OpsFor(parts_);
};

TEST_F(RangeOpsTest, ASplitDividesKeysAndExpiries) {
  ASSERT_TRUE(Control(1, Split{.child = GroupId(3), .split_key = middle_}).ok());
  EXPECT_EQ(parts_.Read("z"), "refused");
  EXPECT_EQ(parts_.applier.next_expiry_ms(), 60'000u);
  EXPECT_EQ(parts_.engine.flushes().flushed_range().end, middle_);
  EXPECT_TRUE(ops_.FileDropIsDue());
  ops_.DropFilesIfDue();
  EXPECT_FALSE(ops_.FileDropIsDue());
  EXPECT_EQ(parts_.Read("a"), "left");

  StoreParts child(disk_, "/group3");
  ASSERT_TRUE(OpsFor(child).FinishBirth().ok());
  const WriterMutexLock lock(child.engine.mutex());
  ASSERT_TRUE(child.engine.LoadRange().ok());
  ASSERT_TRUE(child.applier.Start().ok());
  EXPECT_EQ(child.engine.range().start, middle_);
  EXPECT_EQ(child.applied.index(), raft::Index(1));
  EXPECT_EQ(child.applier.next_expiry_ms(), 52'000u);
  EXPECT_FALSE(child.engine.flushes().IsFlushed(raft::Index(1)));
}

TEST_F(RangeOpsTest, ARefusedEntryMovesOnlyTheAppliedIndex) {
  ASSERT_TRUE(Control(7, Split{.child = GroupId(3), .split_key = middle_}).ok());
  EXPECT_EQ(parts_.applied.index(), raft::Index(3));
  EXPECT_EQ(parts_.engine.strand_range(), ShardRange());
  EXPECT_FALSE(ReadBirthFile(disk_.env, "/group3/birth")->has_value());
}

TEST_F(RangeOpsTest, AMergeNeedsTheExpectedFreeze) {
  ASSERT_TRUE(Control(1, Freeze()).ok());
  EXPECT_EQ(parts_.applier.next_expiry_ms(), 0u);
  const Engine& right = parts_.engine;
  const ReaderMutexLock lock(right.mutex());
  Absorb merge{.right = GroupId(2), .held = right.range(), .frozen_at = raft::Index(3)};
  EXPECT_TRUE(CheckFrozenForMerge(right, merge).ok());
  merge.frozen_at = raft::Index(4);
  EXPECT_EQ(ReasonOf(CheckFrozenForMerge(right, merge)), Reason::kInternal);
}

}  // namespace
}  // namespace flotilla::kv
