// FlushTracker: which part of a store's state survives a crash, and who waits for more of it.
//
// RocksDB reports flushes by sequence number. This class translates them into the durable log
// index, the durable key range and the safe point that the compaction filter may use. The filter
// gets only a flushed safe point, so that a restarted replica never serves reads of versions that
// are gone.
//
// Thread-safe. Its mutex is a leaf: waiters are called without it.
#pragma once

#include <atomic>
#include <cstdint>
#include <deque>
#include <utility>
#include <vector>

#include "base/function.h"
#include "base/mutex.h"
#include "base/status.h"
#include "kv/engine/database.h"
#include "kv/engine/unflushed_commits.h"
#include "kv/types/shard_range.h"
#include "raft/core/types.h"

namespace flotilla::kv {

class FlushTracker {
 public:
  using Commit = UnflushedCommits::Commit;
  using Waiter = UniqueFunction<void(StatusOr<raft::Index>)>;

  explicit FlushTracker(CollectorState& collector) : collector_(collector) {}

  // The last log index in the database's files.
  raft::Index flushed() const { return raft::Index(flushed_.load()); }
  // The index that a restart begins with: that of the rollback base if there is one.
  raft::Index durable() const {
    const raft::Index pinned = base();
    return pinned ? pinned : flushed();
  }
  // The key range as of flushed().
  ShardRange flushed_range() const ABSL_LOCKS_EXCLUDED(mutex_);
  // Whether the files hold everything up to the index, and every unlogged write.
  bool IsFlushed(raft::Index index) const ABSL_LOCKS_EXCLUDED(mutex_);
  // Whether a change of the range or an unlogged write is only in a memtable.
  bool HasUnflushedRangeChange() const ABSL_LOCKS_EXCLUDED(mutex_);

  // The index of the rollback base (kv/store/checkpoints.h). Zero: there is none.
  raft::Index base() const { return raft::Index(base_.load()); }
  void set_base(raft::Index index) { base_.store(index.value()); }

  // Starts from the state that was read from a database. `state.sequence` is ignored.
  void Reset(const Commit& state, const ShardRange& range) ABSL_LOCKS_EXCLUDED(mutex_);
  // Records a batch that was written, and the range that the group has after it.
  void NoteCommit(const Commit& commit, const ShardRange& range) ABSL_LOCKS_EXCLUDED(mutex_);
  // Records a write that belongs to no log entry, such as the initialization of a split's child.
  // A restart repeats it, so durable() does not depend on it. A checkpoint does.
  void NoteUnloggedWrite(std::uint64_t sequence) ABSL_LOCKS_EXCLUDED(mutex_);
  // For a newly opened database, whose sequence numbers are unrelated to those before.
  void ForgetUnloggedWrite() ABSL_LOCKS_EXCLUDED(mutex_) { NoteUnloggedWrite(0); }

  // Calls `done` with durable() once the index is flushed. Returns false if it has done so already,
  // and true if the caller has to request a flush.
  bool AddWaiter(raft::Index index, Waiter done) ABSL_LOCKS_EXCLUDED(mutex_);
  // Everything up to this sequence number is on disk.
  void OnFlushed(std::uint64_t sequence) ABSL_LOCKS_EXCLUDED(mutex_);
  void FailWaiters(const Status& status) ABSL_LOCKS_EXCLUDED(mutex_);

 private:
  struct Wait {
    std::uint64_t index;
    Waiter done;
  };

  bool IsFlushedLocked(raft::Index index) const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
    return flushed() >= index && unlogged_sequence_ == 0;
  }
  void AllowCollection(const Commit& flushed) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  CollectorState& collector_;
  std::atomic<std::uint64_t> base_{0};

  mutable Mutex mutex_;
  // Written with the mutex held, and read without it.
  std::atomic<std::uint64_t> flushed_{0};
  UnflushedCommits commits_ ABSL_GUARDED_BY(mutex_);
  // The flushed range and those after it, each with the log index at which it took effect.
  std::deque<std::pair<std::uint64_t, ShardRange>> ranges_ ABSL_GUARDED_BY(mutex_);
  // The sequence number of the last unlogged write. Zero once that is flushed.
  std::uint64_t unlogged_sequence_ ABSL_GUARDED_BY(mutex_) = 0;
  std::vector<Wait> waits_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace flotilla::kv
