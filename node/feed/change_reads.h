// Reads of past changes, for the tasks of watches.
#pragma once

#include <chrono>

#include "base/task.h"
#include "shard/api/feeds.h"
#include "shard/local/local_client.h"

namespace flotilla {

inline constexpr Duration kChangesTimeout = std::chrono::seconds(5);

// Reads the request's whole span, shard by shard, up to `as_of` or an earlier timestamp that keeps
// the page near its size. BATCH_TOO_LARGE if one timestamp has more than 256 MiB of changes.
// `timeout` applies to each shard. With `oversized`, the read instead stops at a timestamp that
// exceeds the page by far, and sets that flag.
Task<StatusOr<kv::ChangesPage>> ReadChanges(const LocalClient* client, kv::ChangesRequest request,
                                            Duration timeout = kChangesTimeout,
                                            bool* oversized = nullptr);

// Whether repeating a read of changes or of a snapshot would fail again.
bool EndsWatch(const Status& error);

// This node's replicas have all changes of the range up to here. Zero if it lacks one of them.
Timestamp LocallyCompleteUpTo(const LocalClient& client, const WatchRange& range);

}  // namespace flotilla
