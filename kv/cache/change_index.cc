#include "kv/cache/change_index.h"

#include <algorithm>
#include <cstdint>
#include <utility>

#include "base/timestamp.h"

namespace flotilla::kv {
namespace {

// How long entries are kept, and how long the index stays active without a reader.
constexpr std::uint64_t kChangeIndexKeptMs = 10'000;
// Find() ends with the timestamp at which it has found this many keys.
constexpr std::size_t kChangedKeysMax = 4096;

std::size_t BytesOf(const ChangeIndex::Entry& entry) { return sizeof(entry) + entry.key.size(); }

bool IsLongBefore(Timestamp timestamp, Timestamp now) {
  return MillisecondsOf(timestamp) + kChangeIndexKeptMs < MillisecondsOf(now);
}

auto FirstAfter(std::deque<ChangeIndex::Entry>& entries, Timestamp timestamp) {
  return std::ranges::upper_bound(entries, timestamp, {}, &ChangeIndex::Entry::timestamp);
}

}  // namespace

void ChangeIndex::Add(Batch batch) {
  std::ranges::sort(batch.written, {}, &Entry::timestamp);
  const Timestamp now = time_();
  const MutexLock lock(mutex_);
  if (IsLongBefore(last_read_, now)) {
    active_.store(false);
    written_ = std::deque<Entry>();
    expired_ = std::deque<Entry>();
    bytes_ = 0;
    return;
  }
  const auto add = [](std::deque<Entry>& to, Entry& entry) {
    // Only the versions of a resolved intent arrive late.
    const bool late = !to.empty() && to.back().timestamp > entry.timestamp;
    const auto place = late ? FirstAfter(to, entry.timestamp) : to.end();
    return BytesOf(*to.insert(place, std::move(entry)));
  };
  for (Entry& entry : batch.written) bytes_ += add(written_, entry);
  for (Entry& entry : batch.expired) bytes_ += add(expired_, entry);
  Trim(now);
}

void ChangeIndex::Trim(Timestamp now) {
  while (!written_.empty() || !expired_.empty()) {
    const bool write_is_older =
        expired_.empty() ||
        (!written_.empty() && written_.front().timestamp < expired_.front().timestamp);
    std::deque<Entry>& oldest = write_is_older ? written_ : expired_;
    if (bytes_ <= bytes_max_ && !IsLongBefore(oldest.front().timestamp, now)) return;
    floor_ = std::max(floor_, oldest.front().timestamp);
    bytes_ -= BytesOf(oldest.front());
    oldest.pop_front();
  }
}

void ChangeIndex::RaiseFloor(Timestamp timestamp) {
  const MutexLock lock(mutex_);
  floor_ = std::max(floor_, timestamp);
}

std::optional<ChangeIndex::Found> ChangeIndex::Find(
    Timestamp after, Timestamp as_of, const std::function<bool(std::string_view)>& wanted) {
  const MutexLock lock(mutex_);
  // A batch that has found the index inactive has already advanced the time.
  if (!active_.exchange(true)) floor_ = std::max(floor_, time_());
  last_read_ = std::max({last_read_, after, as_of, time_()});
  Trim(last_read_);
  if (after < floor_) return std::nullopt;
  Found found{.keys = {}, .through = as_of};
  for (auto one = FirstAfter(written_, after);
       one != written_.end() && one->timestamp <= found.through; ++one) {
    if (!wanted(one->key)) continue;
    found.keys.push_back(one->key);
    if (found.keys.size() == kChangedKeysMax) found.through = one->timestamp;
  }
  for (auto one = FirstAfter(expired_, after); one != expired_.end(); ++one) {
    if (wanted(one->key)) found.keys.push_back(one->key);
  }
  return found;
}

}  // namespace flotilla::kv
