#include "shard/replica/time/closed_times.h"

#include <algorithm>

namespace flotilla {

void ClosedTimes::Note(const Close& close) {
  std::lock_guard lock(mutex_);
  // One that lags far behind: the first are those that it reaches first.
  if (pending_.size() == kPendingMax) pending_.pop_back();
  pending_.push_back(close);
}

ClosedTimes::Closed ClosedTimes::At(raft::Index applied) {
  std::lock_guard lock(mutex_);
  std::erase_if(pending_, [&](const Close& close) {
    if (close.index > applied) return false;
    index_ = std::max(index_, close.index);
    closed_.timestamp = std::max(closed_.timestamp, close.timestamp);
    closed_.asked = std::max(closed_.asked, close.asked);
    return true;
  });
  return index_ <= applied ? closed_ : Closed();
}

std::optional<raft::Index> ClosedTimes::IndexFor(Timestamp at) {
  std::lock_guard lock(mutex_);
  if (at <= closed_.timestamp) return index_;
  std::optional<raft::Index> lowest;
  for (const Close& close : pending_) {
    if (at <= close.timestamp) lowest = std::min(lowest.value_or(close.index), close.index);
  }
  return lowest;
}

bool ClosedTimes::StillWanted(MonoTime now, Duration patience) {
  const MonoTime last{Duration(wanted_.load(std::memory_order_relaxed))};
  if (now - last < patience) return true;
  known_.store(false);
  return false;
}

}  // namespace flotilla
