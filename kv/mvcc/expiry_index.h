// The expiry index: rows in `meta` that say when to check whether a key has expired. For a long TTL
// that is somewhat before its expiry, so that frequent renewals share a row.
//
//   key:   'x' ‖ milliseconds, 8 bytes big-endian ‖ encoded key
//   value: the timestamp of the version that expires
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "base/status.h"
#include "kv/engine/database.h"
#include "kv/types/shard_range.h"

namespace flotilla::kv {

inline constexpr char kExpiryPrefix = 'x';

std::string ExpiryKey(std::uint64_t expires_at_ms, std::string_view encoded_key);

// When a key is looked at that expires then. Who renews a session's key again and again must not
// leave a row in the index each time: those of about a sixteenth of a long life have one, and the
// last of them gets its exact time when that row is due.
std::uint64_t LookAt(std::uint64_t expires_at_ms, std::uint64_t put_at_ms);

// The time of the first row, or 0 if there is none. No row may lie before `from_ms`. Starting at 0
// is slow while many keys expire, because their deleted rows remain until a compaction.
StatusOr<std::uint64_t> FirstExpiry(const Database& database, std::uint64_t from_ms);

// Adds the deletion of the rows for keys outside the range to the batch.
Status RemoveExpiriesOutside(const Database& database, const ShardRange& range,
                             rocksdb::WriteBatch& batch);
// Adds all rows of `from` to a batch for `to`.
Status CopyExpiries(const Database& from, const Database& to, rocksdb::WriteBatch& batch);

}  // namespace flotilla::kv
