#include "shard/datadir/storage_monitor.h"

#include <algorithm>

namespace flotilla {

void StorageMonitor::Add(const std::string& path) {
  if (!stamp_file_) return;
  const StatusOr<raft::FileStamp> stamp = stamp_file_(path);
  const std::scoped_lock lock(mutex_);
  if (stamp.ok()) fixed_.push_back({.path = path, .stamp = *stamp});
}

void StorageMonitor::AddGroup(GroupId group, const std::string& path) {
  if (!stamp_file_) return;
  const StatusOr<raft::FileStamp> stamp = stamp_file_(path);
  const std::scoped_lock lock(mutex_);
  if (stamp.ok()) groups_[group] = {.path = path, .stamp = *stamp};
}

void StorageMonitor::RemoveGroup(GroupId group) {
  const std::scoped_lock lock(mutex_);
  groups_.erase(group);
}

Status StorageMonitor::Check() {
  std::vector<Monitored> due;
  {
    const std::scoped_lock lock(mutex_);
    due = fixed_;
    auto next = groups_.upper_bound(last_checked_);
    for (std::size_t i = 0; i < std::min(kGroupsPerCheck, groups_.size()); ++i, ++next) {
      if (next == groups_.end()) next = groups_.begin();
      last_checked_ = next->first;
      due.push_back(next->second);
    }
  }
  for (const Monitored& one : due) {
    RETURN_IF_ERROR(raft::CheckSameFile(one.path, one.stamp, stamp_file_(one.path)));
  }
  return absl::OkStatus();
}

}  // namespace flotilla
