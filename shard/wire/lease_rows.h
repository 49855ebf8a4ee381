// The keys of the rows in the keyspace @leases (docs/formats.md#leases), and of the contenders for
// locks. Pure functions.
#pragma once

#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <charconv>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "base/coding.h"
#include "base/stable_hash.h"
#include "shard/api/leases.h"

namespace flotilla {

enum class LeaseRow : char { kRenewal = 'r', kState = 's', kEnding = 'x' };

// The bounds of all rows but the attachments.
inline constexpr std::string_view kLeaseRowsStart = "l";
inline constexpr std::string_view kLeaseRowsEnd = "m";

inline std::string LeaseRowKey(LeaseId lease, LeaseRow row) {
  std::string key(kLeaseRowsStart);
  AppendOrdered64(key, lease.value());
  key.push_back(static_cast<char>(row));
  return key;
}

inline std::optional<std::pair<LeaseId, LeaseRow>> ParseLeaseRowKey(std::string_view key) {
  if (key.size() != 10 || !key.starts_with(kLeaseRowsStart)) return std::nullopt;
  return std::pair(LeaseId(LoadOrdered64(&key[1])), static_cast<LeaseRow>(key.back()));
}

// The row that lists a live lease under its account. These sort after all other rows.
inline std::string LeaseAccountKey(std::uint64_t account, LeaseId lease) {
  std::string key = "n";
  AppendOrdered64(key, account);
  AppendOrdered64(key, lease.value());
  return key;
}
inline std::string LeaseAccountEnd(std::uint64_t account) {
  return LeaseAccountKey(account, LeaseId(UINT64_MAX)) + '\0';
}
inline LeaseId LeaseInAccountKey(std::string_view key) {
  return key.size() == 17 ? LeaseId(LoadOrdered64(&key[9])) : LeaseId();
}

// The keys of the rows that a grant and the end of a lease write together.
struct LeaseKeys {
  LeaseKeys(LeaseId id, std::uint64_t account_number)
      : state(LeaseRowKey(id, LeaseRow::kState)),
        renewal(LeaseRowKey(id, LeaseRow::kRenewal)),
        ending(LeaseRowKey(id, LeaseRow::kEnding)),
        account(LeaseAccountKey(account_number, id)) {}

  std::string state;
  std::string renewal;
  std::string ending;
  std::string account;
};

// The bounds of the rows of a lease's spans.
inline std::string LeaseSpansStart(LeaseId lease) { return LeaseRowKey(lease, LeaseRow{'p'}); }
inline std::string LeaseSpansEnd(LeaseId lease) { return LeaseRowKey(lease, LeaseRow{'q'}); }

// Encoded keys of one keyspace, among which commands may attach keys to a lease.
struct LeaseSpan {
  std::string start;
  std::string end;
};

inline std::string LeaseSpanKey(LeaseId lease, const LeaseSpan& span) {
  std::string key = LeaseSpansStart(lease);
  AppendPrefixed(key, span.start);
  return key.append(span.end);
}

inline std::optional<LeaseSpan> ParseLeaseSpanKey(std::string_view row) {
  Reader reader(row.substr(std::min(row.size(), LeaseSpansStart(LeaseId()).size())));
  std::string_view start;
  if (!reader.Prefixed(start) || start.empty() || start >= reader.rest()) return std::nullopt;
  return LeaseSpan{std::string(start), std::string(reader.rest())};
}

// A lease's attachments are spread over buckets, so that a commit can clean up a part of them.
inline constexpr std::uint32_t kAttachmentBuckets = 64;

inline std::uint32_t AttachmentBucketOf(std::string_view key) {
  return static_cast<std::uint32_t>(StableHash(key) % kAttachmentBuckets);
}

// The key before all rows of a bucket. `bucket` may be kAttachmentBuckets.
inline std::string AttachmentBucketStart(LeaseId lease, std::uint32_t bucket) {
  std::string key = "a";
  AppendOrdered64(key, lease.value());
  key.push_back(static_cast<char>(bucket));
  return key;
}

inline std::string AttachmentKey(LeaseId lease, kv::KeyspaceId keyspace, std::string_view key) {
  std::string row = AttachmentBucketStart(lease, AttachmentBucketOf(key));
  AppendFixed32(row, keyspace.value());
  return row.append(key);
}

inline std::optional<LeasedKey> ParseAttachmentKey(std::string_view row) {
  constexpr std::size_t kBucketEnd = 10;
  constexpr std::size_t kKeyStart = kBucketEnd + 4;
  if (row.size() <= kKeyStart) return std::nullopt;
  return LeasedKey{.keyspace = kv::KeyspaceId(LoadFixed32(&row[kBucketEnd])),
                   .key = std::string(row.substr(kKeyStart))};
}

inline std::string ContenderKey(std::string_view lock, LeaseId lease) {
  return fmt::format("{}/{:016x}", lock, lease.value());
}

// The lease that a key names if it has the form of a contender's, and otherwise zero.
inline LeaseId LeaseInContenderKey(std::string_view key) {
  const std::string_view digits = key.substr(key.size() - std::min<std::size_t>(key.size(), 16));
  std::uint64_t id = 0;
  std::from_chars(digits.data(), digits.data() + digits.size(), id, 16);
  return key.ends_with(ContenderKey("", LeaseId(id))) ? LeaseId(id) : LeaseId();
}

}  // namespace flotilla
