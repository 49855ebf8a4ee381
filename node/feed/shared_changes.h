// SharedChanges: makes the changes of a page shareable, and counts the pages that are still held.
//
// Any thread.
#pragma once

#include <atomic>
#include <cstddef>
#include <memory>
#include <utility>
#include <vector>

#include "kv/types/changes.h"

namespace flotilla {

class SharedChanges {
 public:
  // Each result keeps the whole page in memory.
  std::vector<std::shared_ptr<const kv::Change>> Share(std::vector<kv::Change> changes) const {
    std::vector<std::shared_ptr<const kv::Change>> shared;
    if (changes.empty()) return shared;
    const auto page = std::make_shared<Page>(std::move(changes), held_bytes_);
    shared.reserve(page->changes.size());
    for (const kv::Change& change : page->changes) shared.emplace_back(page, &change);
    return shared;
  }
  std::size_t held_bytes() const { return held_bytes_->load(); }

 private:
  using Counter = std::shared_ptr<std::atomic<std::size_t>>;

  struct Page {
    Page(std::vector<kv::Change> all, Counter total)
        : changes(std::move(all)), counter(std::move(total)) {
      for (const kv::Change& change : changes) bytes += change.bytes();
      *counter += bytes;
    }
    Page(const Page&) = delete;
    Page& operator=(const Page&) = delete;
    ~Page() { *counter -= bytes; }

    const std::vector<kv::Change> changes;
    const Counter counter;
    std::size_t bytes = 0;
  };

  const Counter held_bytes_ = std::make_shared<std::atomic<std::size_t>>(0);
};

}  // namespace flotilla
