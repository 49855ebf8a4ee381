#include "kv/apply/range_deletion.h"

#include <algorithm>
#include <cstdint>
#include <string_view>
#include <utility>
#include <vector>

#include "base/timestamp.h"
#include "kv/format/user_range.h"

namespace flotilla::kv {
namespace {

// It decides where a step ends, so it must never change.
std::uint64_t TombstoneBytes(std::string_view key) { return key.size() + 128; }

}  // namespace

std::optional<std::string> DeleteNextKeys(const RangeIntent& intent, Timestamp commit,
                                          const ShardRange& range, const Locks& locks,
                                          Evaluator& versions) {
  // A split leaves both halves with the whole intent's `next` and `end`.
  const std::string& first = std::max(intent.start, intent.next);
  const std::string& end = range.end.empty() ? intent.end : std::min(intent.end, range.end);
  if (first >= end) return std::nullopt;

  using Live = std::pair<std::string, Evaluator::Newest>;
  std::vector<Live> keys;
  std::uint64_t stored_bytes = 0;
  const auto add = [&](std::string_view key, const Evaluator::Newest& newest) {
    // A version from the commit on is the transaction's own. Or the key was resolved before, and a
    // merge or a repeated prepare has covered it again.
    if (newest.timestamp >= commit || locks.HasIntent(key, intent.holder.txn)) return false;
    keys.emplace_back(key, newest);
    if (versions.HasWritten(key)) return false;
    return std::exchange(stored_bytes, stored_bytes + TombstoneBytes(key)) >= intent.step_bytes;
  };
  versions.AnyLiveKey(UserRange::Between(first, end), MillisecondsOf(commit), /*want_value=*/false,
                      add);
  if (!std::ranges::is_sorted(keys, {}, &Live::first)) std::ranges::sort(keys, {}, &Live::first);

  std::uint64_t bytes = 0;
  for (auto& [key, newest] : keys) {
    if (bytes >= intent.step_bytes) return std::move(key);
    bytes += TombstoneBytes(key);
    versions.Tombstone(key, commit, intent.holder.txn, /*expired_at_ms=*/0, &newest);
  }
  return std::nullopt;
}

}  // namespace flotilla::kv
