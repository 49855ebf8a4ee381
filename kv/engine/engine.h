// Engine: a store's current database and key range, and the mutex that keeps both stable.
//
// A snapshot or a rollback replaces the Database; the Engine lives as long as the store. An install
// that a full disk has interrupted leaves no database, and reads fail with NOT_READY meanwhile.
//
// Only the apply strand writes to the database, replaces it or changes the range. It does the last
// two with mutex() held exclusively, and may read both without the mutex through the strand_
// accessors. Every other thread holds mutex() in shared mode from its range check to the end of its
// read. Ordinary writes take no lock.
//
// Lock order: mutex(), then the pin of WithPinnedDatabase(), then the mutexes of the store's other
// parts. A merge holds the right group's mutex() without its own.
#pragma once

#include <absl/functional/function_ref.h>

#include <atomic>
#include <cstdint>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>

#include "base/mutex.h"
#include "kv/engine/database.h"
#include "kv/engine/flush_tracker.h"
#include "kv/engine/store_directory.h"
#include "kv/engine/write_stalls.h"
#include "kv/engine/writer_first_mutex.h"
#include "kv/types/shard_range.h"
#include "kv/types/store_options.h"

namespace flotilla::kv {

class Engine {
 public:
  // Both arguments must outlive the engine.
  Engine(const StoreOptions& options, const StoreResources& resources);

  // ---- any thread ------------------------------------------------------------------------------

  rocksdb::Env& env() const { return *resources_.env; }
  const StoreResources& resources() const { return resources_; }
  const StoreDirectory& directory() const { return directory_; }
  // The database's directory, which error messages name.
  const std::string& path() const { return directory_.db(); }
  GroupId group() const { return options_.group; }
  bool inline_background_work() const { return options_.inline_background_work; }
  FlushTracker& flushes() { return flushes_; }
  const FlushTracker& flushes() const { return flushes_; }
  CollectorState& collector() const { return *collector_; }
  const WriteStalls& stalls() const { return stalls_; }
  std::uint64_t unflushed_bytes() const { return unflushed_.load(); }
  // range().frozen, without the mutex.
  bool frozen() const { return frozen_.load(); }

  void Warn(std::string_view message) const;
  // Adds the file and offset to a corruption error if RocksDB gave none. Searches only once.
  Status LocateCorruption(const Status& status);
  // With inline_background_work, runs the flushes and compactions that RocksDB has scheduled.
  void RunBackgroundWork() const;
  // Runs a long compaction without mutex(), so that it does not block a change of the range.
  // Close() cancels the compaction and waits for `work` to return. `work` must not take mutex().
  Status WithPinnedDatabase(absl::FunctionRef<Status(Database&)> work) ABSL_LOCKS_EXCLUDED(mutex_);

  // ---- with the mutex held ---------------------------------------------------------------------

  WriterFirstMutex& mutex() const ABSL_LOCK_RETURNED(mutex_) { return mutex_; }
  bool is_open() const ABSL_SHARED_LOCKS_REQUIRED(mutex_) { return database_ != nullptr; }
  // NOT_READY if there is no database.
  Status CheckOpen() const ABSL_SHARED_LOCKS_REQUIRED(mutex_) {
    return is_open() ? absl::OkStatus() : NotOpen();
  }
  Database& database() const ABSL_SHARED_LOCKS_REQUIRED(mutex_) { return *database_; }
  const ShardRange& range() const ABSL_SHARED_LOCKS_REQUIRED(mutex_) { return range_; }

  Status Open() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void Close() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // Sets the range to the one that the database has stored.
  Status LoadRange() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void SetRange(const ShardRange& range) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  // ---- apply strand, with or without the mutex -------------------------------------------------

  Status CheckOpenOnStrand() const ABSL_NO_THREAD_SAFETY_ANALYSIS { return CheckOpen(); }
  Database& strand_database() const ABSL_NO_THREAD_SAFETY_ANALYSIS { return *database_; }
  const ShardRange& strand_range() const ABSL_NO_THREAD_SAFETY_ANALYSIS { return range_; }

  void SetLeading(bool leading);
  // Call before applying entries. Recovers from NoteShortage(), and may wait for the disk.
  Status PrepareToWrite();
  // Whether PrepareToWrite() or a write may fail or wait for the disk now.
  bool WriteMayWait() const;
  // A write has failed for lack of disk space or of another resource.
  void NoteShortage() { must_resume_ = true; }
  // Accounts for a written batch. With inline_background_work, flushes a full memtable.
  Status NoteWritten(std::uint64_t bytes);
  // Requests a flush and does not wait for it. With inline_background_work, fails with DISK_FULL
  // if it might not fit. A thread that holds the mutex may call it too.
  Status RequestFlush();
  // The same after an entry that is applied whether or not the disk has room or time for a flush.
  // Returns only final errors.
  Status TryFlush();
  // Creates `target` as a synced, hard-linked copy of the flushed state.
  Status Checkpoint(const std::string& target) const;

 private:
  Status NotOpen() const;
  bool MustPrepareForLoad() const;
  Status LinkLiveFiles(const std::string& target) const;

  const StoreOptions& options_;
  const StoreResources& resources_;
  const StoreDirectory directory_;

  // RocksDB's threads use these four, so they are declared before the database.
  const std::shared_ptr<CollectorState> collector_ = std::make_shared<CollectorState>();
  FlushTracker flushes_{*collector_};
  UnflushedBytes unflushed_;
  WriteStalls stalls_;

  mutable WriterFirstMutex mutex_;
  std::unique_ptr<Database> database_ ABSL_GUARDED_BY(mutex_);
  ShardRange range_ ABSL_GUARDED_BY(mutex_);
  std::atomic<bool> frozen_{false};
  // Keeps the database alive. It is acquired with mutex_ held, and kept after that is released.
  Mutex pin_ ABSL_ACQUIRED_AFTER(mutex_);

  std::once_flag corruption_searched_;
  std::string corruption_place_;

  // Apply strand.
  bool must_resume_ = false;
  bool leading_ = false;
  // Since the database was opened or leading_ changed.
  std::uint64_t written_bytes_ = 0;
  // The argument of the last Database::PrepareForLoad().
  std::optional<bool> prepared_leading_;
};

}  // namespace flotilla::kv
