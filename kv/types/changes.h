// Reads of the changes in a span of keys between two timestamps. Watches are made of them.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/types.h"
#include "kv/types/key_metadata.h"

namespace flotilla::kv {

enum class ChangeKind : std::uint8_t { kPut = 1, kDeleted = 2, kExpired = 3 };

// A difference between the snapshot at `timestamp` and the one just before.
struct Change {
  ChangeKind kind = ChangeKind::kPut;
  Timestamp timestamp = {};
  // The user's key.
  std::string key = {};
  // These two belong to a put.
  std::string value = {};
  std::uint64_t expires_at_ms = 0;
  // Only if previous values were requested. The version is zero if the key did not exist.
  Timestamp previous_version = {};
  std::string previous_value = {};
  KeyMetadata metadata = {};
  KeyMetadata previous_metadata = {};

  // An estimate of its size in memory and in a message.
  std::size_t bytes() const {
    return sizeof(Change) + key.size() + value.size() + previous_value.size();
  }
  bool Precedes(const Change& other) const {
    return timestamp != other.timestamp ? timestamp < other.timestamp : key < other.key;
  }
  bool operator==(const Change&) const = default;
};

struct ChangesRequest {
  // Encoded bounds within one keyspace. The group that holds `start` serves the page.
  std::string start = {};
  std::string end = {};
  // Only keys within these user keys count, which narrows each slot of a hash keyspace. Empty
  // bounds are the keyspace's ends.
  std::string user_start = {};
  std::string user_end = {};
  // The page has changes in (after, as_of]. `after` is required. Without `as_of`, the request is a
  // tail read: it covers what the group has applied, and does not wait for intents.
  Timestamp after = {};
  Timestamp as_of = {};
  bool previous_values = false;
  // The read probably has to scan the span, and runs at low priority.
  bool bulk = false;
  // The page ends after the first key with which it exceeds this size.
  std::uint64_t page_bytes = 2 << 20;
};

// All changes of the keys in [request.start, end) in (request.after, through].
struct ChangesPage {
  // Ordered by timestamp, and then by key.
  std::vector<Change> changes = {};
  // It lies before the request's end if the shard ends there, or if one timestamp fills the page.
  std::string end = {};
  // It lies before `as_of` if the page is full. A tail read may return `after`.
  Timestamp through = {};
  // If an intent blocks a tail read, `through` stays below this timestamp. Otherwise it is zero.
  Timestamp blocked_until = {};
};

}  // namespace flotilla::kv
