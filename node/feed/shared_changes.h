// SharedChanges: makes the changes of a page shareable, and counts the pages that are still held.
//
// A page cannot end within a timestamp, so it may be far larger than requested. All readers of such
// a timestamp get the same copy of each part, even if they divide it differently.
//
// Any thread.
#pragma once

#include <atomic>
#include <cstddef>
#include <map>
#include <memory>
#include <vector>

#include "base/mutex.h"
#include "kv/types/changes.h"

namespace flotilla {

// All changes of a span up to `through`, in the order of kv::Change::Precedes().
struct SharedPage {
  std::vector<std::shared_ptr<const kv::Change>> changes = {};
  Timestamp through = {};
};

class SharedChanges {
 public:
  // Each result keeps all of `changes` in memory.
  std::vector<std::shared_ptr<const kv::Change>> Share(std::vector<kv::Change> changes) const;
  std::size_t held_bytes() const { return held_bytes_->load(); }

 private:
  using Counter = std::shared_ptr<std::atomic<std::size_t>>;
  struct Page;

  std::vector<std::shared_ptr<const Page>> LargePagesAt(Timestamp timestamp) const;

  const Counter held_bytes_ = std::make_shared<std::atomic<std::size_t>>(0);
  // Later pages, as most live ones are, need no lookup.
  mutable std::atomic<Timestamp> newest_large_;
  mutable Mutex mutex_;
  // The large pages that have only one timestamp, and so are in key order.
  mutable std::multimap<Timestamp, std::weak_ptr<const Page>> large_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace flotilla
