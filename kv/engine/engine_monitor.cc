#include "kv/engine/engine_monitor.h"

#include <fmt/format.h>

#include <utility>

#include "kv/engine/engine_errors.h"

namespace flotilla::kv {

EngineMonitor::EngineMonitor(Callbacks callbacks, bool hides_shortages,
                             std::shared_ptr<rocksdb::SystemClock> clock)
    : callbacks_(std::move(callbacks)),
      hides_shortages_(hides_shortages),
      clock_(std::move(clock)) {}

Status EngineMonitor::failure() const {
  if (!failed_.load()) return absl::OkStatus();
  const std::lock_guard lock(failure_mutex_);
  if (!final_failure_.ok()) return final_failure_;
  return manifest_failure_.ok() ? flush_failure_ : manifest_failure_;
}

void EngineMonitor::SetFailure(Status& failure, Status status) {
  const std::lock_guard lock(failure_mutex_);
  failure = std::move(status);
  failed_ = !final_failure_.ok() || !manifest_failure_.ok() || !flush_failure_.ok();
}

void EngineMonitor::ChangeStalls(int by) {
  const std::lock_guard lock(stall_mutex_);
  stalls_ += by;
  callbacks_.on_stall(stalls_.load() > 0);
}

void EngineMonitor::PaceWrite(std::uint64_t bytes) {
  const auto delay =
      std::chrono::duration_cast<std::chrono::microseconds>(pacer_.OnWrite(bytes, Now()));
  if (delay.count() == 0) return;
  if (!pacing_reported_.exchange(true)) ChangeStalls(1);
  clock_->SleepForMicroseconds(static_cast<int>(delay.count()));
  ReportEndOfPacing();
}

void EngineMonitor::ReportEndOfPacing() {
  if (!pacer_.pacing() && pacing_reported_.exchange(false)) ChangeStalls(-1);
}

bool EngineMonitor::MayWait() const {
  return flushing_.load() || sealed_.load() || stalls_.load() > 0 || failed_.load() ||
         pacer_.pacing();
}

rocksdb::IOStatus EngineMonitor::RetryWhileShort(
    const std::function<rocksdb::IOStatus()>& operation) {
  constexpr int kPauseUs = 100'000;
  rocksdb::IOStatus done = operation();
  if (!IsShortage(done)) return done;
  while (IsShortage(done) && running()) {
    const Status error = FromRocks(done, "writing the manifest");
    SetFailure(manifest_failure_, error);
    callbacks_.on_background_error(error);
    clock_->SleepForMicroseconds(kPauseUs);
    done = operation();
  }
  SetFailure(manifest_failure_, absl::OkStatus());
  return done;
}

void EngineMonitor::OnMemTableSealed(const rocksdb::MemTableInfo& info) {
  if (!hides_shortages_) return;
  sealed_ = true;
  if (info.num_entries > 0) pacer_.OnSealed(info.first_seqno, Now());
}

void EngineMonitor::OnFlushBegin(rocksdb::DB* /*db*/, const rocksdb::FlushJobInfo& /*info*/) {
  flushing_ = true;
  callbacks_.on_flush_begun();
}

// Flushes run one at a time, and each takes along what earlier ones have left.
void EngineMonitor::OnFlushCompleted(rocksdb::DB* /*db*/, const rocksdb::FlushJobInfo& info) {
  flushing_ = false;
  retry_due_ = false;
  SetFailure(flush_failure_, absl::OkStatus());
  if (hides_shortages_) {
    pacer_.OnFlushed(info.largest_seqno, Now());
    ReportEndOfPacing();
  }
  callbacks_.on_flushed(info.largest_seqno);
}

void EngineMonitor::OnCompactionCompleted(rocksdb::DB* /*db*/,
                                          const rocksdb::CompactionJobInfo& info) {
  if (info.status.ok()) compaction_failed_ = false;
}

void EngineMonitor::OnBackgroundError(rocksdb::BackgroundErrorReason reason,
                                      rocksdb::Status* status) {
  using Cause = rocksdb::BackgroundErrorReason;
  Status error = FromRocks(*status, "RocksDB background job");
  const bool shortage = hides_shortages_ && IsShortage(*status);
  if (shortage && reason == Cause::kCompaction) {
    compaction_failed_ = true;
    *status = rocksdb::Status::OK();
    return;
  }
  flushing_ = false;
  if (shortage && (reason == Cause::kFlush || reason == Cause::kFlushNoWAL)) {
    SetFailure(flush_failure_, error);
    retry_due_ = true;
    *status = rocksdb::Status::OK();
  } else if (hides_shortages_ && running()) {
    if (shortage) {
      error = Error(Reason::kInternal, fmt::format("the manifest could not be synced ({}): free "
                                                   "the exhausted resource and restart the node",
                                                   status->ToString()));
    }
    SetFailure(final_failure_, error);
  }
  callbacks_.on_background_error(error);
}

void EngineMonitor::OnErrorRecoveryBegin(rocksdb::BackgroundErrorReason /*reason*/,
                                         rocksdb::Status /*error*/, bool* auto_recovery) {
  if (hides_shortages_) *auto_recovery = false;
}

void EngineMonitor::OnStallConditionsChanged(const rocksdb::WriteStallInfo& info) {
  using rocksdb::WriteStallCondition;
  ChangeStalls((info.condition.cur != WriteStallCondition::kNormal ? 1 : 0) -
               (info.condition.prev != WriteStallCondition::kNormal ? 1 : 0));
}

}  // namespace flotilla::kv
