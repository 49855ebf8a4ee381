#include "kv/store/flusher.h"

#include <gtest/gtest.h>

#include "tests/kv/store_parts.h"

namespace flotilla::kv {
namespace {

using FlusherTest = StorePartsTest;

TEST_F(FlusherTest, MakesEverythingDurableAndThenLeavesTheDiskAlone) {
  parts_.Write("a", "1");
  ASSERT_TRUE(parts_.flusher.FlushAndWait().ok());
  const std::uint64_t calls = disk_.files->calls();
  StatusOr<raft::Index> durable;
  parts_.flusher.Flush([&](StatusOr<raft::Index> result) { durable = std::move(result); });
  EXPECT_EQ(durable.value_or(raft::Index()), raft::Index(1));
  EXPECT_EQ(disk_.files->calls(), calls);
}

TEST_F(FlusherTest, FailsWhileTheDiskIsFull) {
  parts_.Write("a", "1");
  disk_.files->SetCapacity(disk_.files->used_bytes());
  EXPECT_EQ(ReasonOf(parts_.flusher.FlushAndWait()), Reason::kDiskFull);
  EXPECT_EQ(parts_.engine.flushes().durable(), raft::Index());
  disk_.files->SetCapacity(1 << 30);
  EXPECT_TRUE(parts_.flusher.FlushAndWait().ok());
}

}  // namespace
}  // namespace flotilla::kv
