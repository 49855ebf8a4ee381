// Converts between flotilla.v1.Watches and the plain structs of shard/api/feeds.h. Pure functions.
#pragma once

#include <vector>

#include "base/status.h"
#include "flotilla/v1/watch.pb.h"
#include "shard/api/feeds.h"

namespace flotilla {

// Replaces the request's key or prefix by a start and an end. KEY_TOO_LARGE, BAD_REQUEST,
// BAD_RANGE.
Status NormalizeWatchBounds(v1::WatchCreate& create);
// One spec for each part of a normalized request, without ids. BAD_REQUEST, BAD_RANGE.
StatusOr<std::vector<WatchSpec>> DecodeWatch(const v1::WatchCreate& create, kv::KeyspaceId keyspace,
                                             const Feeds& feeds);
void EncodeWatchPart(const WatchSpec& spec, std::uint64_t origin, v1::WatchPart& out);

// The value of WatchPart.origin. Clients store it, so it must never change.
std::uint64_t WatchOrigin(ClusterId cluster, kv::KeyspaceId keyspace);
// Fails if the cluster is zero, or if `create` resumes a watch that has another origin.
Status CheckWatchOrigin(const v1::WatchCreate& create, ClusterId cluster, kv::KeyspaceId keyspace);

}  // namespace flotilla
