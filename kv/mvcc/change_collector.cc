#include "kv/mvcc/change_collector.h"

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>

#include "base/timestamp.h"
#include "kv/engine/database.h"
#include "kv/format/key_codec.h"

namespace flotilla::kv {
namespace {

constexpr Timestamp kEndOfTime{UINT64_MAX};

// The first timestamp at which a snapshot does not show the put.
Timestamp ExpiryOf(const VersionView& put) {
  const bool expires = put.expires_at_ms != 0 && put.expires_at_ms <= MillisecondsOf(kEndOfTime);
  return expires ? Timestamp(put.expires_at_ms << kTimestampCounterBits) : kEndOfTime;
}

}  // namespace

std::size_t FitChanges(ChangesPage& page, std::size_t bytes_max) {
  std::vector<Change>& changes = page.changes;
  std::erase_if(changes, [&](const Change& change) { return change.timestamp > page.through; });
  std::ranges::sort(changes, &Change::Precedes);
  std::size_t bytes = 0;
  for (const Change& change : changes) bytes += change.bytes();
  if (bytes <= bytes_max) return bytes;
  while (bytes > bytes_max && changes.front().timestamp != changes.back().timestamp) {
    const Timestamp dropped = changes.back().timestamp;
    for (; changes.back().timestamp == dropped; changes.pop_back()) bytes -= changes.back().bytes();
  }
  page.through = changes.back().timestamp;
  return bytes;
}

// Versions are visited from the newest to the oldest, so a change is added one step after its own
// version, when it is known what it has replaced.
Status ChangeCollector::AddKey(std::string_view encoded_key, VersionIterator& rows) {
  KeyspaceId keyspace;
  std::string key;
  if (!DecodeKey(encoded_key, keyspace, key)) return Malformed();
  std::optional<Change> newer;
  Timestamp replaced_at = kEndOfTime;
  SeekVersion(rows, encoded_key, page_.through);
  KeyVersions versions(rows, encoded_key);
  Timestamp timestamp;
  for (VersionView version; versions.Next(timestamp, version);) {
    // A restore may write a key that has already expired.
    const bool was_visible = version.Exists(MillisecondsOf(timestamp));
    const Timestamp expiry = was_visible ? ExpiryOf(version) : kEndOfTime;
    std::optional<Change> successor = std::exchange(newer, std::nullopt);
    if (successor && was_visible && expiry >= replaced_at) {
      RETURN_IF_ERROR(AddReplacing(*std::move(successor), timestamp, version, rows));
    } else if (successor) {
      AddFirst(*std::move(successor));
    }
    if (expiry < replaced_at && InWindow(expiry)) {
      RETURN_IF_ERROR(AddReplacing({.kind = ChangeKind::kExpired, .timestamp = expiry, .key = key},
                                   timestamp, version, rows));
    }
    if (timestamp <= request_.after) break;
    const bool marks_expiry = version.tombstone && version.expires_at_ms != 0;
    // The put that has expired may be gone, and an older one may lie beneath it.
    if (marks_expiry && ExpiryOf(version) <= request_.after) break;
    replaced_at = marks_expiry ? kEndOfTime : timestamp;
    if (marks_expiry || !InWindow(timestamp)) continue;
    newer = Change{.kind = ChangeKind::kDeleted, .timestamp = timestamp, .key = key};
    if (!was_visible) continue;
    RETURN_IF_ERROR(rows.ReadValue(version));
    newer->kind = ChangeKind::kPut;
    newer->value = version.value;
    newer->expires_at_ms = version.expires_at_ms;
    newer->metadata = version.metadata;
  }
  RETURN_IF_ERROR(versions.status());
  if (newer) AddFirst(*std::move(newer));
  return absl::OkStatus();
}

Status ChangeCollector::AddPut(std::string_view encoded_key, Change change) {
  if (KeyspaceId keyspace; !DecodeKey(encoded_key, keyspace, change.key)) return Malformed();
  Add(std::move(change));
  return absl::OkStatus();
}

Status ChangeCollector::AddReplacing(Change change, Timestamp timestamp, VersionView& version,
                                     VersionIterator& rows) {
  if (request_.previous_values) {
    RETURN_IF_ERROR(rows.ReadValue(version));
    change.previous_version = timestamp;
    change.previous_value = version.value;
    change.previous_metadata = version.metadata;
  }
  Add(std::move(change));
  return absl::OkStatus();
}

void ChangeCollector::AddFirst(Change change) {
  if (change.kind == ChangeKind::kPut) Add(std::move(change));
}

void ChangeCollector::Add(Change change) {
  const Timestamp timestamp = change.timestamp;
  if (!InWindow(timestamp)) return;
  bytes_ += change.bytes();
  page_.changes.push_back(std::move(change));
  if (bytes_ / 2 <= request_.page_bytes || (full_ && timestamp == page_.through)) return;
  bytes_ = FitChanges(page_, request_.page_bytes);
  full_ = bytes_ > request_.page_bytes;
}

void ChangeCollector::Finish(ChangesPage& page) {
  FitChanges(page_, request_.page_bytes);
  page.changes = std::move(page_.changes);
  page.through = page_.through;
}

}  // namespace flotilla::kv
