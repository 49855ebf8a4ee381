// StorageMonitor: notices that a node's directories were deleted, renamed, replaced or unmounted.
//
// The write-ahead log checks its own segment before every acknowledgement. This class covers the
// rest, off the write path: the node polls it, and stops on an error. Any thread may call it.
#pragma once

#include <cstddef>
#include <map>
#include <mutex>
#include <string>
#include <utility>
#include <vector>

#include "base/status.h"
#include "base/types.h"
#include "raft/log/file_stamp.h"

namespace flotilla {

class StorageMonitor {
 public:
  // Check() examines this many groups, taking turns.
  static constexpr std::size_t kGroupsPerCheck = 32;

  // Without `stamp_file` every check passes.
  explicit StorageMonitor(raft::StampFile stamp_file) : stamp_file_(std::move(stamp_file)) {}

  // From now on `path` must name the same directory.
  void Add(const std::string& path);
  // The same, until RemoveGroup(), which must precede the removal of the files.
  void AddGroup(GroupId group, const std::string& path);
  void RemoveGroup(GroupId group);

  // Returns DATA_DAMAGED, naming the path and the way out. It must not run concurrently with
  // RemoveGroup().
  Status Check();

 private:
  struct Monitored {
    std::string path;
    raft::FileStamp stamp;
  };

  const raft::StampFile stamp_file_;
  std::mutex mutex_;  // guards everything below, and is not held across I/O
  std::vector<Monitored> fixed_;
  std::map<GroupId, Monitored> groups_;
  GroupId last_checked_;
};

}  // namespace flotilla
