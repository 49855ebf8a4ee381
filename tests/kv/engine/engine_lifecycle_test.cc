#include <gtest/gtest.h>

#include <atomic>
#include <latch>
#include <string>
#include <thread>

#include "kv/engine/engine.h"
#include "tests/kv/store_parts.h"

namespace flotilla::kv {
namespace {

using EngineLifecycle = StorePartsTest;

TEST_F(EngineLifecycle, AClosedEngineIsNotReady) {
  parts_.CloseDatabase();
  EXPECT_EQ(ReasonOf(parts_.engine.PrepareToWrite()), Reason::kNotReady);
  const Status pinned =
      parts_.engine.WithPinnedDatabase([](Database&) { return absl::OkStatus(); });
  EXPECT_EQ(ReasonOf(pinned), Reason::kNotReady);
}

TEST_F(EngineLifecycle, APinBlocksClosingButNotAChangeOfTheRange) {
  Engine& engine = parts_.engine;
  std::latch range_changed(1);
  std::atomic<bool> closed = false;
  std::thread closer;
  const Status status = engine.WithPinnedDatabase([&](Database& database) {
    closer = std::thread([&] {
      const WriterMutexLock lock(engine.mutex());
      engine.SetRange({.frozen = true});
      range_changed.count_down();
      engine.Close();
      closed = true;
    });
    range_changed.wait();
    Status listed = database.Files().status();
    EXPECT_FALSE(closed);
    return listed;
  });
  closer.join();
  EXPECT_TRUE(status.ok()) << status;
  EXPECT_TRUE(engine.frozen());
}

TEST_F(EngineLifecycle, InlineWorkFlushesAFullMemtable) {
  parts_.Write("a", "small");
  EXPECT_GT(parts_.engine.unflushed_bytes(), 0u);
  EXPECT_EQ(parts_.engine.flushes().durable(), raft::Index());
  parts_.Write("b", std::string(parts_.options.memtable_bytes, 'v'));
  EXPECT_EQ(parts_.engine.unflushed_bytes(), 0u);
  EXPECT_EQ(parts_.engine.flushes().durable(), raft::Index(2));
}

TEST_F(EngineLifecycle, InlineWorkStartsNoFlushThatDoesNotFit) {
  disk_.files->SetCapacity(disk_.files->used_bytes() + (20 << 10));
  const std::uint64_t calls = disk_.files->calls();
  rocksdb::WriteBatch batch;
  for (std::size_t key = 0; key < parts_.options.memtable_bytes / 8; ++key) {
    ASSERT_TRUE(batch
                    .Put(parts_.engine.strand_database().meta(), std::to_string(key),
                         std::string(1024, 'v'))
                    .ok());
  }
  for (int write = 0; write < 2; ++write) {
    ASSERT_TRUE(parts_.engine.strand_database().Write(batch).ok());
    parts_.engine.RunBackgroundWork();
  }
  EXPECT_EQ(disk_.files->calls(), calls);
}

TEST_F(EngineLifecycle, ACheckpointHoldsOnlyTheFlushedState) {
  parts_.Write("a", "flushed");
  ASSERT_TRUE(parts_.engine.TryFlush().ok());
  parts_.Write("a", "unflushed");
  ASSERT_TRUE(disk_.env.CreateDir("/copy").ok());
  ASSERT_TRUE(parts_.engine.Checkpoint("/copy/db").ok());
  StoreParts copy(disk_, "/copy");
  EXPECT_EQ(copy.Read("a"), "flushed");
}

}  // namespace
}  // namespace flotilla::kv
