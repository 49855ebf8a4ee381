// With RocksDB's own threads: which errors are final, and what is reported about the engine.

#include <gtest/gtest.h>
#include <rocksdb/env.h>
#include <spdlog/sinks/ringbuffer_sink.h>

#include <atomic>
#include <chrono>
#include <functional>
#include <future>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "base/random.h"
#include "base/timestamp.h"
#include "kv/engine/engine_errors.h"
#include "kv/engine/engine_log.h"
#include "tests/kv/machine.h"

namespace flotilla::kv {
namespace {

// Polls for up to a minute.
bool Eventually(const std::function<bool()>& condition) {
  const auto end = std::chrono::steady_clock::now() + std::chrono::minutes(1);
  while (!condition()) {
    if (std::chrono::steady_clock::now() > end) return false;
    std::this_thread::sleep_for(std::chrono::milliseconds(1));
  }
  return true;
}

class CapturedLog {
 public:
  std::shared_ptr<spdlog::logger> logger() const { return logger_; }
  std::string text() const {
    std::string all;
    for (const std::string& line : sink_->last_formatted()) all += line;
    return all;
  }
  std::size_t lines() const { return sink_->last_raw().size(); }

 private:
  std::shared_ptr<spdlog::sinks::ringbuffer_sink_mt> sink_ =
      std::make_shared<spdlog::sinks::ringbuffer_sink_mt>(100);
  std::shared_ptr<spdlog::logger> logger_ = std::make_shared<spdlog::logger>("test", sink_);
};

// Counts the tables that are written through the page cache, and can refuse direct reads.
class DirectIoSpy final : public rocksdb::FileSystemWrapper {
 public:
  using FileSystemWrapper::FileSystemWrapper;
  const char* Name() const override { return "DirectIoSpy"; }

  rocksdb::IOStatus NewWritableFile(const std::string& path, const rocksdb::FileOptions& options,
                                    std::unique_ptr<rocksdb::FSWritableFile>* file,
                                    rocksdb::IODebugContext* debug) override {
    if (path.ends_with(".sst") && !options.use_direct_writes) ++buffered_tables;
    return target()->NewWritableFile(path, options, file, debug);
  }
  rocksdb::IOStatus NewRandomAccessFile(const std::string& path,
                                        const rocksdb::FileOptions& options,
                                        std::unique_ptr<rocksdb::FSRandomAccessFile>* file,
                                        rocksdb::IODebugContext* debug) override {
    if (refuses_direct_reads && options.use_direct_reads) {
      return rocksdb::IOStatus::IOError(path, "Invalid argument");
    }
    return target()->NewRandomAccessFile(path, options, file, debug);
  }

  std::atomic<int> buffered_tables = 0;
  std::atomic<bool> refuses_direct_reads = false;
};

// RocksDB pauses for a second after each failed flush or compaction. This skips the pause.
class HastyEnv final : public rocksdb::EnvWrapper {
 public:
  explicit HastyEnv(const std::shared_ptr<rocksdb::FileSystem>& files)
      : EnvWrapper(rocksdb::NewCompositeEnv(files)) {
    file_system_ = files;
    system_clock_ = std::make_shared<HastyClock>();
  }

 private:
  class HastyClock final : public rocksdb::SystemClockWrapper {
   public:
    HastyClock() : SystemClockWrapper(rocksdb::SystemClock::Default()) {}
    const char* Name() const override { return "HastyClock"; }
    void SleepForMicroseconds(int /*us*/) override { std::this_thread::yield(); }
  };
};

class ThreadedStore {
 public:
  explicit ThreadedStore(std::size_t memtable_bytes = 32 << 20) {
    options_.directory = "/group";
    options_.group = kParent;
    options_.memtable_bytes = memtable_bytes;
    options_.retention_ms = 0;
    options_.directory_of = [](GroupId) { return "/child"; };
    options_.store_of = [this](GroupId) { return child_; };
    store_ = Store::Open(options_, resources_).value();
  }

  Store& store() { return *store_; }
  Store& child() { return *child_; }
  sim::SimFileSystem& disk() { return *disk_; }
  DirectIoSpy& spy() { return *spy_; }
  const CapturedLog& log() const { return log_; }

