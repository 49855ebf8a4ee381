// The meaning of a Comparison, for the state machine and for delegates.
#pragma once

#include <compare>
#include <cstdint>
#include <string_view>

#include "kv/types/branches.h"
#include "kv/types/key_metadata.h"

namespace flotilla::kv {

inline bool Accepts(const Comparison& comparison, std::strong_ordering order) {
  const std::uint8_t bit = std::is_lt(order)   ? Comparison::kLess
                           : std::is_gt(order) ? Comparison::kGreater
                                               : Comparison::kEqual;
  return (comparison.orders & bit) != 0;
}

inline bool HoldsForKey(const Comparison& comparison, std::string_view value, Timestamp version,
                        const KeyMetadata& metadata) {
  const auto accepts = [&comparison](std::uint64_t number) {
    return Accepts(comparison, static_cast<std::int64_t>(number) <=> comparison.number);
  };
  switch (comparison.field) {
    case Comparison::Field::kValue:
      return Accepts(comparison, value <=> comparison.value);
    case Comparison::Field::kCreated:
      return accepts(metadata.CreatedOr(version).value());
    case Comparison::Field::kPuts:
      return accepts(metadata.updates + 1);
    case Comparison::Field::kLease:
      return accepts(metadata.lease);
    case Comparison::Field::kVersion:
      break;
  }
  return accepts(version.value());
}

inline bool HoldsForMissingKey(const Comparison& comparison) {
  return comparison.field != Comparison::Field::kValue &&
         Accepts(comparison, 0 <=> comparison.number);
}

}  // namespace flotilla::kv
