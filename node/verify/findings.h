// Findings: the replicas that checks have found different or corrupt, as one node knows of them.
//
// Every node that took part in a check keeps its findings, and stores them in the file FINDINGS.
// There is at most one for each member of each group on this node. Any thread.
#pragma once

#include <functional>
#include <map>
#include <string>
#include <utility>

#include "base/mutex.h"
#include "base/status.h"
#include "node/health/health.h"

namespace rocksdb {
class FileSystem;
}

namespace flotilla {

class VerifyFindings {
 public:
  // An empty problem clears the finding. Returns whether that changes anything.
  bool Set(GroupId group, NodeId node, const std::string& problem);
  // Drops the findings about replicas that no longer exist.
  void Prune(const std::function<bool(GroupId, NodeId)>& exists);

  // Whether there are findings, or the file is out of date.
  bool needs_upkeep() const;
  void AddTo(NodeHealth& health) const;

  // These block on I/O, and only one thread may call them. Load() adds nothing after an error.
  Status Load(rocksdb::FileSystem& files, const std::string& directory);
  // Does nothing unless the findings have changed since the last success.
  Status Store(rocksdb::FileSystem& files, const std::string& directory);

 private:
  using Problems = std::map<std::pair<GroupId, NodeId>, std::string>;

  mutable Mutex mutex_;
  Problems problems_ ABSL_GUARDED_BY(mutex_);
  Problems stored_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace flotilla
