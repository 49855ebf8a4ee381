// StoreParts: a store's parts on a simulated disk, for tests that call them directly.
#pragma once

#include <gtest/gtest.h>

#include <chrono>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "kv/apply/applier.h"
#include "kv/engine/engine.h"
#include "kv/engine/inline_env.h"
#include "kv/store/flusher.h"
#include "kv/store/mvcc_reader.h"
#include "kv/store/size_tracker.h"
#include "tests/sim/world/sim_file_system.h"

namespace flotilla::kv {

// An empty simulated disk whose background work runs on the calling thread.
struct InlineDisk {
  class FixedClock final : public Clock {
   public:
    MonoTime Now() const override { return MonoTime(std::chrono::seconds(1)); }
    std::chrono::microseconds WallNow() const override { return std::chrono::seconds(1); }
  };

  FixedClock clock;
  std::shared_ptr<sim::SimFileSystem> files = std::make_shared<sim::SimFileSystem>();
  InlineEnv env{files, &clock};
};

struct StoreParts {
  // Opens the database in the directory, and creates both if necessary.
  explicit StoreParts(InlineDisk& disk, const std::string& directory = "/group")
      : options(OptionsFor(directory)),
        resources(MakeStoreResources(&disk.env, {.cache_bytes = 1 << 20})) {
    const WriterMutexLock lock(engine.mutex());
    EXPECT_TRUE(engine.directory().Create().ok());
    EXPECT_TRUE(engine.Open().ok());
    EXPECT_TRUE(engine.LoadRange().ok());
    EXPECT_TRUE(applier.Start().ok());
  }

  static StoreOptions OptionsFor(const std::string& directory) {
    StoreOptions options;
    options.directory = directory;
    options.group = GroupId(2);
    options.inline_background_work = true;
    options.memtable_bytes = 64 << 10;
    options.directory_of = [](GroupId id) { return "/group" + std::to_string(id.value()); };
    return options;
  }

  // The log's entry at index i has the timestamp of second i.
  static Timestamp TimeOf(std::uint64_t index) {
    return Timestamp(index * 1000 << kTimestampCounterBits);
  }
  static raft::AppliedEntry EntryAt(std::uint64_t index, raft::EntryKind kind, Bytes payload) {
    return {.entry = {.term = raft::Term(1),
                      .index = raft::Index(index),
                      .kind = kind,
                      .payload = std::move(payload)},
            .proposal = nullptr};
  }
  static raft::AppliedEntry CommandAt(std::uint64_t index, std::string_view command) {
    CommandBatchWriter writer(TimeOf(index));
    writer.Add(command);
    return EntryAt(index, raft::EntryKind::kCommand, std::move(writer).Finish());
  }
  std::uint64_t next_index() const { return applied.index().value() + 1; }

  Status Apply(raft::AppliedEntry entry) {
    std::vector<raft::AppliedEntry> entries;
    entries.push_back(std::move(entry));
    std::size_t committed = 0;
    return applier.ApplyCommands(entries, committed);
  }
  void Write(std::string_view key, std::string_view value, std::uint64_t ttl_ms = 0) {
    const WriteOp put{.key = key, .value = value, .ttl_ms = ttl_ms};
    ASSERT_TRUE(Apply(CommandAt(next_index(), EncodeCommand({.ops = {put}}))).ok());
  }
  // The key's value, "none", or "refused".
  std::string Read(std::string_view key, Timestamp as_of = {}) {
    const auto results = reader.BatchGet(kDefaultKeyspace, {key}, {.as_of = as_of});
    if (!results.ok()) return "refused";
    return results->front().found ? results->front().value : "none";
  }
  void CloseDatabase() {
    const WriterMutexLock lock(engine.mutex());
    engine.Close();
  }

  const StoreOptions options;
  const StoreResources resources;
  Engine engine{options, resources};
  ReadCaches caches{resources.block_cache};
  Locks locks;
  AppliedState applied;
  SafePoint safe_point{options.group, *resources.readers, options.retention_ms};
  Applier applier{options, engine, caches, locks, applied, safe_point};
  MvccReader reader{engine, caches, locks, applied, safe_point};
  SizeTracker sizes{engine, applied};
  Flusher flusher{engine, applied, sizes};
};

// A fixture with one open store.
class StorePartsTest : public testing::Test {
 protected:
  InlineDisk disk_;
  StoreParts parts_{disk_};
};

}  // namespace flotilla::kv
