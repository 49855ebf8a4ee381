#include "node/feed/shared_changes.h"

#include <algorithm>
#include <utility>

#include "base/planted.h"

namespace flotilla {
namespace {

constexpr std::size_t kLargePageBytes = 128 << 10;
constexpr std::size_t kOverlapSamples = 64;

}  // namespace

struct SharedChanges::Page {
  Page(std::vector<kv::Change> all, Counter total)
      : changes(std::move(all)), counter(std::move(total)) {
    for (const kv::Change& change : changes) bytes += change.bytes();
    *counter += bytes;
  }
  Page(const Page&) = delete;
  Page& operator=(const Page&) = delete;
  ~Page() { *counter -= bytes; }

  // Another keyspace may have the same key at the same timestamp, so it compares all fields.
  const kv::Change* Find(const kv::Change& change) const {
    const auto found = std::ranges::lower_bound(changes, change.key, {}, &kv::Change::key);
    if (found == changes.end()) return nullptr;
    return *found == change || Planted(Plant::kFeedSharesOtherChange) ? &*found : nullptr;
  }

  // It may miss a small overlap. Key bounds would not do, because the parts of a hash keyspace
  // interleave.
  bool Overlaps(const std::vector<kv::Change>& others) const {
    for (std::size_t i = 0; i <= kOverlapSamples; ++i) {
      if (Find(others[(others.size() - 1) * i / kOverlapSamples]) != nullptr) return true;
    }
    return false;
  }

  const std::vector<kv::Change> changes;
  const Counter counter;
  std::size_t bytes = 0;
};

std::vector<std::shared_ptr<const kv::Change>> SharedChanges::Share(
    std::vector<kv::Change> changes) const {
  std::vector<std::shared_ptr<const kv::Change>> shared(changes.size());
  if (changes.empty()) return shared;
  const Timestamp timestamp = changes.front().timestamp;
  const bool undivided = timestamp == changes.back().timestamp;
  auto others = LargePagesAt(timestamp);
  std::erase_if(others, [&](const auto& other) { return !other->Overlaps(changes); });
  if (!others.empty()) {
    std::vector<kv::Change> missing;
    for (std::size_t i = 0; i < changes.size(); ++i) {
      for (auto other = others.begin(); other != others.end() && shared[i] == nullptr; ++other) {
        if (const kv::Change* const same = (*other)->Find(changes[i])) shared[i] = {*other, same};
      }
      if (shared[i] == nullptr) missing.push_back(std::move(changes[i]));
    }
    changes = std::move(missing);
  }
  const auto page = std::make_shared<const Page>(std::move(changes), held_bytes_);
  for (auto next = page->changes.begin(); auto& one : shared) {
    if (one == nullptr) one = {page, &*next++};
  }
  if (undivided && page->bytes >= kLargePageBytes) {
    const MutexLock lock(mutex_);
    std::erase_if(large_, [](const auto& entry) { return entry.second.expired(); });
    large_.emplace(timestamp, page);
    newest_large_ = large_.rbegin()->first;
  }
  return shared;
}

std::vector<std::shared_ptr<const SharedChanges::Page>> SharedChanges::LargePagesAt(
    Timestamp timestamp) const {
  std::vector<std::shared_ptr<const Page>> pages;
  if (timestamp > newest_large_.load()) return pages;
  const MutexLock lock(mutex_);
  for (auto [entry, end] = large_.equal_range(timestamp); entry != end; ++entry) {
    if (auto page = entry->second.lock()) pages.push_back(std::move(page));
  }
  return pages;
}

}  // namespace flotilla
