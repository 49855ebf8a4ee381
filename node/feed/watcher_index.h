// WatcherIndex: finds the watchers of a key without looking at the others.
//
// Watchers are grouped by the prefix that all keys of their range share, so a lookup costs one
// search for each length that these prefixes have. One thread at a time.
#pragma once

#include <cstddef>
#include <functional>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "node/feed/watch_range.h"
#include "node/feed/watcher.h"

namespace flotilla {

class WatcherIndex {
 public:
  void Add(Watcher& watcher) {
    const std::string_view prefix = CommonPrefixOf(watcher.spec.range);
    by_prefix_[std::string(prefix)].emplace(watcher.serial, &watcher);
    ++lengths_[prefix.size()];
    ++size_;
  }

  // The watcher must have been added.
  void Remove(const Watcher& watcher) {
    const std::string_view prefix = CommonPrefixOf(watcher.spec.range);
    const auto group = by_prefix_.find(prefix);
    group->second.erase(watcher.serial);
    if (group->second.empty()) by_prefix_.erase(group);
    if (--lengths_[prefix.size()] == 0) lengths_.erase(prefix.size());
    --size_;
  }

  // `visit` must not change the index.
  template <class Visit>
  void ForEachWatcherOf(std::string_view key, Visit visit) const {
    for (const auto& [length, count] : lengths_) {
      if (length > key.size()) return;
      const auto group = by_prefix_.find(key.substr(0, length));
      if (group == by_prefix_.end()) continue;
      for (const auto& [serial, watcher] : group->second) {
        if (RangeContains(watcher->spec.range, key)) visit(*watcher);
      }
    }
  }

  std::vector<Watcher*> All() const {
    std::vector<Watcher*> all;
    for (const auto& [prefix, group] : by_prefix_) {
      for (const auto& [serial, watcher] : group) all.push_back(watcher);
    }
    return all;
  }
  std::size_t size() const { return size_; }

 private:
  std::map<std::string, WatcherSet, std::less<>> by_prefix_;
  // How many watchers have a prefix of each length.
  std::map<std::size_t, std::size_t> lengths_;
  std::size_t size_ = 0;
};

}  // namespace flotilla
