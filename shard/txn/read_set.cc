#include "shard/txn/read_set.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>
#include <utility>

#include "kv/types/limits.h"

namespace flotilla {
namespace {

Status TooMuch() {
  return Error(Reason::kBatchTooLarge,
               fmt::format("a serializable transaction may read at most {} keys and ranges: read "
                           "less, use repeatable_read, or make it read-only",
                           kv::kBatchOpsMax));
}

Status LockLost() {
  return Error(Reason::kTxnConflict,
               "a key that the transaction had locked was modified after a leader change released "
               "the lock: retry the transaction");
}

}  // namespace

bool ReadSet::CountsWhole(const Range& range) const {
  return range.as_of <= keys_as_of_ && range.user_start.empty() && range.user_end.empty();
}

bool ReadSet::Covers(const std::string& key) const {
  const auto after = ranges_.upper_bound(key);
  return after != ranges_.begin() && std::prev(after)->second.end > key &&
         CountsWhole(std::prev(after)->second);
}

Status ReadSet::AddKey(std::string key, Timestamp as_of) {
  keys_as_of_ = as_of;
  if (keys_.contains(key) || Covers(key)) return absl::OkStatus();
  if (size() >= kv::kBatchOpsMax) return TooMuch();
  keys_.emplace(std::move(key), std::nullopt);
  return absl::OkStatus();
}

// One that has another version than before has changed in between: the lock was lost. One that was
// read before without a lock is no newer than the reads' timestamp, or the commit fails; of one
// that is not there nothing tells since when, so that it must be unchanged since then.
Status ReadSet::AddLocked(std::string key, Timestamp version) {
  const auto known = keys_.find(key);
  if (known != keys_.end()) {
    if (!known->second && version) known->second = version;
    return known->second && *known->second != version ? LockLost() : absl::OkStatus();
  }
  if (size() >= kv::kBatchOpsMax) return TooMuch();
  keys_.emplace(std::move(key), version);
  return absl::OkStatus();
}

Status ReadSet::AddRange(std::string start, Range range) {
  if (start >= range.end) return absl::OkStatus();
  // One that touches it is the same only if it is of the same time.
  const auto joins = [&](const std::string& first, const Range& other) {
    if (first > range.end || other.end < start) return false;
    return other.as_of == range.as_of || (first < range.end && other.end > start);
  };
  auto first = ranges_.upper_bound(start);
  while (first != ranges_.begin() && joins(std::prev(first)->first, std::prev(first)->second)) {
    --first;
  }
  auto last = first;
  for (; last != ranges_.end() && joins(last->first, last->second); ++last) {
    const Range& other = last->second;
    start = std::min(start, last->first);
    range.end = std::max(range.end, other.end);
    range.as_of = std::min(range.as_of, other.as_of);
    range.user_start = std::min(range.user_start, other.user_start);  // empty: the first of all
    const bool ends = !range.user_end.empty() && !other.user_end.empty();
    range.user_end = ends ? std::max(range.user_end, other.user_end) : std::string();
  }
  if (first == last && size() >= kv::kBatchOpsMax) return TooMuch();
  ranges_.erase(first, last);
  std::erase_if(keys_, [&](const auto& key) {
    return !key.second && CountsWhole(range) && key.first >= start && key.first < range.end;
  });
  ranges_.emplace(std::move(start), std::move(range));
  return absl::OkStatus();
}

}  // namespace flotilla
