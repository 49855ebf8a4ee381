// EngineMonitor: listens to one database's background work and remembers how it went. Thread-safe.
//
// RocksDB 7.8 does not roll back an atomic flush that finishes while an earlier error is on record
// (pull request 11872 fixes that). Its memtables are then never flushed, and the recovery waits for
// them for ever. So RocksDB's recovery is not used, and shortages (of space, descriptors or memory)
// are kept off its record. RocksDB repeats a failed compaction by itself. Database repeats a failed
// flush, and refuses writes until it succeeds. Writes to the manifest wait (shortage_guard.h). Any
// error that RocksDB does record is final. Later releases are treated the same, because their
// recovery covers a full disk but no other shortage.
#pragma once

#include <rocksdb/io_status.h>
#include <rocksdb/listener.h>
#include <rocksdb/system_clock.h>

#include <atomic>
#include <functional>
#include <memory>
#include <mutex>

#include "base/status.h"
#include "kv/engine/write_pacer.h"

namespace flotilla::kv {

class EngineMonitor final : public rocksdb::EventListener {
 public:
  // All are called on RocksDB's threads, and `on_stall` also on the thread that writes.
  struct Callbacks {
    // What is written from here on is not in the flush.
    std::function<void()> on_flush_begun;
    // Everything written up to this sequence number is on disk.
    std::function<void(rocksdb::SequenceNumber)> on_flushed;
    // A flush that was requested may not take place.
    std::function<void(Status)> on_background_error;
    // Writes have begun (true) or ceased to be delayed or stopped.
    std::function<void(bool)> on_stall;
  };

  // Without `hides_shortages`, RocksDB records every error and DB::Resume() clears it. That is safe
  // if its background work runs on the thread that writes.
  EngineMonitor(Callbacks callbacks, bool hides_shortages,
                std::shared_ptr<rocksdb::SystemClock> clock);

  // True from when the database has been opened until it begins to close.
  bool running() const { return running_.load(); }
  void set_running(bool running) { running_ = running; }

  // Why flushes cannot succeed now: a shortage or a final error. OK otherwise.
  Status failure() const;
  // Returns true once for each failed flush: the caller must request another, or call
  // ReturnFlushRetry().
  bool TakeFlushRetry() { return retry_due_.exchange(false); }
  void ReturnFlushRetry() { retry_due_ = true; }
  bool flush_retry_due() const { return retry_due_.load(); }
  // The last compaction failed for a shortage.
  bool compaction_failed() const { return compaction_failed_.load(); }

  // A memtable was sealed since the last call of ClearSealed().
  bool sealed() const { return sealed_.load(); }
  void ClearSealed() { sealed_ = false; }
  // Adds 1 or -1 to the number of reasons for which writes stall.
  void ChangeStalls(int by);
  // Waits for as long as WritePacer asks. For the thread that writes.
  void PaceWrite(std::uint64_t bytes);
  // A write may have to wait for the disk now.
  bool MayWait() const;

  // Repeats `operation` for as long as it fails for a shortage and the database is running.
  // failure() reports the shortage meanwhile.
  rocksdb::IOStatus RetryWhileShort(const std::function<rocksdb::IOStatus()>& operation);

  void OnMemTableSealed(const rocksdb::MemTableInfo& info) override;
  void OnFlushBegin(rocksdb::DB* db, const rocksdb::FlushJobInfo& info) override;
  void OnFlushCompleted(rocksdb::DB* db, const rocksdb::FlushJobInfo& info) override;
  void OnCompactionCompleted(rocksdb::DB* db, const rocksdb::CompactionJobInfo& info) override;
  void OnBackgroundError(rocksdb::BackgroundErrorReason reason, rocksdb::Status* status) override;
  void OnErrorRecoveryBegin(rocksdb::BackgroundErrorReason reason, rocksdb::Status error,
                            bool* auto_recovery) override;
  void OnStallConditionsChanged(const rocksdb::WriteStallInfo& info) override;

 private:
  // Assigns `status` to one of the three failures.
  void SetFailure(Status& failure, Status status);
  void ReportEndOfPacing();
  Duration Now() const { return Duration(clock_->NowNanos()); }

  const Callbacks callbacks_;
  const bool hides_shortages_;
  const std::shared_ptr<rocksdb::SystemClock> clock_;
  std::atomic<bool> running_{false};

  mutable std::mutex failure_mutex_;  // guards the next three
  Status final_failure_;
  Status manifest_failure_;
  Status flush_failure_;
  std::atomic<bool> failed_{false};  // one of them is an error
  std::atomic<bool> retry_due_{false};
  std::atomic<bool> compaction_failed_{false};

  std::atomic<bool> sealed_{false};
  // A flush holds a lock while it syncs the directory, and the next full memtable needs that lock.
  std::atomic<bool> flushing_{false};
  WritePacer pacer_;
  // It counts as one reason for a stall.
  std::atomic<bool> pacing_reported_{false};
  std::mutex stall_mutex_;  // orders the calls of on_stall
  std::atomic<int> stalls_{0};
};

}  // namespace flotilla::kv
