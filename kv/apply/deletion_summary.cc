#include "kv/apply/deletion_summary.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "base/coding.h"
#include "base/planted.h"
#include "kv/format/key_codec.h"

namespace flotilla::kv {
namespace {

constexpr char kDeletionsSinceKey[] = "deletions";
constexpr char kDeletionsPrefix = 'e';
constexpr std::size_t kDeletionEntriesMax = 512;
constexpr std::ptrdiff_t kCrowdedEntries = 16;
constexpr std::size_t kDeletedPrefixBytesMax = 128;

std::string DeletionsRow(std::string_view prefix) { return kDeletionsPrefix + std::string(prefix); }

}  // namespace

void DeletionSummary::Times::Add(Times other, Timestamp safe_point) {
  older = std::max(older, other.older);
  if (other.first < first) {
    std::swap(first, other.first);
    std::swap(last, other.last);
  }
  if (first <= safe_point) {
    older = std::max(older, last);
    first = other.first;
    last = other.last;
  } else {
    last = std::max(last, other.last);
  }
}

Status DeletionSummary::Load(const Database& database) {
  constexpr std::string_view kAction = "reading the summary of deletions";
  Status malformed = Error(Reason::kDataDamaged, "the summary of deletions is malformed");
  ASSIGN_OR_RETURN(const std::optional<std::string> since,
                   database.ReadMeta(kDeletionsSinceKey, std::string(kAction)));
  if (since && since->size() != sizeof(std::uint64_t)) return malformed;
  Entries entries;
  bool valid = true;
  const auto add = [&](std::string_view row, std::string_view value) {
    const auto time = [&](std::size_t number) {
      return Timestamp(LoadFixed64(&value[number * sizeof(std::uint64_t)]));
    };
    valid = value.size() == 3 * sizeof(std::uint64_t);
    if (valid) entries.emplace(row.substr(1), Times{time(0), time(1), time(2)});
    return valid;
  };
  const std::string end(1, kDeletionsPrefix + 1);
  RETURN_IF_ERROR(FromRocks(database.ScanMeta({}, DeletionsRow(""), end, add), kAction));
  if (!valid) return malformed;
  changed_.clear();
  const MutexLock lock(mutex_);
  since_ = since ? std::optional(Timestamp(LoadFixed64(since->data()))) : std::nullopt;
  entries_ = std::move(entries);
  return absl::OkStatus();
}

void DeletionSummary::Begin(Timestamp since) {
  const MutexLock lock(mutex_);
  if (since_) return;
  since_ = since;
  changed_.insert(kDeletionsSinceKey);
}

void DeletionSummary::Note(std::string_view encoded_key, Timestamp at) {
  const MutexLock lock(mutex_);
  if (!since_) return;
  const std::size_t head = std::min(encoded_key.size(), PrefixBytes(KeyspaceOf(encoded_key)));
  Add(encoded_key.substr(head, kDeletedPrefixBytesMax), {.first = at, .last = at});
  ShrinkIfFull();
}

Status DeletionSummary::Absorb(const Database& other, Timestamp last_timestamp) {
  DeletionSummary merged(safe_point_);
  RETURN_IF_ERROR(merged.Load(other));
  std::optional<Timestamp> since;
  Entries entries;
  {
    const MutexLock lock(merged.mutex_);
    since = merged.since_;
    entries = std::move(merged.entries_);
  }
  const MutexLock lock(mutex_);
  if (!since_ || Planted(Plant::kDeletionsNotMerged)) return absl::OkStatus();
  since_ = std::max(*since_, since.value_or(last_timestamp));
  changed_.insert(kDeletionsSinceKey);
  for (const auto& [prefix, times] : entries) Add(prefix, times);
  ShrinkIfFull();
  return absl::OkStatus();
}

void DeletionSummary::Add(std::string_view prefix, Times times) {
  auto next = entries_.upper_bound(prefix);
  if (next != entries_.begin() && prefix.starts_with(std::prev(next)->first)) {
    std::prev(next)->second.Add(times, safe_point_.value());
    changed_.insert(DeletionsRow(std::prev(next)->first));
    return;
  }
  for (; next != entries_.end() && next->first.starts_with(prefix); next = entries_.erase(next)) {
    times.Add(next->second, safe_point_.value());
    changed_.insert(DeletionsRow(next->first));
  }
  entries_.emplace_hint(next, prefix, times);
  changed_.insert(DeletionsRow(prefix));
}

void DeletionSummary::ShrinkIfFull() {
  if (entries_.size() <= kDeletionEntriesMax) return;
  while (entries_.size() > kDeletionEntriesMax / 2) JoinCrowds(entries_.begin(), entries_.end());
}

bool DeletionSummary::JoinCrowds(Entries::iterator begin, Entries::iterator end) {
  if (std::distance(begin, end) < kCrowdedEntries) return false;
  const std::string& first = begin->first;
  const std::string common(first.begin(), std::ranges::mismatch(first, std::prev(end)->first).in1);
  bool joined = false;
  while (begin != end) {
    const char branch = begin->first[common.size()];
    const auto next = std::find_if(
        begin, end, [&](const auto& entry) { return entry.first[common.size()] != branch; });
    joined = JoinCrowds(std::exchange(begin, next), next) || joined;
  }
  if (!joined) Add(common, std::prev(end)->second);
  return true;
}

Status DeletionSummary::AddToBatch(const Database& database, rocksdb::WriteBatch& batch) {
  if (changed_.empty()) return absl::OkStatus();
  const MutexLock lock(mutex_);
  for (const std::string& row : std::exchange(changed_, {})) {
    std::string value;
    if (row == kDeletionsSinceKey) {
      AppendFixed64(value, since_.value_or(Timestamp()).value());
    } else if (const auto entry = entries_.find(row.substr(1)); entry != entries_.end()) {
      const Times& times = entry->second;
      for (const Timestamp time : {times.older, times.first, times.last}) {
        AppendFixed64(value, time.value());
      }
    }
    RETURN_IF_ERROR(FromRocks(
        value.empty() ? batch.Delete(database.meta(), row) : batch.Put(database.meta(), row, value),
        "building a write batch"));
  }
  return absl::OkStatus();
}

bool DeletionSummary::MayHave(std::string_view start, std::string_view end, Timestamp after,
                              Timestamp through) const {
  const MutexLock lock(mutex_);
  if (!since_ || after < *since_) return true;
  auto entry = entries_.upper_bound(start);
  if (entry != entries_.begin() && start.starts_with(std::prev(entry)->first)) --entry;
  for (; entry != entries_.end() && (end.empty() || entry->first < end); ++entry) {
    const Times& times = entry->second;
    if (times.older > after || (times.first <= through && times.last > after)) return true;
  }
  return false;
}

}  // namespace flotilla::kv