  Status Write(const WriteOp& op) {
    CommandBatchWriter writer(Timestamp(store_->applied().Next().value() << kTimestampCounterBits));
    writer.Add(EncodeCommand({.ops = {op}}));
    return Apply(*store_, raft::EntryKind::kCommand, std::move(writer).Finish());
  }
  Status Split(std::string_view key) { return Control(*store_, SplitAt(key)); }
  Status OpenChild() {
    StoreOptions options = options_;
    options.directory = "/child";
    options.group = kChild;
    ASSIGN_OR_RETURN(child_, Store::Open(options, resources_));
    return absl::OkStatus();
  }
  Status FreezeChild() {
    if (!child_->range().frozen) RETURN_IF_ERROR(Control(*child_, Freeze{}));
    return BeginFlush(*child_).get();
  }
  Status AbsorbChild() {
    return Control(
        *store_, Absorb{.right = kChild, .held = child_->range(), .frozen_at = child_->applied()});
  }
  std::future<Status> BeginFlush() { return BeginFlush(*store_); }
  void Restart() {
    EXPECT_TRUE(BeginFlush().get().ok());
    store_ = nullptr;
    store_ = Store::Open(options_, resources_).value();
  }
  Status Vacuum() {
    VacuumPass pass;
    pass.thorough = true;
    for (bool more = true; more;) {
      ASSIGN_OR_RETURN(more, store_->CollectSlice(pass));
    }
    return absl::OkStatus();
  }

 private:
  static std::future<Status> BeginFlush(Store& store) {
    const auto outcome = std::make_shared<std::promise<Status>>();
    store.Flush([outcome](const StatusOr<raft::Index>& to) { outcome->set_value(to.status()); });
    return outcome->get_future();
  }
  static Status Control(Store& store, decltype(ControlCommand::change) change) {
    const ControlCommand command{.expected_epoch = store.range().epoch,
                                 .change = std::move(change)};
    return Apply(store, raft::EntryKind::kControl, Bytes(EncodeControl(command)));
  }
  static Status Apply(Store& store, raft::EntryKind kind, Bytes payload) {
    std::vector<raft::AppliedEntry> entries(1);
    entries[0].entry = {.term = raft::Term(1),
                        .index = store.applied().Next(),
                        .kind = kind,
                        .payload = std::move(payload)};
    return store.Apply(entries);
  }

