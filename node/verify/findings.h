// Findings: the replicas that checks have found different or corrupt, as one node knows of them.
//
// Every node that took part in a check keeps its findings in memory, so they outlast the restart of
// any one node. There is at most one for each member of each group on this node. Any thread.
#pragma once

#include <functional>
#include <map>
#include <string>
#include <utility>

#include "base/mutex.h"
#include "node/health/health.h"

namespace flotilla {

class VerifyFindings {
 public:
  // An empty problem clears the finding. Returns whether that changes anything.
  bool Set(GroupId group, NodeId node, const std::string& problem) {
    const MutexLock lock(mutex_);
    if (problem.empty()) return problems_.erase({group, node}) > 0;
    return std::exchange(problems_[{group, node}], problem) != problem;
  }

  // Drops the findings about replicas that no longer exist.
  void Prune(const std::function<bool(GroupId, NodeId)>& exists) {
    const MutexLock lock(mutex_);
    std::erase_if(problems_,
                  [&](const auto& one) { return !exists(one.first.first, one.first.second); });
  }

  bool empty() const {
    const MutexLock lock(mutex_);
    return problems_.empty();
  }

  void AddTo(NodeHealth& health) const {
    const MutexLock lock(mutex_);
    std::uint64_t& count = health.counts[static_cast<std::size_t>(ProblemKind::kReplicaDiffers)];
    for (const auto& [replica, problem] : problems_) {
      if (++count > NodeHealth::kListedPerKindMax) continue;
      health.problems.push_back({.kind = ProblemKind::kReplicaDiffers,
                                 .group = replica.first,
                                 .node = replica.second,
                                 .message = problem});
    }
  }

 private:
  mutable Mutex mutex_;
  std::map<std::pair<GroupId, NodeId>, std::string> problems_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace flotilla
