// The rows of the version index, from cluster version 17 on. kv/README.md explains its use.
//
//   head    version key                                      a head (kv/format/large_version.h),
//                                                            or the whole of a tombstone
//   change  kKeysEnd ‖ 'c' ‖ ordered timestamp ‖ encoded key  varint bytes of the value
//   count   kKeysEnd ‖ 'n' ‖ ordered timestamp ‖ encoded key  u8 CountChange
//
// Each version has a head and a change row, and one with a TTL has another change row at its
// expiry. It has a count row if it may change the number of keys.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "base/coding.h"
#include "kv/format/key_codec.h"

namespace flotilla::kv {

enum class IndexLog : std::uint8_t { kChanges = 'c', kCounts = 'n' };
// kUnknown stands for a write of a key that had or gets a TTL.
enum class CountChange : std::uint8_t { kCreated = 1, kDeleted = 2, kUnknown = 3 };

inline std::string IndexLogKey(IndexLog log, Timestamp at, std::string_view encoded_key) {
  std::string row_key;
  row_key.reserve(kKeysEnd.size() + 1 + kTimestampBytes + encoded_key.size());
  row_key.append(kKeysEnd).push_back(static_cast<char>(log));
  AppendOrdered64(row_key, at.value());
  row_key.append(encoded_key);
  return row_key;
}

// Returns false for a head.
inline bool SplitIndexLogKey(std::string_view row_key, Timestamp& at,
                             std::string_view& encoded_key) {
  constexpr std::size_t kPrefixBytes = kKeysEnd.size() + 1;
  if (!row_key.starts_with(kKeysEnd) || row_key.size() < kPrefixBytes + kTimestampBytes)
    return false;
  at = Timestamp(LoadOrdered64(row_key.data() + kPrefixBytes));
  encoded_key = row_key.substr(kPrefixBytes + kTimestampBytes);
  return true;
}

}  // namespace flotilla::kv
