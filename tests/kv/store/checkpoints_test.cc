#include "kv/store/checkpoints.h"

#include <gtest/gtest.h>

#include "kv/engine/file_ops.h"
#include "tests/kv/store_parts.h"

namespace flotilla::kv {
namespace {

class CheckpointsTest : public StorePartsTest {
 protected:
  Checkpoints checkpoints_{parts_.engine, parts_.applied, parts_.flusher};
};

TEST_F(CheckpointsTest, SnapshotsOfOneStateAreIndependent) {
  parts_.Write("a", "1");
  const auto first = checkpoints_.TakeSnapshot();
  const auto second = checkpoints_.TakeSnapshot();
  ASSERT_TRUE(first.ok() && second.ok());
  EXPECT_EQ(first->mark.index, raft::Index(1));
  EXPECT_FALSE(first->files.empty());
  checkpoints_.DropSnapshot(*first);
  EXPECT_FALSE(PathExists(disk_.env, first->directory));
  EXPECT_TRUE(PathExists(disk_.env, second->directory));
}

TEST_F(CheckpointsTest, ABaseStandsInForTheStateUntilItIsDropped) {
  parts_.Write("a", "committed");
  ASSERT_TRUE(checkpoints_.KeepBase().ok());
  parts_.Write("a", "uncommitted");
  ASSERT_TRUE(parts_.flusher.FlushAndWait().ok());
  EXPECT_EQ(parts_.engine.flushes().durable(), raft::Index(1));
  EXPECT_EQ(checkpoints_.TakeSnapshot()->mark.index, raft::Index(1));

  ASSERT_TRUE(checkpoints_.DropBase().ok());
  EXPECT_FALSE(checkpoints_.answered_ahead());
  EXPECT_EQ(parts_.engine.flushes().durable(), raft::Index(2));
  EXPECT_EQ(checkpoints_.TakeSnapshot()->mark.index, raft::Index(2));
}

TEST_F(CheckpointsTest, TheMarkerOutlivesTheProcess) {
  parts_.Write("a", "1");
  ASSERT_TRUE(checkpoints_.KeepBase().ok());
  Checkpoints restarted(parts_.engine, parts_.applied, parts_.flusher);
  restarted.LoadAheadMarker();
  EXPECT_TRUE(restarted.answered_ahead());
}

}  // namespace
}  // namespace flotilla::kv
