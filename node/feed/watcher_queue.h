// WatcherQueue: watchers that wait for a turn. Tenants take turns, and each one's watchers are
// served in order. The watchers without a tenant count as one. Feed strand.
#pragma once

#include <deque>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

#include "node/feed/watcher.h"

namespace flotilla {

class WatcherQueue {
 public:
  bool empty() const { return queues_.empty(); }
  // Whether watchers of this one's tenant wait.
  bool HasPeersOf(const Watcher& watcher) const { return queues_.contains(TenantOf(watcher)); }
  bool HasUntenanted() const { return queues_.contains(""); }

  void Push(std::shared_ptr<Watcher> watcher) {
    auto& queue = queues_[std::string(TenantOf(*watcher))];
    queue.push_back(std::move(watcher));
  }
  // Passes over the tenants whose first watcher `may_run` refuses. Null if none is left.
  template <class MayRun>
  std::shared_ptr<Watcher> Pop(MayRun may_run) {
    auto next = queues_.upper_bound(last_);
    for (std::size_t left = queues_.size(); left > 0; --left, ++next) {
      if (next == queues_.end()) next = queues_.begin();
      if (!may_run(*next->second.front())) continue;
      last_ = next->first;
      std::shared_ptr<Watcher> watcher = std::move(next->second.front());
      next->second.pop_front();
      if (next->second.empty()) queues_.erase(next);
      return watcher;
    }
    return nullptr;
  }
  std::shared_ptr<Watcher> Pop() {
    return Pop([](const Watcher&) { return true; });
  }

 private:
  static std::string_view TenantOf(const Watcher& watcher) {
    return watcher.share != nullptr ? std::string_view(watcher.share->tenant) : "";
  }

  // None is empty.
  std::map<std::string, std::deque<std::shared_ptr<Watcher>>, std::less<>> queues_;
  std::string last_;
};

}  // namespace flotilla
