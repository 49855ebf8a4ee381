#include "tests/sim/checks/feed_mirror.h"

#include <absl/strings/escaping.h>
#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <utility>

#include "base/timestamp.h"
#include "kv/format/slots.h"

namespace flotilla::sim {

bool RangeHasKey(const WatchRange& range, std::string_view key) {
  if (key < range.start || (!range.end.empty() && key >= range.end)) return false;
  if (!kv::IsHashed(range.keyspace)) return true;
  const std::uint32_t slot = kv::SlotOf(key).value();
  return slot >= range.first_slot && slot < range.past_last_slot;
}

FeedMirror::FeedMirror(WatchSpec spec)
    : spec_(std::move(spec)), has_rows_(spec_.snapshot_from.has_value()) {}

WatchSpec FeedMirror::Resume(std::uint64_t id) {
  spec_.id = id;
  created_ = false;
  return spec_;
}

void FeedMirror::Receive(const WatchUpdate& update) {
  const bool creates = update.kind == WatchUpdate::Kind::kCreated;
  if (std::exchange(created_, true) == creates) {
    return Fail(creates ? "it was created twice" : "its first update was not kCreated");
  }
  for (const std::shared_ptr<const kv::Change>& event : update.changes) {
    if (!RangeHasKey(spec_.range, event->key)) return Fail(*event, "is outside the range");
  }
  if (creates) return ReceiveCreated(update.checkpoint);
  if (update.kind == WatchUpdate::Kind::kSnapshot) return ReceiveSnapshot(update);
  ReceiveChanges(update);
}

void FeedMirror::ReceiveCreated(Timestamp start) {
  if (!start || (spec_.after && start != spec_.after)) {
    return Fail(fmt::format("it was created at {}", start.value()));
  }
  if (!start_) start_ = applied_ = spec_.after = start;
}

void FeedMirror::ReceiveSnapshot(const WatchUpdate& update) {
  if (!spec_.snapshot_from) return Fail("it got rows of a snapshot that it did not expect");
  std::string next = *spec_.snapshot_from;
  for (const std::shared_ptr<const kv::Change>& row : update.changes) {
    if (row->kind != kv::ChangeKind::kPut || row->timestamp > start_) {
      return Fail(*row, "does not belong in the snapshot");
    }
    if (row->key < next) return Fail(*row, "is out of order in the snapshot");
    next = row->key + '\0';
    rows_[row->key] = {row->timestamp, row->value, row->expires_at_ms};
  }
  if (update.snapshot_from && *update.snapshot_from < next) {
    return Fail("its snapshot would resume before rows that have arrived");
  }
  spec_.snapshot_from = update.snapshot_from;
}

void FeedMirror::ReceiveChanges(const WatchUpdate& update) {
  if (spec_.snapshot_from) return Fail("it got changes before the end of its snapshot");
  if (update.checkpoint < checkpoint()) {
    return Fail(fmt::format("its checkpoint went back to {}", update.checkpoint.value()));
  }
  Timestamp current;
  // The keys that have changed at `current`.
  std::set<std::string_view> keys;
  for (const std::shared_ptr<const kv::Change>& event : update.changes) {
    if (event->timestamp <= checkpoint()) return Fail(*event, "is at or below the checkpoint");
    if (event->timestamp > update.checkpoint) return Fail(*event, "is above its own checkpoint");
    if (event->timestamp < current) return Fail(*event, "follows a later event");
    if (std::exchange(current, event->timestamp) != event->timestamp) keys.clear();
    if (!keys.insert(event->key).second) return Fail(*event, "is repeated");
    if (!kv::IsHashed(spec_.range.keyspace) && *keys.rbegin() != event->key) {
      return Fail(*event, "follows a larger key of its timestamp");
    }
    events_.push_back(event);
  }
  spec_.after = update.checkpoint;
}

void FeedMirror::Apply(Timestamp timestamp) {
  for (; pending() > 0 && pending_event(0).timestamp <= timestamp; ++applied_events_) {
    if (has_rows_) ApplyEvent(pending_event(0));
  }
  applied_ = timestamp;
}

void FeedMirror::ApplyEvent(const kv::Change& event) {
  const auto found = rows_.find(event.key);
  const Row old = found == rows_.end() ? Row() : std::move(rows_.extract(found).mapped());
  if (event.kind == kv::ChangeKind::kPut) {
    rows_[event.key] = {event.timestamp, event.value, event.expires_at_ms};
  } else if (!old.version) {
    return Fail(event, "concerns a key that does not exist");
  }
  const Timestamp expiry = TimestampAt(std::chrono::milliseconds(old.expires_at_ms));
  if (event.kind == kv::ChangeKind::kExpired && event.timestamp != expiry) {
    return Fail(event, fmt::format("concerns a key that expires at {}", expiry.value()));
  }
  if (expiry && expiry < event.timestamp) {
    return Fail(event, fmt::format("follows an unreported expiry at {}", expiry.value()));
  }
  if (spec_.previous_values &&
      (event.previous_version != old.version || event.previous_value != old.value)) {
    Fail(event, fmt::format("has a wrong previous value: version {}, and {} in the mirror",
                            event.previous_version.value(), old.version.value()));
  }
}

void FeedMirror::Compare(const std::vector<kv::ScanRow>& rows, const std::string& start,
                         const std::string& end) {
  const auto differs = [this](const std::string& key, Timestamp mirrored, Timestamp read) {
    Fail(fmt::format("as of {}, '{}' has version {} in the mirror and {} in a snapshot{}",
                     applied_.value(), absl::CHexEscape(key), mirrored.value(), read.value(),
                     mirrored == read ? ", with another value or expiry" : ""));
  };
  auto mine = rows_.lower_bound(start);
  for (const kv::ScanRow& row : rows) {
    if (!RangeHasKey(spec_.range, row.key)) continue;
    if (mine == rows_.end() || mine->first > row.key) return differs(row.key, {}, row.version);
    const auto& [key, mirrored] = *mine++;
    if (key < row.key) return differs(key, mirrored.version, {});
    if (mirrored.version != row.version || mirrored.value != row.value ||
        mirrored.expires_at_ms != row.expires_at_ms) {
      return differs(key, mirrored.version, row.version);
    }
  }
  if (mine != rows_.end() && (end.empty() || mine->first < end)) {
    differs(mine->first, mine->second.version, {});
  }
}

void FeedMirror::Adopt(const std::vector<kv::ScanRow>& rows) {
  has_rows_ = true;
  for (const kv::ScanRow& row : rows) {
    if (!RangeHasKey(spec_.range, row.key)) continue;
    rows_[row.key] = {row.version, row.value, row.expires_at_ms};
  }
}

void FeedMirror::ExpectPut(const std::string& key, Timestamp version) {
  if (!start_ || version <= start_ || version > checkpoint()) return;
  if (!RangeHasKey(spec_.range, key)) return;
  const auto events = std::ranges::equal_range(
      events_, version, {},
      [](const std::shared_ptr<const kv::Change>& event) { return event->timestamp; });
  for (const std::shared_ptr<const kv::Change>& event : events) {
    if (event->kind == kv::ChangeKind::kPut && event->key == key) return;
  }
  Fail(fmt::format("the put of '{}' at {} was not reported", key, version.value()));
}

std::string FeedMirror::Describe() const {
  const WatchRange& range = spec_.range;
  const std::string slots =
      kv::IsHashed(range.keyspace)
          ? fmt::format(", slots [{}, {})", range.first_slot, range.past_last_slot)
          : "";
  return fmt::format("watch {} of ['{}', '{}') in keyspace {}{}, start {}, checkpoint {}", spec_.id,
                     absl::CHexEscape(range.start), absl::CHexEscape(range.end),
                     range.keyspace.value(), slots, start_.value(), checkpoint().value());
}

void FeedMirror::Fail(std::string_view what) {
  if (failure_.empty()) failure_ = fmt::format("{}: {}", Describe(), what);
}

void FeedMirror::Fail(const kv::Change& event, std::string_view what) {
  const std::string_view kind = event.kind == kv::ChangeKind::kPut       ? "put"
                                : event.kind == kv::ChangeKind::kDeleted ? "deletion"
                                                                         : "expiry";
  Fail(fmt::format("the {} of '{}' at {} {}", kind, absl::CHexEscape(event.key),
                   event.timestamp.value(), what));
}

}  // namespace flotilla::sim
