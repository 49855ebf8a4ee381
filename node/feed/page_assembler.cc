#include "node/feed/page_assembler.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "kv/mvcc/change_collector.h"

namespace flotilla {

void PageAssembler::Add(kv::ChangesPage part) {
  if (!large_.empty()) {
    const auto large =
        std::ranges::lower_bound(part.changes, through(), {}, &kv::Change::timestamp);
    // Earlier changes get a page of their own.
    if (large != part.changes.begin()) part.through = std::prev(large)->timestamp;
    if (part.through < through()) {
      part.changes.erase(large, part.changes.end());
      large_.clear();
      large_bytes_ = 0;
    }
  }
  own_.through = std::min(own_.through, part.through);
  for (const kv::Change& change : part.changes) own_bytes_ += change.bytes();
  std::ranges::move(part.changes, std::back_inserter(own_.changes));
  if (large_.empty()) {
    if (own_bytes_ / 2 <= page_bytes_) return;
    own_bytes_ = kv::FitChanges(own_, page_bytes_);
    if (own_bytes_ <= page_bytes_) return;
  }
  std::ranges::move(shared_->Share(std::exchange(own_.changes, {})), std::back_inserter(large_));
  large_bytes_ += std::exchange(own_bytes_, 0);
}

SharedPage PageAssembler::Finish() && {
  if (large_.empty()) {
    kv::FitChanges(own_, page_bytes_);
    return {.changes = shared_->Share(std::move(own_.changes)), .through = through()};
  }
  // The parts of a hash keyspace interleave.
  std::ranges::sort(large_, [](const auto& a, const auto& b) { return a->Precedes(*b); });
  return {.changes = std::move(large_), .through = through()};
}

}  // namespace flotilla
