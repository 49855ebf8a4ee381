#include "server/v1/codec/watch_responses.h"

#include "base/coding.h"
#include "server/v1/codec/api_codec.h"

namespace flotilla {
namespace {

// A field's tag is its number and its wire type: 0 for a varint, 2 for a message.
constexpr char kWatchIdTag = v1::WatchUpdate::kWatchIdFieldNumber << 3;
constexpr char kWatchUpdatesTag = v1::WatchResponse::kUpdatesFieldNumber << 3 | 2;

static_assert(static_cast<int>(kv::ChangeKind::kPut) == v1::WATCH_EVENT_KIND_PUT &&
              static_cast<int>(kv::ChangeKind::kDeleted) == v1::WATCH_EVENT_KIND_DELETED &&
              static_cast<int>(kv::ChangeKind::kExpired) == v1::WATCH_EVENT_KIND_EXPIRED);

void EncodeWatchEvent(const kv::Change& change, bool previous_values, v1::WatchEvent& out) {
  out.set_kind(static_cast<v1::WatchEventKind>(change.kind));
  out.set_key(change.key);
  if (!change.value.empty()) out.set_value(change.value);
  out.set_timestamp(change.timestamp.value());
  if (change.expires_at_ms != 0) EncodeExpiry(change.expires_at_ms, *out.mutable_expires_at());
  if (!previous_values || !change.previous_version) return;
  out.set_previous_value(change.previous_value);
  out.set_previous_version(change.previous_version.value());
}

std::string EncodeEvents(std::uint32_t part, const WatchUpdate& update, bool previous_values) {
  v1::WatchUpdate out;
  v1::WatchEvents& events = *out.mutable_events();
  events.set_part(part);
  events.mutable_events()->Reserve(static_cast<int>(update.changes.size()));
  for (const auto& change : update.changes) {
    EncodeWatchEvent(*change, previous_values, *events.add_events());
  }
  events.set_checkpoint(update.checkpoint.value());
  events.set_fragment(!update.checkpoint);
  events.set_snapshot(update.kind == WatchUpdate::Kind::kSnapshot);
  if (update.snapshot_from) events.set_snapshot_from(*update.snapshot_from);
  return out.SerializeAsString();
}

bool HaveSameEvents(const WatchUpdate& a, const WatchUpdate& b) {
  return a.kind == b.kind && a.checkpoint == b.checkpoint && a.snapshot_from == b.snapshot_from &&
         a.changes == b.changes;
}

}  // namespace

void WatchResponses::Add(std::uint64_t watch_id, const v1::WatchUpdate& update) {
  Append(watch_id, update.SerializeAsString());
}

void WatchResponses::AddEvents(std::uint64_t watch_id, std::uint32_t part,
                               const WatchUpdate& update, bool previous_values) {
  if (last_.update == nullptr || last_.part != part || last_.previous_values != previous_values ||
      !HaveSameEvents(*last_.update, update)) {
    last_ = {.update = &update,
             .part = part,
             .previous_values = previous_values,
             .message = EncodeEvents(part, update, previous_values)};
  }
  Append(watch_id, last_.message);
}

void WatchResponses::Append(std::uint64_t watch_id, std::string_view update) {
  std::string id(1, kWatchIdTag);
  AppendVarint(id, watch_id);
  if (messages_.empty() || messages_.back().size() + update.size() > kMessageBytes) {
    messages_.emplace_back();
  }
  std::string& message = messages_.back();
  message.push_back(kWatchUpdatesTag);
  AppendVarint(message, id.size() + update.size());
  message.append(id).append(update);
}

}  // namespace flotilla
