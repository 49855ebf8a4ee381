#include "kv/apply/branch_choice.h"

#include <algorithm>
#include <utility>

#include "kv/format/user_range.h"
#include "kv/types/comparisons.h"

namespace flotilla::kv {

bool BranchChoice::Decide() {
  for (std::size_t i = 0; i < command_.predicates.size(); ++i) {
    const Predicate& predicate = command_.predicates[i];
    if (!Takes(predicate.branch)) continue;
    const bool passed = std::ranges::all_of(predicate.comparisons, [this](const Comparison& one) {
      return Holds(one) && compared_bytes_ <= kComparedBytesMax;
    });
    if (compared_bytes_ > kComparedBytesMax) return false;
    taken_[Branch(i, passed).code()] = true;
    if (!passed && i < kReportedPredicatesMax) failed_ |= std::uint32_t{1} << i;
  }
  return true;
}

bool BranchChoice::Holds(const Comparison& comparison) {
  const bool by_value = comparison.field == Comparison::Field::kValue;
  bool found = false;
  bool holds = true;
  // It goes on after a key that fails. Replicas visit the keys in different orders, and all must
  // agree on whether the limit is exceeded.
  const auto visit = [&](std::string_view /*encoded*/, const Evaluator::Newest& newest) {
    found = true;
    holds = holds && HoldsForKey(comparison, newest.value, newest.timestamp, newest.metadata);
    compared_bytes_ += kComparedKeyBytes + newest.value.size();
    return compared_bytes_ > kComparedBytesMax;
  };
  const KeySpan& keys = comparison.keys;
  if (keys.is_range) {
    versions_.AnyLiveKey(UserRange(command_.keyspace, keys.key, keys.end), now_ms_, by_value,
                         visit);
  } else {
    const Evaluator::Newest newest =
        versions_.Read(EncodeKey(command_.keyspace, keys.key), by_value);
    if (newest.Exists(now_ms_)) visit({}, newest);
  }
  return found ? holds : HoldsForMissingKey(comparison);
}

std::optional<std::vector<GetResult>> BranchChoice::Read() {
  std::vector<GetResult> results;
  std::size_t bytes = 0;
  for (const BranchRead& read : command_.reads) {
    if (!Takes(read.branch)) continue;
    Evaluator::Newest newest =
        versions_.Read(EncodeKey(command_.keyspace, read.key), /*want_value=*/true);
    GetResult& result = results.emplace_back();
    if (!newest.Exists(now_ms_)) continue;
    bytes += newest.value.size();
    if (bytes > kBranchReadBytesMax) return std::nullopt;
    result = {.found = true,
              .value = std::move(newest.value),
              .version = newest.timestamp,
              .expires_at_ms = newest.expires_at_ms,
              .metadata = newest.metadata};
  }
  return results;
}

}  // namespace flotilla::kv
