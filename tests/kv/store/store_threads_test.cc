// A store with RocksDB's own threads.

#include <gtest/gtest.h>
#include <rocksdb/env.h>
#include <rocksdb/rate_limiter.h>

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <future>
#include <latch>
#include <memory>
#include <mutex>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "kv/format/key_codec.h"
#include "kv/format/txn_command.h"
#include "kv/store.h"
#include "tests/sim/world/sim_file_system.h"

namespace flotilla::kv {
namespace {

StoreOptions InGroup() {
  StoreOptions options;
  options.directory = "/group";
  options.group = GroupId(2);
  return options;
}

StoreOptions WithSmallMemtables() {
  StoreOptions options = InGroup();
  options.memtable_bytes = 64 << 10;
  return options;
}

// Whoever writes a table to it waits until `stuck` ends.
std::shared_ptr<sim::SimFileSystem> DiskWithoutTablesWhile(const std::atomic<bool>& stuck) {
  auto disk = std::make_shared<sim::SimFileSystem>();
  disk->SetCallHook([&stuck](const sim::DiskCall& call) {
    while (stuck && call.operation == sim::DiskOperation::kWrite && call.path.ends_with(".sst")) {
      std::this_thread::sleep_for(std::chrono::milliseconds(1));
    }
    return rocksdb::IOStatus::OK();
  });
  return disk;
}

raft::Entry EntryOf(std::uint64_t index, std::string_view command) {
  CommandBatchWriter writer(Timestamp(index << kTimestampCounterBits));
  writer.Add(command);
  return {.term = raft::Term(1),
          .index = raft::Index(index),
          .kind = raft::EntryKind::kCommand,
          .payload = std::move(writer).Finish()};
}

raft::Entry EntryAt(std::uint64_t index, const WriteOp& op) {
  return EntryOf(index, EncodeCommand({.ops = {op}}));
}
raft::Entry StepAt(std::uint64_t index, const TxnCommand& step) {
  return EntryOf(index, EncodeTxnCommand(step));
}
// Of a transaction that is prepared then: a moment before.
TxnId StartOf(std::uint64_t index) { return TxnId((index << kTimestampCounterBits) - 1); }

// An entry that puts one key.
std::vector<raft::AppliedEntry> PutAt(std::uint64_t index, std::string_view value,
                                      std::uint64_t ttl_ms = 0) {
  std::vector<raft::AppliedEntry> entries(1);
  entries[0].entry = EntryAt(index, {.key = "key", .value = value, .ttl_ms = ttl_ms});
  return entries;
}

struct Opened {
  Opened(const StoreOptions& options, const std::shared_ptr<sim::SimFileSystem>& disk)
      : env(rocksdb::NewCompositeEnv(disk)) {
    EXPECT_TRUE(disk->CreateDir("/group", {}, nullptr).ok());
    resources =
        MakeStoreResources(env.get(), {.cache_bytes = 1 << 20, .write_buffer_bytes = 8 << 20});
    auto opened = Store::Open(options, resources);
    EXPECT_TRUE(opened.ok()) << opened.status();
    store = *std::move(opened);
  }
  std::uint64_t unflushed_of_all() const { return resources.unflushed_bytes->load(); }
  void Apply(std::vector<raft::AppliedEntry> entries) { EXPECT_TRUE(store->Apply(entries).ok()); }
  // As the next entry.
  void ApplyOne(raft::Entry entry) {
    entry.index = store->applied().Next();
    std::vector<raft::AppliedEntry> entries(1);
    entries[0].entry = std::move(entry);
    Apply(std::move(entries));
  }

