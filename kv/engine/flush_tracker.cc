#include "kv/engine/flush_tracker.h"

#include <algorithm>

#include "base/timestamp.h"
#include "kv/format/txn_command.h"

namespace flotilla::kv {

ShardRange FlushTracker::flushed_range() const {
  const MutexLock lock(mutex_);
  return ranges_.empty() ? ShardRange() : ranges_.front().second;
}

bool FlushTracker::IsFlushed(raft::Index index) const {
  const MutexLock lock(mutex_);
  return IsFlushedLocked(index);
}

bool FlushTracker::HasUnflushedRangeChange() const {
  const MutexLock lock(mutex_);
  return unlogged_sequence_ != 0 || ranges_.size() > 1;
}

void FlushTracker::Reset(const Commit& state, const ShardRange& range) {
  const MutexLock lock(mutex_);
  commits_.Clear();
  ranges_ = {{state.index, range}};
  flushed_.store(state.index);
  AllowCollection(state);
}

void FlushTracker::NoteCommit(const Commit& commit, const ShardRange& range) {
  const MutexLock lock(mutex_);
  commits_.Add(commit);
  if (!ranges_.empty() && ranges_.back().second != range) ranges_.emplace_back(commit.index, range);
}

void FlushTracker::NoteUnloggedWrite(std::uint64_t sequence) {
  const MutexLock lock(mutex_);
  unlogged_sequence_ = sequence;
}

bool FlushTracker::AddWaiter(raft::Index index, Waiter done) {
  {
    const MutexLock lock(mutex_);
    if (!IsFlushedLocked(index)) {
      waits_.push_back({.index = index.value(), .done = std::move(done)});
      return true;
    }
  }
  done(durable());
  return false;
}

void FlushTracker::OnFlushed(std::uint64_t sequence) {
  std::vector<Wait> ready;
  {
    const MutexLock lock(mutex_);
    std::uint64_t index = flushed_.load();
    commits_.TakeUpTo(sequence, [&](const Commit& commit) {
      mutex_.AssertHeld();
      index = std::max(index, commit.index);
      AllowCollection(commit);
    });
    flushed_.store(index);
    if (sequence >= unlogged_sequence_) unlogged_sequence_ = 0;
    while (ranges_.size() > 1 && ranges_[1].first <= index) ranges_.pop_front();
    std::vector<Wait> waiting;
    for (Wait& wait : waits_) (wait.index <= index ? ready : waiting).push_back(std::move(wait));
    waits_ = std::move(waiting);
  }
  for (Wait& wait : ready) wait.done(durable());
}

void FlushTracker::FailWaiters(const Status& status) {
  std::vector<Wait> failed;
  {
    const MutexLock lock(mutex_);
    failed.swap(waits_);
  }
  for (Wait& wait : failed) wait.done(status);
}

void FlushTracker::AllowCollection(const Commit& flushed) {
  // Conflict checks need a tombstone for as long as an older transaction may commit.
  constexpr std::uint64_t kAgeMax = kTxnAgeMsMax << kTimestampCounterBits;
  const std::uint64_t old_enough =
      flushed.last_timestamp - std::min(flushed.last_timestamp, kAgeMax);
  // The safe point is stored last because the compaction filter loads it first (collector.cc).
  collector_.tombstone_point.store(std::min(flushed.safe_point, old_enough));
  collector_.safe_point.store(flushed.safe_point);
}

}  // namespace flotilla::kv
