#include "kv/apply/branch_choice.h"

#include <algorithm>
#include <compare>
#include <utility>

#include "kv/format/user_range.h"

namespace flotilla::kv {
namespace {

std::uint64_t NumberIn(const Evaluator::Newest& found, Comparison::Field field) {
  switch (field) {
    case Comparison::Field::kCreated:
      return found.metadata.CreatedOr(found.timestamp).value();
    case Comparison::Field::kPuts:
      return found.metadata.updates + 1;
    case Comparison::Field::kLease:
      return found.metadata.lease;
    default:
      return found.timestamp.value();
  }
}

bool Accepts(const Comparison& comparison, std::strong_ordering order) {
  const std::uint8_t bit = std::is_lt(order)   ? Comparison::kLess
                           : std::is_gt(order) ? Comparison::kGreater
                                               : Comparison::kEqual;
  return (comparison.orders & bit) != 0;
}

}  // namespace

bool BranchChoice::Decide() {
  for (std::size_t i = 0; i < command_.predicates.size(); ++i) {
    const Predicate& predicate = command_.predicates[i];
    if (!Takes(predicate.branch)) continue;
    const bool passed = std::ranges::all_of(predicate.comparisons, [this](const Comparison& one) {
      return Holds(one) && compared_bytes_ <= kComparedBytesMax;
    });
    if (compared_bytes_ > kComparedBytesMax) return false;
    taken_[Branch(i, passed).code()] = true;
    if (!passed) failed_ |= std::uint32_t{1} << i;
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
    const auto number = static_cast<std::int64_t>(NumberIn(newest, comparison.field));
    found = true;
    holds = holds && Accepts(comparison, by_value ? newest.value <=> comparison.value
                                                  : number <=> comparison.number);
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
  return found ? holds : !by_value && Accepts(comparison, 0 <=> comparison.number);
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
