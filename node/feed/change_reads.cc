#include "node/feed/change_reads.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>

#include "base/planted.h"
#include "kv/mvcc/change_collector.h"
#include "node/feed/watch_range.h"

namespace flotilla {
namespace {

constexpr std::size_t kOversizeBytes = 1 << 20;

Task<StatusOr<kv::ChangesPage>> ReadEachShard(const LocalClient* client, kv::ChangesRequest request,
                                              std::size_t timestamp_bytes_max, Duration timeout,
                                              bool* oversized) {
  kv::ChangesPage all{.end = request.end, .through = request.as_of};
  std::size_t bytes = 0;
  while (request.start < request.end) {
    GatewayCall call = ChangesCall{request};
    GatewayAnswer answer =
        co_await client->Call(std::move(call), client->Now() + timeout, ReadBy::kNearest);
    if (!answer.status.ok()) co_return answer.status;
    auto& page = std::get<kv::ChangesPage>(answer.result);
    all.through = std::min(all.through, page.through);
    for (const kv::Change& change : page.changes) bytes += change.bytes();
    std::ranges::move(page.changes, std::back_inserter(all.changes));
    if (bytes / 2 > request.page_bytes) bytes = kv::FitChanges(all, request.page_bytes);
    if (bytes > timestamp_bytes_max) {
      co_return Error(Reason::kBatchTooLarge,
                      fmt::format("the changes at one timestamp exceed {} MiB: watch a smaller "
                                  "range, or without previous values",
                                  timestamp_bytes_max >> 20));
    }
    if (oversized != nullptr && page.end < request.end &&
        bytes > 2 * request.page_bytes + kOversizeBytes) {
      *oversized = true;
      co_return kv::ChangesPage();
    }
    request.as_of = all.through;
    request.start = Planted(Plant::kFeedEndsAtShard) ? request.end : std::move(page.end);
  }
  kv::FitChanges(all, request.page_bytes);
  co_return all;
}

}  // namespace

Task<StatusOr<kv::ChangesPage>> ReadChanges(const LocalClient* client, kv::ChangesRequest request,
                                            std::size_t timestamp_bytes_max, Duration timeout,
                                            bool* oversized) {
  StatusOr<kv::ChangesPage> page =
      co_await ReadEachShard(client, request, timestamp_bytes_max, timeout, oversized);
  if (!page.ok()) co_return page;
  if (MayHaveUnknownGap(*client->image(), request.start, *page)) {
    const Status refreshed = co_await client->RefreshDirectory(client->Now() + kChangesTimeout);
    if (!refreshed.ok()) co_return refreshed;
  }
  const Timestamp marked = GapCheckpointFor(page->through);
  if (marked <= page->through || marked > request.as_of ||
      !MayBeAbandoned(*client->image(), page->through) || Planted(Plant::kGapCheckpointUnmarked)) {
    co_return page;
  }
  request.after = page->through;
  request.as_of = marked;
  StatusOr<kv::ChangesPage> rest =
      co_await ReadEachShard(client, std::move(request), timestamp_bytes_max, timeout, nullptr);
  if (!rest.ok()) co_return rest;
  std::ranges::move(rest->changes, std::back_inserter(page->changes));
  page->through = rest->through;
  co_return page;
}

bool MayBeAbandoned(const DirectoryImage& image, Timestamp position) {
  return position != GapCheckpointFor(position) && image.recovery().HasSkipped(position);
}

// A gap begins at the end of a window, and is recorded together with the next one.
bool MayHaveUnknownGap(const DirectoryImage& image, std::string_view start,
                       const kv::ChangesPage& page) {
  const Timestamp known = image.window().end;
  if (page.through < known) return false;
  const ShardDescriptor* const shard = image.Locate(start);
  if (shard == nullptr || image.ReplicationOf(shard->group).asynchronous()) return false;
  return std::ranges::any_of(page.changes, [&](const kv::Change& change) {
    return change.kind == kv::ChangeKind::kExpired && change.timestamp >= known;
  });
}

Timestamp LocallyCompleteUpTo(const LocalClient& client, const WatchRange& range) {
  const std::shared_ptr<const DirectoryImage> image = client.image();
  std::optional<Timestamp> all;
  for (const ShardDescriptor* shard : ShardsOf(range, *image)) {
    const Timestamp one = client.gateway()->CompleteUpTo(shard->group);
    all = std::min(all.value_or(one), one);
  }
  return all.value_or(Timestamp());
}

bool EndsWatch(const Status& error) {
  const Reason reason = ReasonOf(error);
  return reason == Reason::kTimestampTooOld || reason == Reason::kKeyspaceNotFound ||
         reason == Reason::kBatchTooLarge || reason == Reason::kVersionMismatch ||
         reason == Reason::kDataDamaged;
}

}  // namespace flotilla
