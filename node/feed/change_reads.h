// Reads of past changes, for the tasks of watches.
#pragma once

#include "base/task.h"
#include "shard/local/local_client.h"

namespace flotilla {

// Reads the request's whole span, shard by shard, up to `as_of` or an earlier timestamp that keeps
// the page near its size. BATCH_TOO_LARGE if one timestamp has more than 256 MiB of changes.
Task<StatusOr<kv::ChangesPage>> ReadChanges(const LocalClient* client, kv::ChangesRequest request);

// Whether repeating a read of changes or of a snapshot would fail again.
bool EndsWatch(const Status& error);

}  // namespace flotilla