  CapturedLog log_;
  std::shared_ptr<sim::SimFileSystem> disk_ = std::make_shared<sim::SimFileSystem>();
  std::shared_ptr<DirectIoSpy> spy_ = std::make_shared<DirectIoSpy>(disk_);
  std::unique_ptr<rocksdb::Env> env_ = std::make_unique<HastyEnv>(spy_);
  StoreResources resources_ = MakeStoreResources(env_.get(), {.logger = log_.logger()});
  StoreOptions options_;
  std::shared_ptr<Store> child_;
  std::unique_ptr<Store> store_;
};

TEST(Engine, OnlyCorruptionAndFailedIoAreFinal) {
  using Rocks = rocksdb::Status;
  for (const Rocks& status :
       {Rocks::ShutdownInProgress(), Rocks::ColumnFamilyDropped(), Rocks::TryAgain(), Rocks::Busy(),
        Rocks::Incomplete(Rocks::kManualCompactionPaused), Rocks::NoSpace(),
        Rocks::CompactionTooLarge(), Rocks::IOError("f", "Disk quota exceeded"),
        Rocks::IOError("f", "Too many open files in system"),
        Rocks::IOError("f", "Cannot allocate memory"),
        Rocks::IOError("Unable to persist Options file", Rocks::NoSpace().ToString()),
        Rocks::Corruption("Can't list files", "Too many open files")}) {
    EXPECT_TRUE(raft::MayPass(FromRocks(status, "here"))) << status.ToString();
  }
  for (const Rocks& status : {Rocks::Corruption("checksum"), Rocks::PathNotFound(),
                              Rocks::IOError("f", "Input/output error")}) {
    EXPECT_FALSE(raft::MayPass(FromRocks(status, "here"))) << status.ToString();
  }
}

TEST(Engine, AFlushThatASnapshotCancelsIsNotFatal) {
  std::atomic<bool> flushing = false;
  std::atomic<bool> installing = false;
  ThreadedStore one;
  ASSERT_TRUE(one.Write(Put("a", "1")).ok());
  const StatusOr<raft::SnapshotInfo> snapshot = one.store().TakeSnapshot();
  ASSERT_TRUE(snapshot.ok());
  ASSERT_TRUE(one.Write(Put("b", "2")).ok());
  // The flush is slow, so that the installation closes the database under it.
  one.disk().SetCallHook([&](const sim::DiskCall& call) {
    if (call.path.find("db.new") != std::string_view::npos) installing = true;
    if (call.operation == sim::DiskOperation::kWrite && call.path.ends_with(".sst")) {
      flushing = true;
      EXPECT_TRUE(Eventually([&] { return installing.load(); }));
      std::this_thread::sleep_for(std::chrono::milliseconds(100));
    }
    return rocksdb::IOStatus::OK();
  });
  std::future<Status> flushed = one.BeginFlush();
  ASSERT_TRUE(Eventually([&] { return flushing.load(); }));
  EXPECT_TRUE(one.store().InstallSnapshot(snapshot->directory, snapshot->mark).ok());
  const Status status = flushed.get();
  EXPECT_TRUE(status.ok() || raft::MayPass(status)) << status;
  EXPECT_EQ(one.log().text(), "");
}

// Repeats an operation while it fails for a shortage, as a replica's driver does.
void Repeat(const char* what, const std::function<Status()>& operation) {
  Status status;
  EXPECT_TRUE(Eventually([&] {
    status = operation();
    return !raft::IsShortage(status) && ReasonOf(status) != Reason::kShardBusy;
  }));
  EXPECT_TRUE(status.ok()) << what << ": " << status;
}

// Runs the operations of a replica. After `skipped` calls that open a file, the next three fail.
// Returns whether any did.
bool SurvivesShortage(const char* error, int skipped) {
  std::atomic<int> opens = 0;
  ThreadedStore one;
  one.disk().SetCallHook([&](const sim::DiskCall& call) {
    const bool opens_file = call.operation == sim::DiskOperation::kOpen ||
                            call.operation == sim::DiskOperation::kCreate;
    const int number = opens_file ? opens++ - skipped : -1;
    return number >= 0 && number < 3 ? rocksdb::IOStatus::IOError(std::string(call.path), error)
                                     : rocksdb::IOStatus::OK();
  });
  SCOPED_TRACE(skipped);
  Store& store = one.store();
  const std::string large(100'000, 'v');
  for (const char* key : {"a", "b", "a"}) {
    Repeat("put", [&] { return one.Write(Put(key, large)); });
    Repeat("flush", [&] { return one.BeginFlush().get(); });
  }
  // It opens a blob file.
  Repeat("delete", [&] { return one.Write(Delete("b")); });
  Repeat("keep base", [&] { return store.KeepBase(); });
  Repeat("put", [&] { return one.Write(Put("lost", "v")); });
  Repeat("fall back", [&] { return store.FallBack(); });
  Repeat("keep base", [&] { return store.KeepBase(); });
  Repeat("drop base", [&] { return store.DropBase(); });
  Repeat("vacuum", [&] { return one.Vacuum(); });
  StatusOr<raft::SnapshotInfo> snapshot;
  Repeat("snapshot", [&] { return (snapshot = store.TakeSnapshot()).status(); });
  if (!snapshot.ok()) return false;
  Repeat("install", [&] { return store.InstallSnapshot(snapshot->directory, snapshot->mark); });
  Repeat("split", [&] { return one.Split("a"); });
  Repeat("open child", [&] { return one.OpenChild(); });
  Repeat("freeze", [&] { return one.FreezeChild(); });
  Repeat("merge", [&] { return one.AbsorbChild(); });
  Repeat("flush", [&] { return one.BeginFlush().get(); });
  const bool failed = opens > skipped;
  opens = skipped + 3;
  EXPECT_EQ(store.durable(), raft::Index(6));
  const StatusOr<ScanPage> page = store.Scan({});
  EXPECT_TRUE(page.ok() && page->rows.size() == 1 && page->rows[0].value == large) << skipped;
  return failed;
}

TEST(Engine, ALackOfFileDescriptorsAtAnyOpenPasses) {
  int skipped = 0;
  while (SurvivesShortage("Too many open files", skipped) && !HasFailure()) ++skipped;
  EXPECT_GT(skipped, 50);
}

// RocksDB opens one file twice, and takes a failure of only the first attempt as a lack of direct
// I/O.
TEST(Engine, OneFailedOpenIsNoCorruptionAndKeepsDirectIo) {
  for (int skipped = 0; skipped < 10; ++skipped) {
    std::atomic<int> opens = 0;
    ThreadedStore one;
    ASSERT_TRUE(one.Write(Put("a", "1")).ok());
    ASSERT_TRUE(one.Split("a").ok());
    one.disk().SetCallHook([&](const sim::DiskCall& call) {
      const bool opens_file =
          call.operation == sim::DiskOperation::kOpen ||
          (call.operation == sim::DiskOperation::kCreate && call.path.ends_with("direct-io-probe"));
      const bool fails = opens_file && call.path.starts_with("/child") && opens++ == skipped;
      return fails ? rocksdb::IOStatus::IOError(std::string(call.path), "Too many open files")
                   : rocksdb::IOStatus::OK();
    });
    SCOPED_TRACE(skipped);
    Repeat("open child", [&] { return one.OpenChild(); });
    EXPECT_GT(opens.load(), skipped);
    Repeat("freeze child", [&] { return one.FreezeChild(); });
    EXPECT_EQ(one.spy().buffered_tables.load(), 0);
  }
}

TEST(Engine, WarnsAndUsesThePageCacheIfDirectReadsAreRefused) {
  ThreadedStore one;
  one.spy().refuses_direct_reads = true;
  one.Restart();
  ASSERT_TRUE(one.Write(Put("a", "1")).ok());
  ASSERT_TRUE(one.BeginFlush().get().ok());
  EXPECT_GT(one.spy().buffered_tables.load(), 0);
  EXPECT_NE(one.log().text().find("page cache"), std::string::npos) << one.log().text();
}

TEST(Engine, AnExceededQuotaPasses) { EXPECT_TRUE(SurvivesShortage("Disk quota exceeded", 0)); }

bool WritesTable(const sim::DiskCall& call) {
  return call.operation == sim::DiskOperation::kWrite && call.path.ends_with(".sst");
}

bool IsManifest(const sim::DiskCall& call) {
  return call.path.find("MANIFEST") != std::string_view::npos;
}

// Flushes, and gives up after ten seconds.
Status FlushSoon(ThreadedStore& one) {
  std::future<Status> flushed = one.BeginFlush();
  if (flushed.wait_for(std::chrono::seconds(10)) == std::future_status::ready) return flushed.get();
  return Error(Reason::kNotReady, "the flush hangs");
}

TEST(Engine, FlushesGoOnAfterACompactionFoundNoSpace) {
  std::atomic<bool> full = true;
  std::atomic<int> refused = 0;
  ThreadedStore one;
  one.disk().SetCallHook([&](const sim::DiskCall& call) {
    // Flushes write one value each, and fit. A compaction writes several.
    if (!full || !WritesTable(call) || call.bytes < 60'000) return rocksdb::IOStatus::OK();
    ++refused;
    return rocksdb::IOStatus::NoSpace();
  });
  Random random(1);
  for (int i = 0; i < 12; ++i) {
    std::string value(30'000, ' ');
    for (char& byte : value) byte = static_cast<char>(random.Next());
    // The two short keys make the tables overlap, so that they are merged and not just moved.
    for (const char* key : {"a", "z"}) ASSERT_TRUE(one.Write(Put(key, "v")).ok());
    ASSERT_TRUE(one.Write(Put("key" + std::to_string(i), value)).ok());
    const Status flushed = FlushSoon(one);
    ASSERT_TRUE(flushed.ok()) << i << ": " << flushed;
    if (i == 8) ASSERT_TRUE(Eventually([&] { return refused > 1; }));
  }
  full = false;
}

TEST(Engine, AFlushThatSucceedsBehindTwoFailedOnesIsKept) {
  std::atomic<bool> queued = false;
  std::atomic<int> failures_left = 2;
  std::atomic<int> tables = 0;
  ThreadedStore one;
  one.disk().SetCallHook([&](const sim::DiskCall& call) {
    if (call.operation != sim::DiskOperation::kCreate || !call.path.ends_with(".sst")) {
      return rocksdb::IOStatus::OK();
    }
    EXPECT_TRUE(Eventually([&] { return queued.load(); }));
    // Each flush writes two tables, and the first of them fails.
    return tables++ % 2 == 0 && failures_left-- > 0 ? rocksdb::IOStatus::NoSpace()
                                                    : rocksdb::IOStatus::OK();
  });
  for (const char* key : {"a", "b", "c"}) {
    ASSERT_TRUE(one.Write(Put(key, "v")).ok());
    one.BeginFlush();
  }
  queued = true;
  EXPECT_TRUE(Eventually([&] { return one.store().durable() == one.store().applied(); }));
  EXPECT_LT(failures_left, 1);
}

TEST(Engine, AStalledWriteFailsWhenTheDiskIsFullAndSucceedsLater) {
  std::atomic<bool> stuck = true;
  std::atomic<bool> full = true;
  ThreadedStore one(/*memtable_bytes=*/64 << 10);
  one.disk().SetCallHook([&](const sim::DiskCall& call) {
    if (!WritesTable(call)) return rocksdb::IOStatus::OK();
    EXPECT_TRUE(Eventually([&] { return !stuck; }));
    return full ? rocksdb::IOStatus::NoSpace() : rocksdb::IOStatus::OK();
  });
  const std::string value(8 << 10, 'v');
  const WriteOp put = Put("a", value);
  std::future<Status> refused = std::async(std::launch::async, [&] {
    Status status;
    for (int i = 0; i < 1000 && status.ok(); ++i) status = one.Write(put);
    return status;
  });
  EXPECT_TRUE(Eventually([&] { return one.store().Counts().write_stalled; }));
  stuck = false;
  EXPECT_EQ(ReasonOf(refused.get()), Reason::kDiskFull);
  full = false;
  Repeat("put", [&] { return one.Write(put); });
  Repeat("flush", [&] { return FlushSoon(one); });
}

TEST(Engine, TheStoreClosesWhileTheManifestWaitsForSpace) {
  ThreadedStore one;
  one.disk().SetCallHook([](const sim::DiskCall& call) {
    return call.operation == sim::DiskOperation::kWrite && IsManifest(call)
               ? rocksdb::IOStatus::NoSpace()
               : rocksdb::IOStatus::OK();
  });
  ASSERT_TRUE(one.Write(Put("a", "1")).ok());
  EXPECT_EQ(ReasonOf(FlushSoon(one)), Reason::kDiskFull);
  EXPECT_EQ(ReasonOf(one.Write(Put("a", "2"))), Reason::kDiskFull);
  EXPECT_EQ(one.store().Get(kDefaultKeyspace, "a").value().value, "1");
}

TEST(Engine, AFailedSyncOfTheManifestOrDirectoryIsFinalEvenOnAFullDisk) {
  for (const auto operation : {sim::DiskOperation::kSync, sim::DiskOperation::kSyncDirectory}) {
    ThreadedStore one;
    one.disk().SetCallHook([=](const sim::DiskCall& call) {
      return call.operation == operation && !call.path.ends_with(".sst")
                 ? rocksdb::IOStatus::NoSpace()
                 : rocksdb::IOStatus::OK();
    });
    ASSERT_TRUE(one.Write(Put("a", "1")).ok());
    EXPECT_EQ(ReasonOf(FlushSoon(one)), Reason::kInternal);
    EXPECT_EQ(ReasonOf(one.Write(Put("a", "2"))), Reason::kInternal);
  }
}

// The parameter is part of the name of the file that finds no space.
class AfterAFullDisk : public testing::TestWithParam<const char*> {};
INSTANTIATE_TEST_SUITE_P(Engine, AfterAFullDisk, testing::Values(".sst", "MANIFEST"));

// RocksDB 7.8 would report success for work that it skips, once it had recovered from an error.
TEST_P(AfterAFullDisk, NothingIsLostInASplitOrMerge) {
  std::atomic<bool> full = true;
  ThreadedStore one;
  one.disk().SetCallHook([&](const sim::DiskCall& call) {
    // A slow disk: a checkpoint that does not wait for its flush misses it.
    if (WritesTable(call)) std::this_thread::sleep_for(std::chrono::milliseconds(20));
    const bool fails = full && call.operation == sim::DiskOperation::kWrite &&
                       call.path.find(GetParam()) != std::string_view::npos;
    return fails ? rocksdb::IOStatus::NoSpace() : rocksdb::IOStatus::OK();
  });
  ASSERT_TRUE(one.Write(Put("a", "1")).ok());
  ASSERT_EQ(ReasonOf(one.BeginFlush().get()), Reason::kDiskFull);
  full = false;
  Repeat("flush", [&] { return one.BeginFlush().get(); });
  Repeat("put", [&] { return one.Write(Put("z", "2")); });
  Repeat("split", [&] { return one.Split("m"); });
  ASSERT_TRUE(one.OpenChild().ok());
  EXPECT_EQ(one.child().Get(kDefaultKeyspace, "z").value().value, "2");
  ASSERT_TRUE(one.FreezeChild().ok());
  Repeat("merge", [&] { return one.AbsorbChild(); });
  EXPECT_EQ(one.store().Get(kDefaultKeyspace, "z").value().value, "2");
  one.Restart();
  EXPECT_EQ(one.store().Get(kDefaultKeyspace, "z").value().value, "2");
}

TEST(Engine, AFailedDiskIsFinalAndIsLogged) {
  ThreadedStore one;
  ASSERT_TRUE(one.Write(Put("a", "1")).ok());
  one.disk().SetCallHook([](const sim::DiskCall& call) {
    return call.operation == sim::DiskOperation::kSync && call.path.ends_with(".sst")
               ? rocksdb::IOStatus::IOError("Input/output error")
               : rocksdb::IOStatus::OK();
  });
  EXPECT_EQ(ReasonOf(one.BeginFlush().get()), Reason::kInternal);
  EXPECT_TRUE(Eventually([&] { return one.log().text().find("[error]") != std::string::npos; }));
  EXPECT_NE(one.log().text().find("Input/output error"), std::string::npos);
}

TEST(Engine, WriteStallsAreCountedAndLogged) {
  std::atomic<bool> stuck = true;
  ThreadedStore one(/*memtable_bytes=*/64 << 10);
  one.disk().SetCallHook([&](const sim::DiskCall& call) {
    if (call.operation == sim::DiskOperation::kWrite && call.path.ends_with(".sst")) {
      EXPECT_TRUE(Eventually([&] { return !stuck; }));
    }
    return rocksdb::IOStatus::OK();
  });
  EXPECT_EQ(one.store().Counts().write_stalls, 0U);
  std::thread writer([&] {
    while (stuck) EXPECT_TRUE(one.Write(Put("a", std::string(8 << 10, 'v'))).ok());
  });
  EXPECT_TRUE(Eventually([&] { return one.store().Counts().write_stalled; }));
  // RocksDB delays writes, which counts as a stall, one memtable before they stop and are logged.
  EXPECT_TRUE(Eventually([&] { return one.log().lines() > 0; }));
  stuck = false;
  writer.join();
  EXPECT_TRUE(Eventually([&] { return !one.store().Counts().write_stalled; }));
  EXPECT_GE(one.store().Counts().write_stalls, 1U);
  EXPECT_NE(one.log().text().find("group 2: writes are stalled"), std::string::npos)
      << one.log().text();
}

TEST(Engine, NormalOperationLogsNothing) {
  ThreadedStore one;
  const std::string large(1 << 20, 'v');
  for (int i = 0; i < 6; ++i) ASSERT_TRUE(one.Write(Put("a", large)).ok());
  ASSERT_TRUE(one.Split("b").ok());
  ASSERT_TRUE(one.BeginFlush().get().ok());
  ASSERT_TRUE(one.Vacuum().ok());
  EXPECT_EQ(one.log().text(), "");
}

class SteppedClock final : public rocksdb::SystemClockWrapper {
 public:
  SteppedClock() : SystemClockWrapper(rocksdb::SystemClock::Default()) {}
  const char* Name() const override { return "SteppedClock"; }
  std::uint64_t NowNanos() override { return now_us_ * 1000; }
  void Advance(std::uint64_t us) { now_us_ += us; }

 private:
  std::uint64_t now_us_ = 0;
};

TEST(EngineLog, LimitsWarningsAndErrorsSeparately) {
  const CapturedLog captured;
  const auto clock = std::make_shared<SteppedClock>();
  EngineLog log(captured.logger(), clock);
  for (std::uint64_t i = 0; i < EngineLog::kLinesPerPeriodMax + 7; ++i) log.Warn(kParent, "slow");
  log.Error(kChild, "broken");
  EXPECT_EQ(captured.lines(), EngineLog::kLinesPerPeriodMax + 1);
  EXPECT_NE(captured.text().find("group 3: broken"), std::string::npos);
  clock->Advance(EngineLog::kPeriodUs);
  log.Warn(kParent, "slow");
  EXPECT_NE(captured.text().find("slow (7 earlier"), std::string::npos);
}

}  // namespace
}  // namespace flotilla::kv