  const std::unique_ptr<rocksdb::Env> env;
  StoreResources resources;
  std::shared_ptr<Store> store;
};

TEST(Store, WhatIsNotFlushedIsCountedUntilAFlushHasBegun) {
  Opened opened(InGroup(), std::make_shared<sim::SimFileSystem>());
  for (std::uint64_t i = 1; i <= 10; ++i) opened.Apply(PutAt(i, std::string(1'000, 'v')));
  EXPECT_GT(opened.store->unflushed_bytes(), 10'000u);
  EXPECT_EQ(opened.unflushed_of_all(), opened.store->unflushed_bytes());
  std::promise<Status> flushed;
  opened.store->Flush([&](const StatusOr<raft::Index>& to) { flushed.set_value(to.status()); });
  ASSERT_TRUE(flushed.get_future().get().ok());
  EXPECT_EQ(opened.store->unflushed_bytes(), 0u);
  opened.Apply(PutAt(11, std::string(1'000, 'v')));
  EXPECT_GT(opened.unflushed_of_all(), 1'000u);
  opened.store = nullptr;
  EXPECT_EQ(opened.unflushed_of_all(), 0u);
}

TEST(Store, OnlyWhatReadsNothingIsAppliedAtOnce) {
  Opened opened(InGroup(), std::make_shared<sim::SimFileSystem>());
  const auto at_once = [&](std::uint64_t index, const WriteOp& op) {
    return opened.store->AppliesAtOnce({EntryAt(index, op)});
  };
  EXPECT_TRUE(at_once(1, {.key = "key", .value = "v"}));
  EXPECT_FALSE(at_once(1, {.kind = WriteKind::kDelete, .key = "key"}));
  EXPECT_FALSE(at_once(1, {.key = "key", .value = "v", .condition = ConditionKind::kAbsent}));
  raft::Entry control = EntryAt(1, {.key = "key"});
  control.kind = raft::EntryKind::kControl;
  EXPECT_FALSE(opened.store->AppliesAtOnce({control}));
  EXPECT_FALSE(opened.store->AppliesAtOnce({EntryAt(1, {.key = "key"}), control}));
  opened.Apply(PutAt(1, "brief", 10));
  EXPECT_TRUE(at_once(2, {.key = "key", .value = "v"}));
  EXPECT_FALSE(at_once(100, {.key = "key", .value = "v"})) << "a key's time has come";
}

TEST(Store, WhatIsInMemoryIsAppliedAtOnce) {
  Opened opened(InGroup(), std::make_shared<sim::SimFileSystem>());
  opened.Apply(PutAt(1, "v"));
  const WriteOp conditional{.key = "key", .value = "w", .condition = ConditionKind::kExists};
  EXPECT_FALSE(opened.store->AppliesAtOnce({EntryAt(2, conditional)}));
  ASSERT_TRUE(opened.store->BatchGet(kDefaultKeyspace, {"key"}).ok());
  EXPECT_TRUE(opened.store->AppliesAtOnce({EntryAt(2, conditional)})) << "it was read";
  EXPECT_FALSE(opened.store->AppliesAtOnce(
      {EntryAt(2, {.kind = WriteKind::kDeleteRange, .key = "key", .end = "kez"})}));
}

TEST(Store, ATransactionOnKeysThatDidNotChangeLatelyIsAppliedAtOnce) {
  Opened opened(InGroup(), std::make_shared<sim::SimFileSystem>());
  const std::string key = EncodeKey(kDefaultKeyspace, "key");
  // From its start a millisecond before.
  const auto commit = [&](std::uint64_t index, const std::string& written) {
    const TxnPrepare prepare{.anchor = written,
                             .valid_until_ms = index + 1000,
                             .one_phase = true,
                             .writes = {{.key = written, .value = "v"}}};
    return StepAt(index, {.key = written, .txn = StartOf(index), .step = prepare});
  };
  const std::string other = EncodeKey(kDefaultKeyspace, "other");
  EXPECT_FALSE(opened.store->AppliesAtOnce({commit(2, key)})) << "nobody has noted changes yet";
  opened.ApplyOne(commit(2, key));
  EXPECT_TRUE(opened.store->AppliesAtOnce({commit(5, key)}));
  EXPECT_FALSE(opened.store->AppliesAtOnce({commit(2, key)})) << "it has changed since the start";
  EXPECT_TRUE(opened.store->AppliesAtOnce({commit(4, other)}));
}

TEST(Store, AnIntentThatWasPutLatelyIsResolvedAtOnce) {
  Opened opened(InGroup(), std::make_shared<sim::SimFileSystem>());
  const std::string key = EncodeKey(kDefaultKeyspace, "key");
  const auto prepare = [&](std::uint64_t index, std::string_view value) {
    const TxnPrepare step{.anchor = key,
                          .valid_until_ms = index + 1000,
                          .writes = {{.key = key, .value = value}},
                          .parts = {{.first = key, .last = key}}};
    return StepAt(index, {.key = key, .txn = StartOf(index), .step = step});
  };
  const auto decide = [&](std::uint64_t index) {
    const TxnDecide step{.commit = Timestamp((index - 1) << kTimestampCounterBits),
                         .valid_until_ms = index + 1000,
                         .last = key};
    return StepAt(index, {.key = key, .txn = StartOf(index - 1), .step = step});
  };
  const auto newest = [&] {
    return opened.store->BatchGet(kDefaultKeyspace, {"key"})->front().value;
  };
  opened.ApplyOne(prepare(2, "first"));
  opened.ApplyOne(decide(3));
  EXPECT_EQ(newest(), "first");
  opened.ApplyOne(prepare(5, "second"));
  EXPECT_TRUE(opened.store->AppliesAtOnce({decide(6)}));
  opened.ApplyOne(decide(6));
  EXPECT_EQ(newest(), "second");
  // More than is kept: the rest is read from the database.
  const std::string large(2 << 20, 'v');
  opened.ApplyOne(prepare(8, large));
  opened.ApplyOne(decide(9));
  EXPECT_EQ(newest(), large);
}

TEST(Store, OnlyAFewIntentsAreResolvedAtOnce) {
  const auto at_once = [](int count) {
    Opened opened(InGroup(), std::make_shared<sim::SimFileSystem>());
    std::vector<std::string> keys;
    for (int i = 0; i < count; ++i) {
      keys.push_back(EncodeKey(kDefaultKeyspace, std::to_string(1'000 + i)));
    }
    TxnPrepare prepare{.anchor = keys.front(),
                       .valid_until_ms = 1'000,
                       .parts = {{.first = keys.front(), .last = keys.back()}}};
    for (const std::string& key : keys) prepare.writes.push_back({.key = key, .value = "v"});
    opened.ApplyOne(StepAt(2, {.key = keys.front(), .txn = StartOf(2), .step = prepare}));
    const TxnDecide decide{.commit = Timestamp(std::uint64_t{3} << kTimestampCounterBits),
                           .valid_until_ms = 1'000,
                           .last = keys.back()};
    return opened.store->AppliesAtOnce(
        {StepAt(3, {.key = keys.front(), .txn = StartOf(2), .step = decide})});
  };
  EXPECT_TRUE(at_once(10));
  EXPECT_FALSE(at_once(500)) << "the thread has other groups to look after";
}

TEST(Store, NothingIsAppliedAtOnceWhileWritersAreHeldUp) {
  std::atomic<bool> stuck = true;
  Opened opened(WithSmallMemtables(), DiskWithoutTablesWhile(stuck));
  const std::string value(8 << 10, 'v');
  std::uint64_t index = 1;
  while (index < 2'000 && opened.store->AppliesAtOnce({PutAt(index, value)[0].entry})) {
    opened.Apply(PutAt(index++, value));
  }
  stuck = false;
  EXPECT_LT(index, 2'000u);
  // Writers go on, and so does this.
  for (int i = 0; i < 100; ++i) opened.Apply(PutAt(index++, value));
  for (int waits = 0; waits < 10'000; ++waits) {
    if (opened.store->AppliesAtOnce({PutAt(index, value)[0].entry})) return;
    std::this_thread::sleep_for(std::chrono::milliseconds(1));
    // After a write that has sealed a memtable, the next one checks for room.
    if (waits % 100 == 0) opened.Apply(PutAt(index++, ""));
  }
  ADD_FAILURE() << "for ever";
}

TEST(Store, AFlushThatIsAskedForWhileWritesAreStoppedIsPutOff) {
  std::atomic<bool> stuck = true;
  Opened opened(WithSmallMemtables(), DiskWithoutTablesWhile(stuck));
  std::atomic<std::uint64_t> index = 1;
  std::thread writer([&] {
    for (; stuck; ++index) opened.Apply(PutAt(index, std::string(8 << 10, 'v')));
  });
  // It stands still once a few memtables are full.
  for (std::uint64_t seen = 0; seen != index || seen == 1;) {
    seen = index;
    std::this_thread::sleep_for(std::chrono::milliseconds(100));
  }
  std::promise<Status> put_off;
  opened.store->Flush([&](const StatusOr<raft::Index>& to) { put_off.set_value(to.status()); });
  const Status status = put_off.get_future().get();
  EXPECT_EQ(ReasonOf(status), Reason::kNotReady) << MessageOf(status);
  stuck = false;
  writer.join();
  // It is asked for again.
  for (bool flushed = false; !flushed;) {
    std::promise<Status> again;
    opened.store->Flush([&](const StatusOr<raft::Index>& to) { again.set_value(to.status()); });
    const Status outcome = again.get_future().get();
    flushed = outcome.ok();
    ASSERT_TRUE(flushed || raft::MayPass(outcome)) << MessageOf(outcome);
  }
}

// RocksDB's threads try failed flushes again: it lets writers wait for that. The
// disk is slow, too, so that the memtables are full when the first flush fails.
TEST(Store, AFullDiskHoldsNeitherTheWriterNorAShutdown) {
  const auto disk = std::make_shared<sim::SimFileSystem>();
  std::mutex mutex;
  std::condition_variable never;
  disk->SetCallHook([&](const sim::DiskCall& call) {
    if (call.operation == sim::DiskOperation::kWrite && call.path.ends_with(".sst")) {
      std::unique_lock lock(mutex);
      never.wait_for(lock, std::chrono::milliseconds(50));
    }
    return rocksdb::IOStatus::OK();
  });
  Opened opened(WithSmallMemtables(), disk);
  const std::string value(8 << 10, 'v');
  Status status;
  for (std::uint64_t index = 1; index <= 2'000 && status.ok(); ++index) {
    if (index == 2) disk->SetCapacity(disk->used_bytes() + 1'000);
    std::vector<raft::AppliedEntry> entries = PutAt(index, value);
    status = opened.store->Apply(entries);
  }
  EXPECT_EQ(ReasonOf(status), Reason::kDiskFull) << MessageOf(status);
  EXPECT_TRUE(opened.store->Get(kDefaultKeyspace, "key").ok());
  opened.store = nullptr;
}

TEST(Store, FlushesOfAllGroupsShareOneBound) {
  const auto disk = std::make_shared<sim::SimFileSystem>();
  const std::unique_ptr<rocksdb::Env> env = rocksdb::NewCompositeEnv(disk);
  const StoreResources resources = MakeStoreResources(
      env.get(), {.cache_bytes = 1 << 20, .background_bytes_per_second_max = 1 << 30});
  std::int64_t written = 0;
  for (const char* const directory : {"/a", "/b"}) {
    ASSERT_TRUE(disk->CreateDir(directory, {}, nullptr).ok());
    StoreOptions options = InGroup();
    options.directory = directory;
    auto store = Store::Open(options, resources);
    ASSERT_TRUE(store.ok()) << store.status();
    std::vector<raft::AppliedEntry> entries = PutAt(1, std::string(32 << 10, 'v'));
    ASSERT_TRUE((*store)->Apply(entries).ok());
    std::latch flushed(1);
    (*store)->Flush([&](const StatusOr<raft::Index>& index) {
      EXPECT_TRUE(index.ok()) << index.status();
      flushed.count_down();
    });
    flushed.wait();
    const std::int64_t before =
        std::exchange(written, resources.rate_limiter->GetTotalBytesThrough());
    EXPECT_GE(written, before + (32 << 10));
  }
}

// Beside writes, flushes, other compactions, and snapshots that take the state away under it.
TEST(Store, AVacuumIsInNobodysWay) {
  const auto disk = std::make_shared<sim::SimFileSystem>();
  StoreOptions options = InGroup();
  options.memtable_bytes = 64 << 10;
  options.retention_ms = 5;
  Opened opened(options, disk);
  Store& store = *opened.store;
  std::atomic<bool> done = false;
  std::atomic<std::uint64_t> slices = 0;
  const auto vacuum = [&] {
    VacuumPass pass;
    pass.thorough = true;
    for (StatusOr<bool> more = true; more.ok() && *more;) {
      more = store.CollectSlice(pass);
      const Reason reason = ReasonOf(more.status());
      EXPECT_TRUE(more.ok() || reason == Reason::kShardBusy || reason == Reason::kNotReady)
          << more.status();
      store.MeasureSizes();
    }
    slices += pass.slices;
  };
  std::thread vacuums([&] {
    while (!done) vacuum();
  });
  const std::string value(500, 'v');
  std::uint64_t index = 1;
  for (int round = 0; round < 8; ++round) {
    for (int i = 0; i < 600; ++i) {
      const std::string number = std::to_string(index);
      opened.Apply(PutAt(index++, number + value));
      if (i % 50 == 0) {
        EXPECT_EQ(store.Get(kDefaultKeyspace, "key")->value, number + value);
      }
    }
    const StatusOr<raft::SnapshotInfo> snapshot = store.TakeSnapshot();
    ASSERT_TRUE(snapshot.ok()) << snapshot.status();
    ASSERT_TRUE(store.InstallSnapshot(snapshot->directory, snapshot->mark).ok());
    EXPECT_EQ(store.Get(kDefaultKeyspace, "key")->value, std::to_string(index - 1) + value);
  }
  done = true;
  vacuums.join();
  EXPECT_GT(slices, 0u);
  vacuum();
  EXPECT_LE(store.Versions().versions, 10u);
}

// RocksDB's threads may be telling of a flush at any moment of that.
TEST(Store, IsClosedWhileItFlushes) {
  for (int round = 0; round < 100; ++round) {
    const auto disk = std::make_shared<sim::SimFileSystem>();
    Opened opened(InGroup(), disk);
    opened.Apply(PutAt(1, "value"));
    std::atomic<int> told = 0;
    opened.store->Flush([&](const StatusOr<raft::Index>&) { ++told; });
    // Right after the last call that the flush makes to its disk.
    const std::uint64_t calls = disk->calls();
    while (disk->calls() < calls + static_cast<std::uint64_t>(round % 50)) {
      if (told > 0) break;
      std::this_thread::yield();
    }
    opened.store = nullptr;
    EXPECT_EQ(told, 1);
  }
}

}  // namespace
}  // namespace flotilla::kv
