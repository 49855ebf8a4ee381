#include "client/internal/wire/watch_progress.h"

#include <algorithm>
#include <utility>

#include "base/planted.h"
#include "client/internal/wire/wire.h"

namespace flotilla::client {
namespace {

Status MalformedUpdate() {
  return Error(Reason::kInternal,
               "the node sent a watch update that this client cannot read: upgrade the client");
}

StatusOr<WatchEvent> TakeWatchEvent(v1::WatchEvent& from) {
  WatchEvent event{.key = std::move(*from.mutable_key()),
                   .value = std::move(*from.mutable_value()),
                   .timestamp = Timestamp(from.timestamp()),
                   .previous_version = Timestamp(from.previous_version())};
  if (from.kind() == v1::WATCH_EVENT_KIND_DELETED) {
    event.kind = WatchEvent::Kind::kDeleted;
  } else if (from.kind() == v1::WATCH_EVENT_KIND_EXPIRED) {
    event.kind = WatchEvent::Kind::kExpired;
  } else if (from.kind() != v1::WATCH_EVENT_KIND_PUT) {
    return MalformedUpdate();
  }
  if (from.has_expires_at()) {
    event.expires_at = std::chrono::seconds(from.expires_at().seconds()) +
                       std::chrono::milliseconds(from.expires_at().nanos() / 1'000'000);
  }
  if (from.has_previous_value()) event.previous_value = std::move(*from.mutable_previous_value());
  return event;
}

}  // namespace

WatchProgress::WatchProgress(const std::string& keyspace, const WatchOptions& options)
    : checkpoints_(options.checkpoints), parts_(options.resume) {
  request_.set_watch_id(1);
  request_.set_keyspace(keyspace);
  request_.set_key(options.key);
  request_.set_prefix(options.prefix);
  request_.set_start(options.start);
  request_.set_end(options.end);
  request_.set_after_timestamp(options.after.value());
  request_.set_previous_values(options.previous_values);
  request_.set_snapshot(options.snapshot);
  request_.set_per_shard(options.per_shard);
  SetDuration(options.checkpoint_interval, request_.mutable_checkpoint_interval());
}

v1::WatchCreate WatchProgress::Request() const {
  v1::WatchCreate request = request_;
  if (Planted(Plant::kWatchResumesAtPresent)) return request;
  for (const WatchPart& from : parts_) {
    v1::WatchPart& part = *request.add_parts();
    part.set_start(from.start);
    part.set_end(from.end);
    part.set_first_slot(from.first_slot);
    part.set_past_last_slot(from.past_last_slot);
    part.set_origin(from.origin);
    part.set_checkpoint(from.checkpoint.value());
    if (from.snapshot_from) part.set_snapshot_from(*from.snapshot_from);
  }
  return request;
}

void WatchProgress::Begin(const v1::WatchCreated& created) {
  parts_.clear();
  for (const v1::WatchPart& from : created.parts()) {
    parts_.push_back({.start = from.start(),
                      .end = from.end(),
                      .first_slot = from.first_slot(),
                      .past_last_slot = from.past_last_slot(),
                      .checkpoint = Timestamp(from.checkpoint()),
                      .origin = from.origin()});
    if (from.has_snapshot_from()) parts_.back().snapshot_from = from.snapshot_from();
  }
  fragments_.assign(parts_.size(), {});
}

StatusOr<std::optional<WatchBatch>> WatchProgress::Apply(v1::WatchEvents& update) {
  if (update.part() >= fragments_.size()) return MalformedUpdate();
  std::vector<WatchEvent>& events = fragments_[update.part()];
  for (v1::WatchEvent& event : *update.mutable_events()) {
    ASSIGN_OR_RETURN(events.emplace_back(), TakeWatchEvent(event));
  }
  if (update.fragment()) return std::optional<WatchBatch>();

  WatchPart& part = parts_[update.part()];
  part.checkpoint = std::max(part.checkpoint, Timestamp(update.checkpoint()));
  if (update.snapshot()) {
    part.snapshot_from.reset();
    if (update.has_snapshot_from()) part.snapshot_from = update.snapshot_from();
  }
  WatchBatch batch{.part = update.part(),
                   .events = std::exchange(events, {}),
                   .checkpoint = part.checkpoint,
                   .snapshot = update.snapshot(),
                   .snapshot_complete = update.snapshot() && !update.has_snapshot_from()};
  const bool wanted = !batch.events.empty() || batch.snapshot_complete || checkpoints_;
  return wanted ? std::optional<WatchBatch>(std::move(batch)) : std::nullopt;
}

}  // namespace flotilla::client
