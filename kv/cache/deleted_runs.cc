#include "kv/cache/deleted_runs.h"

#include <algorithm>
#include <utility>

#include "base/planted.h"

namespace flotilla::kv {
namespace {

// A seek costs about as much as stepping over these.
constexpr std::size_t kRunTombstonesMin = 8;
constexpr std::size_t kRunsMax = 256;

}  // namespace

std::optional<std::string> DeletedRuns::Finder::OnTombstone(std::string_view key,
                                                            Timestamp timestamp) {
  if (tombstones_++ == 0) start_ = key;
  since_ = std::max(since_, timestamp);
  return runs_.EndOfRun(key, since_);
}

void DeletedRuns::Finder::EndRunAt(std::string_view key) {
  if (std::exchange(tombstones_, 0) < kRunTombstonesMin) return;
  const MutexLock lock(runs_.mutex_);
  runs_.Add({.start = start_, .since = since_}, key);
}

std::optional<std::string> DeletedRuns::EndOfRun(std::string_view key, Timestamp as_of) const {
  if (!used_) return std::nullopt;
  const MutexLock lock(mutex_);
  const auto run = runs_.upper_bound(key);
  if (run == runs_.end() || key < run->second.start) return std::nullopt;
  if (as_of < run->second.since && !Planted(Plant::kDeletedRunHidesPast)) return std::nullopt;
  return run->first;
}

void DeletedRuns::BeginWrite(std::string_view key) {
  if (!used_ || Planted(Plant::kDeletedRunOutlivesWrite)) return;
  const MutexLock lock(mutex_);
  const auto run = runs_.upper_bound(key);
  if (run == runs_.end() || key < run->second.start) return;
  Run before = run->second;
  run->second.start = std::string(key) + '\0';
  if (before.start < key) Add(std::move(before), key);
}

void DeletedRuns::Forget() {
  const MutexLock lock(mutex_);
  runs_.clear();
  used_ = false;
}

void DeletedRuns::Add(Run run, std::string_view end) {
  if (runs_.size() >= kRunsMax) runs_.clear();
  const auto next = runs_.erase(runs_.upper_bound(run.start), runs_.upper_bound(end));
  if (next != runs_.end() && next->second.start < end) next->second.start = end;
  runs_.emplace_hint(next, end, std::move(run));
  used_ = true;
}

}  // namespace flotilla::kv
