#include "node/feed/watch_range.h"

#include <algorithm>
#include <cstdint>
#include <utility>

#include "kv/format/key_codec.h"
#include "kv/format/slots.h"
#include "node/auth/key_set.h"

namespace flotilla {
namespace {

bool IsOneKey(const WatchRange& range) {
  return range.end.size() == range.start.size() + 1 && range.end.back() == '\0' &&
         range.end.starts_with(range.start);
}

// The slot at which a boundary of a hash keyspace's shard lies.
std::uint32_t SlotAtBoundary(kv::KeyspaceId keyspace, const std::string& boundary) {
  if (boundary >= kv::KeyspaceEnd(keyspace)) return kv::kSlots;
  return kv::SlotOfEncoded(boundary).value_or(kv::Slot(0)).value();
}

}  // namespace

bool RangeContains(const WatchRange& range, std::string_view key) {
  if (key < range.start || (!range.end.empty() && key >= range.end)) return false;
  if (range.first_slot == 0 && range.past_last_slot == kv::kSlots) return true;
  const std::uint32_t slot = kv::SlotOf(key).value();
  return slot >= range.first_slot && slot < range.past_last_slot;
}

bool RangeCovers(const WatchRange& outer, const WatchRange& inner) {
  return outer.start <= inner.start &&
         (outer.end.empty() || (!inner.end.empty() && inner.end <= outer.end)) &&
         outer.first_slot <= inner.first_slot && inner.past_last_slot <= outer.past_last_slot;
}

std::string_view CommonPrefixOf(const WatchRange& range) {
  return {range.start.begin(), std::ranges::mismatch(range.start, range.end).in1};
}

WatchRange EnclosingRange(const WatchRange& a, const WatchRange& b) {
  if (RangeCovers(a, b)) return a;
  if (RangeCovers(b, a)) return b;
  WatchRange both{.keyspace = a.keyspace, .start = std::min(a.start, b.start)};
  if (!a.end.empty() && !b.end.empty()) both.end = std::max(a.end, b.end);
  auth::KeyRange whole = auth::KeyRange::OfPrefix(CommonPrefixOf(both));
  return {.keyspace = a.keyspace, .start = std::move(whole.start), .end = std::move(whole.end)};
}

kv::ChangesRequest ChangesRequestFor(const WatchRange& range) {
  if (!kv::IsHashed(range.keyspace)) {
    return {.start = kv::RangeStart(range.keyspace, range.start),
            .end = kv::RangeEnd(range.keyspace, range.end)};
  }
  std::uint32_t first = range.first_slot;
  std::uint32_t past_last = range.past_last_slot;
  if (IsOneKey(range) && RangeContains(range, range.start)) {
    first = kv::SlotOf(range.start).value();
    past_last = first + 1;
  }
  return {.start = kv::SlotBound(range.keyspace, first),
          .end = kv::SlotBound(range.keyspace, past_last),
          .user_start = range.start,
          .user_end = range.end};
}

std::vector<const ShardDescriptor*> ShardsOf(const WatchRange& range, const DirectoryImage& image) {
  const kv::ChangesRequest span = ChangesRequestFor(range);
  return image.Overlapping(span.start, span.end);
}

WatchRange PartInShard(const WatchRange& range, const ShardDescriptor& shard) {
  WatchRange part = range;
  if (kv::IsHashed(range.keyspace)) {
    part.first_slot = std::max(range.first_slot, SlotAtBoundary(range.keyspace, shard.start));
    part.past_last_slot = std::min(range.past_last_slot, SlotAtBoundary(range.keyspace, shard.end));
    return part;
  }
  const kv::ChangesRequest span = ChangesRequestFor(range);
  if (shard.start > span.start) part.start = kv::UserKeyAt(shard.start);
  if (shard.end < span.end) part.end = kv::UserKeyAt(shard.end);
  return part;
}

}  // namespace flotilla
