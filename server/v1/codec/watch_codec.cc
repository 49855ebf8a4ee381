#include "server/v1/codec/watch_codec.h"

#include <algorithm>
#include <chrono>
#include <optional>
#include <string>
#include <utility>

#include "server/v1/codec/api_codec.h"
#include "server/v1/codec/decode_parts.h"

namespace flotilla {
namespace {

constexpr int kWatchPartsMax = 10'000;

// `spec` has the whole watched range, to which the part is clipped.
Status DecodeWatchPart(const v1::WatchPart& part, WatchSpec& spec) {
  for (const std::string* key : {&part.start(), &part.end(), &part.snapshot_from()}) {
    if (key->size() <= kv::kKeyBytesMax + 1) continue;
    return Error(Reason::kKeyTooLarge, "a bound of a watch's part exceeds the limit of 16 KiB");
  }
  WatchRange& range = spec.range;
  range.start = std::max(range.start, part.start());
  if (!part.end().empty() && (range.end.empty() || part.end() < range.end)) range.end = part.end();
  if (!range.end.empty() && range.end <= range.start) {
    return Error(Reason::kBadRange,
                 "a part lies outside the watched range: resume a watch with its own parts");
  }
  const bool has_slots = part.first_slot() != 0 || part.past_last_slot() != 0;
  if (has_slots) {
    range.first_slot = part.first_slot();
    range.past_last_slot = part.past_last_slot();
  }
  if (part.checkpoint() == 0 || (has_slots && !kv::IsHashed(range.keyspace)) ||
      range.first_slot >= range.past_last_slot || range.past_last_slot > kv::kSlots) {
    return Error(Reason::kBadRequest,
                 "a part has no checkpoint, or slots that its keyspace does not have: resume a "
                 "watch with its own parts");
  }
  spec.after = Timestamp(part.checkpoint());
  spec.snapshot_from =
      part.has_snapshot_from() ? std::optional(part.snapshot_from()) : std::nullopt;
  return absl::OkStatus();
}

}  // namespace

Status NormalizeWatchBounds(v1::WatchCreate& create) {
  if (create.key().empty()) return DecodeBounds(create);
  if (!create.prefix().empty() || !create.start().empty() || !create.end().empty()) {
    return Error(Reason::kBadRequest, "watch a key, a prefix or a range, but only one of them");
  }
  RETURN_IF_ERROR(CheckReadKey(create.key()));
  create.set_start(create.key());
  create.set_end(create.key() + '\0');
  create.clear_key();
  return absl::OkStatus();
}

StatusOr<std::vector<WatchSpec>> DecodeWatch(const v1::WatchCreate& create, kv::KeyspaceId keyspace,
                                             const Feeds& feeds) {
  WatchSpec whole{.range = {.keyspace = keyspace, .start = create.start(), .end = create.end()},
                  .after = Timestamp(create.after_timestamp()),
                  .previous_values = create.previous_values()};
  if (create.snapshot()) whole.snapshot_from = "";
  if (create.has_checkpoint_interval()) {
    whole.checkpoint_interval = DecodeDuration(create.checkpoint_interval()).value_or(Duration(0));
    if (whole.checkpoint_interval < std::chrono::seconds(1) ||
        whole.checkpoint_interval > std::chrono::hours(1)) {
      return Error(Reason::kBadRequest, "the checkpoint interval must be between 1 s and 1 hour");
    }
  }
  if (create.parts_size() > kWatchPartsMax) {
    return Error(Reason::kBadRequest, "a watch has at most 10,000 parts");
  }
  std::vector<WatchSpec> specs;
  for (const v1::WatchPart& part : create.parts()) {
    RETURN_IF_ERROR(DecodeWatchPart(part, specs.emplace_back(whole)));
  }
  if (!specs.empty()) return specs;
  if (!create.per_shard()) return std::vector{std::move(whole)};
  for (WatchRange& range : feeds.Partition(whole.range)) {
    specs.emplace_back(whole).range = std::move(range);
  }
  return specs;
}

void EncodeWatchPart(const WatchSpec& spec, std::uint64_t origin, v1::WatchPart& out) {
  out.set_origin(origin);
  if (!spec.range.start.empty()) out.set_start(spec.range.start);
  if (!spec.range.end.empty()) out.set_end(spec.range.end);
  if (kv::IsHashed(spec.range.keyspace)) {
    out.set_first_slot(spec.range.first_slot);
    out.set_past_last_slot(spec.range.past_last_slot);
  }
  out.set_checkpoint(spec.after.value());
  if (spec.snapshot_from) out.set_snapshot_from(*spec.snapshot_from);
}

// Cluster ids are random, and a cluster never reuses a keyspace's id.
std::uint64_t WatchOrigin(ClusterId cluster, kv::KeyspaceId keyspace) {
  return cluster.value() ^ keyspace.value();
}

Status CheckWatchOrigin(const v1::WatchCreate& create, ClusterId cluster, kv::KeyspaceId keyspace) {
  if (!cluster) {
    return Error(Reason::kNotReady, "the node is not a member of a cluster yet: use another node");
  }
  for (const v1::WatchPart& part : create.parts()) {
    if (part.origin() == 0 || part.origin() == WatchOrigin(cluster, keyspace)) continue;
    return Error(Reason::kTimestampTooOld,
                 "the watch's position is from a keyspace that was dropped, or from another "
                 "cluster: discard what it has reported, and start again with a snapshot");
  }
  return absl::OkStatus();
}

}  // namespace flotilla
