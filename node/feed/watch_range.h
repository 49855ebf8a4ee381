// Pure functions of the ranges that watches cover.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "kv/types/changes.h"
#include "shard/api/feeds.h"
#include "shard/directory/image.h"

namespace flotilla {

bool RangeContains(const WatchRange& range, std::string_view key);
bool RangeCovers(const WatchRange& outer, const WatchRange& inner);
// The longest prefix that the range's bounds share, and so all of its keys.
std::string_view CommonPrefixOf(const WatchRange& range);
// A range that covers both. Unless one of them does, it is a whole prefix, so that a range can only
// grow a few times.
WatchRange EnclosingRange(const WatchRange& a, const WatchRange& b);

// A request whose span is the range. The caller adds the timestamps.
kv::ChangesRequest ChangesRequestFor(const WatchRange& range);
// In key order. There are none if the keyspace does not exist.
std::vector<const ShardDescriptor*> ShardsOf(const WatchRange& range, const DirectoryImage& image);
// The part of the range that lies in the shard.
WatchRange PartInShard(const WatchRange& range, const ShardDescriptor& shard);

}  // namespace flotilla
