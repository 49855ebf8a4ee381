// DeferredGroups: the replicas that a node found at start-up but had no resources to open.
//
// Their files and log entries stay untouched, and the node opens them, oldest first, when
// resources become free. To the rest of the cluster they look like replicas on a node that is down.
//
// The node does not know the key range of a deferred group. While there is one, it therefore
// creates no empty replica, which a deferred parent might have to split off, and deletes no frozen
// replica, which a deferred neighbour might have to merge. A frozen replica is never deferred.
//
// Any thread may call any method.
#pragma once

#include <cstddef>
#include <map>
#include <mutex>
#include <optional>
#include <utility>

#include "base/clock.h"
#include "base/types.h"
#include "raft/log/log.h"

namespace flotilla {

class DeferredGroups {
 public:
  // `logged` is what recovery found of the group in the write-ahead log.
  void Add(GroupId group, const raft::RecoveredGroup& logged) {
    const std::scoped_lock lock(mutex_);
    groups_.emplace(group, logged);
  }
  // Call this only after the group has been opened.
  void Remove(GroupId group) {
    const std::scoped_lock lock(mutex_);
    groups_.erase(group);
  }

  bool Contains(GroupId group) const {
    const std::scoped_lock lock(mutex_);
    return groups_.contains(group);
  }
  std::size_t size() const {
    const std::scoped_lock lock(mutex_);
    return groups_.size();
  }
  bool empty() const { return size() == 0; }

  // Starts an attempt to open the oldest group, and returns it. Returns nothing if there is none,
  // if an attempt is running, or if the next one is not due.
  std::optional<std::pair<GroupId, raft::RecoveredGroup>> BeginAttempt(MonoTime now) {
    const std::scoped_lock lock(mutex_);
    if (groups_.empty() || now < next_attempt_) return std::nullopt;
    next_attempt_ = MonoTime::max();
    return *groups_.begin();
  }
  void EndAttempt(MonoTime next_attempt) {
    const std::scoped_lock lock(mutex_);
    next_attempt_ = next_attempt;
  }

 private:
  mutable std::mutex mutex_;
  std::map<GroupId, raft::RecoveredGroup> groups_;
  MonoTime next_attempt_;  // MonoTime::max() during an attempt
};

}  // namespace flotilla
