#include "node/feed/change_reads.h"

#include <fmt/format.h>

#include <algorithm>
#include <functional>
#include <iterator>

#include "base/planted.h"
#include "node/feed/page_assembler.h"
#include "node/feed/watch_range.h"

namespace flotilla {
namespace {

constexpr std::size_t kOversizeBytes = 1 << 20;

Task<StatusOr<SharedPage>> ReadEachShard(const LocalClient* client, const SharedChanges* shared,
                                         kv::ChangesRequest request,
                                         std::size_t timestamp_bytes_max, Duration timeout,
                                         bool* oversized) {
  PageAssembler all(shared, request.as_of, request.page_bytes);
  while (request.start < request.end) {
    GatewayCall call = ChangesCall{request};
    GatewayAnswer answer =
        co_await client->Call(std::move(call), client->Now() + timeout, ReadBy::kNearest);
    if (!answer.status.ok()) co_return answer.status;
    auto& page = std::get<kv::ChangesPage>(answer.result);
    request.start = Planted(Plant::kFeedEndsAtShard) ? request.end : page.end;
    all.Add(std::move(page));
    if (all.bytes() > timestamp_bytes_max) {
      co_return Error(Reason::kBatchTooLarge,
                      fmt::format("the changes at one timestamp exceed {} MiB: watch a smaller "
                                  "range, or without previous values",
                                  timestamp_bytes_max >> 20));
    }
    if (oversized != nullptr && request.start < request.end &&
        all.bytes() > 2 * request.page_bytes + kOversizeBytes) {
      *oversized = true;
      co_return SharedPage();
    }
    request.as_of = all.through();
  }
  co_return std::move(all).Finish();
}

// A gap begins at the end of a window, and is recorded together with the next one.
template <class Changes>
bool HasExpiryBeyondWindow(const DirectoryImage& image, std::string_view start, Timestamp through,
                           const Changes& changes) {
  const Timestamp known = image.window().end;
  if (through < known) return false;
  const ShardDescriptor* const shard = image.Locate(start);
  if (shard == nullptr || image.ReplicationOf(shard->group).asynchronous()) return false;
  return std::ranges::any_of(changes, [&](const auto& change) {
    return std::invoke(&kv::Change::kind, change) == kv::ChangeKind::kExpired &&
           std::invoke(&kv::Change::timestamp, change) >= known;
  });
}

}  // namespace

Task<StatusOr<SharedPage>> ReadChanges(const LocalClient* client, const SharedChanges* shared,
                                       kv::ChangesRequest request, std::size_t timestamp_bytes_max,
                                       Duration timeout, bool* oversized) {
  StatusOr<SharedPage> page =
      co_await ReadEachShard(client, shared, request, timestamp_bytes_max, timeout, oversized);
  if (!page.ok()) co_return page;
  if (HasExpiryBeyondWindow(*client->image(), request.start, page->through, page->changes)) {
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
  StatusOr<SharedPage> rest = co_await ReadEachShard(client, shared, std::move(request),
                                                     timestamp_bytes_max, timeout, nullptr);
  if (!rest.ok()) co_return rest;
  std::ranges::move(rest->changes, std::back_inserter(page->changes));
  page->through = rest->through;
  co_return page;
}

bool MayBeAbandoned(const DirectoryImage& image, Timestamp position) {
  return position != GapCheckpointFor(position) && image.recovery().HasSkipped(position);
}

bool MayHaveUnknownGap(const DirectoryImage& image, std::string_view start,
                       const kv::ChangesPage& page) {
  return HasExpiryBeyondWindow(image, start, page.through, page.changes);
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
