// Reads of past changes, for the tasks of watches.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <string_view>

#include "base/task.h"
#include "node/feed/shared_changes.h"
#include "shard/api/feeds.h"
#include "shard/local/local_client.h"

namespace flotilla {

inline constexpr Duration kChangesTimeout = std::chrono::seconds(5);

// The changes at one timestamp cannot be divided, and last beside their encoding.
inline std::size_t TimestampBytesMax(const FeedOptions& options) {
  return std::clamp<std::size_t>(options.memory_bytes / 2 * 5, 160 << 20, 256 << 20);
}

// Reads the request's whole span, shard by shard, up to `as_of` or an earlier timestamp that keeps
// the page near its size. BATCH_TOO_LARGE if one timestamp has more than `timestamp_bytes_max`.
// `timeout` applies to each shard. With `oversized`, the read instead stops at a timestamp that
// exceeds the page by far, and sets that flag.
Task<StatusOr<SharedPage>> ReadChanges(const LocalClient* client, const SharedChanges* shared,
                                       kv::ChangesRequest request, std::size_t timestamp_bytes_max,
                                       Duration timeout = kChangesTimeout,
                                       bool* oversized = nullptr);

// Whether a client that resumes there may have seen a history that a rollback has abandoned.
// ReadChanges() extends a page that would end there to GapCheckpointFor().
bool MayBeAbandoned(const DirectoryImage& image, Timestamp position);

// Whether the page, which begins at the encoded key `start`, has an expiry in a gap that `image`
// may lack. The caller then refreshes the directory before it reports the page. It is false for an
// asynchronous shard, whose watches must continue without the directory.
bool MayHaveUnknownGap(const DirectoryImage& image, std::string_view start,
                       const kv::ChangesPage& page);

// Whether repeating a read of changes or of a snapshot would fail again.
bool EndsWatch(const Status& error);

// This node's replicas have all changes of the range up to here. Zero if it lacks one of them.
Timestamp LocallyCompleteUpTo(const LocalClient& client, const WatchRange& range);

}  // namespace flotilla
