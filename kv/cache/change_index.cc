#include "kv/cache/change_index.h"

#include <algorithm>
#include <cstdint>
#include <utility>

#include "base/timestamp.h"

namespace flotilla::kv {
namespace {

// How long entries are kept, and how long the index stays active without a reader.
constexpr std::uint64_t kChangeIndexKeptMs = 10'000;
// Values are for readers that keep up.
constexpr std::uint64_t kChangedValuesKeptMs = 500;
// Find() ends with the timestamp at which it has found this many keys.
constexpr std::size_t kChangedKeysMax = 4096;

std::size_t BytesOf(const ChangeIndex::Entry& entry) { return sizeof(entry) + entry.key.size(); }
const ChangeIndex::Previous* PreviousOf(const ChangeIndex::Entry& entry) {
  return entry.details && entry.details->previous ? &*entry.details->previous : nullptr;
}
std::size_t ValueBytesOf(const ChangeIndex::Entry& entry) {
  const ChangeIndex::Previous* const previous = PreviousOf(entry);
  return (entry.value ? entry.value->size() : 0) + (entry.details ? sizeof(*entry.details) : 0) +
         (previous != nullptr ? previous->value.size() : 0);
}
void DropValues(ChangeIndex::Entry& entry) {
  entry.value.reset();
  entry.details = nullptr;
}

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
    wants_previous_.store(false);
    written_ = std::deque<Entry>();
    expired_ = std::deque<Entry>();
    bytes_ = 0;
    value_bytes_ = 0;
    return;
  }
  const auto add = [](std::deque<Entry>& to, Entry& entry) {
    // Only the versions of a resolved intent arrive late.
    const bool late = !to.empty() && to.back().timestamp > entry.timestamp;
    const auto place = late ? FirstAfter(to, entry.timestamp) : to.end();
    return BytesOf(*to.insert(place, std::move(entry)));
  };
  for (Entry& entry : batch.written) {
    if (entry.timestamp <= values_floor_) DropValues(entry);
    value_bytes_ += ValueBytesOf(entry);
    bytes_ += add(written_, entry);
  }
  for (Entry& entry : batch.expired) bytes_ += add(expired_, entry);
  Trim(now);
}

void ChangeIndex::Trim(Timestamp now) {
  TrimValues(now, value_bytes_max_);
  while (!written_.empty() || !expired_.empty()) {
    const bool write_is_older =
        expired_.empty() ||
        (!written_.empty() && written_.front().timestamp < expired_.front().timestamp);
    std::deque<Entry>& oldest = write_is_older ? written_ : expired_;
    if (bytes_ <= bytes_max_ && !IsLongBefore(oldest.front().timestamp, now)) return;
    floor_ = std::max(floor_, oldest.front().timestamp);
    bytes_ -= BytesOf(oldest.front());
    value_bytes_ -= ValueBytesOf(oldest.front());
    oldest.pop_front();
  }
}

void ChangeIndex::TrimValues(Timestamp now, std::size_t bytes_max) {
  for (auto one = FirstAfter(written_, values_floor_); one != written_.end(); ++one) {
    const bool recent =
        MillisecondsOf(one->timestamp) + kChangedValuesKeptMs >= MillisecondsOf(now);
    if (one->timestamp > values_floor_ && recent && value_bytes_ <= bytes_max) return;
    values_floor_ = one->timestamp;
    value_bytes_ -= ValueBytesOf(*one);
    DropValues(*one);
  }
}

void ChangeIndex::RaiseFloor(Timestamp timestamp) {
  const MutexLock lock(mutex_);
  floor_ = std::max(floor_, timestamp);
  TrimValues(Timestamp(UINT64_MAX), 0);
}

std::optional<ChangeIndex::Found> ChangeIndex::Find(
    Timestamp after, Timestamp as_of, bool with_previous,
    const std::function<bool(std::string_view)>& wanted, std::size_t bytes_max) {
  const MutexLock lock(mutex_);
  // A batch that has found the index inactive has already advanced the time.
  if (!active_.exchange(true)) floor_ = std::max(floor_, time_());
  last_read_ = std::max({last_read_, after, as_of, time_()});
  if (with_previous) wants_previous_.store(true);
  Trim(last_read_);
  if (after < floor_) return std::nullopt;
  Found found{.keys = {}, .puts = {}, .through = as_of};
  std::size_t bytes = 0;
  for (auto one = FirstAfter(written_, after);
       one != written_.end() && one->timestamp <= found.through; ++one) {
    if (!wanted(one->key)) continue;
    if (one->value && (!with_previous || PreviousOf(*one) != nullptr)) {
      found.puts.push_back(*one);
    } else {
      found.keys.push_back(one->key);
    }
    bytes += one->value_bytes;
    if (found.keys.size() + found.puts.size() == kChangedKeysMax || bytes > bytes_max)
      found.through = one->timestamp;
  }
  for (auto one = FirstAfter(expired_, after); one != expired_.end(); ++one) {
    if (wanted(one->key)) found.keys.push_back(one->key);
  }
  return found;
}

}  // namespace flotilla::kv
