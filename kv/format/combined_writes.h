// The writes of a combined commit (kv/txn/README.md) to one key, as its prepare and its intent hold
// them in place of a value. From cluster version 12 on.
//
// Format, in the order of positions, with varints unless said otherwise:
//   position | u8 kind, plus 4 with a session | put: prefixed value, ttl_ms, lease
//   | with a session: session (txn_parts.h), u8 outcome, affected, failed_op, actual_version
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "kv/types/request.h"

namespace flotilla::kv {

inline constexpr std::uint32_t kCombinedRequestsMax = 512;

// Stands for the commit's timestamp until that is known. It is above every real timestamp.
inline constexpr Timestamp kProvisionalCommit{std::uint64_t{1} << 62};

// Replaces kProvisionalCommit plus a position. Other timestamps stay as they are.
inline Timestamp FinalTimestamp(Timestamp timestamp, Timestamp commit) {
  if (timestamp < kProvisionalCommit) return timestamp;
  return commit + (timestamp.value() - kProvisionalCommit.value());
}

// What one request does at the key.
struct CombinedWrite {
  enum class Kind : std::uint8_t { kNone, kPut, kDelete };

  // The request commits at the commit's timestamp plus this.
  std::uint32_t position = 0;
  Kind kind = Kind::kNone;
  std::string_view value = {};
  std::uint64_t ttl_ms = 0;
  std::uint64_t lease = 0;
  // If it has a client, the key is the request's anchor, and the session records `result`. The
  // result's timestamp is not stored, and its `actual_version` may be provisional.
  Session session = {};
  WriteResult result = {};
};

void AppendCombinedWrite(std::string& out, const CombinedWrite& write);
// Returns views into `bytes`. The result is empty if they are malformed.
std::vector<CombinedWrite> DecodeCombinedWrites(std::string_view bytes);

}  // namespace flotilla::kv
