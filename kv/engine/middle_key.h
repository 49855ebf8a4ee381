// Finds a split key: one with about half of a group's bytes on either side, or a
// boundary between paths (kv/format/prefix_boundary.h).
#pragma once

#include <string>

#include "base/status.h"
#include "kv/engine/database.h"
#include "kv/types/shard_range.h"

namespace flotilla::kv {

// Returns an encoded key inside the range; in a hash keyspace, the start of a slot. Empty if the
// range cannot be split. Reads a little from the disk. Errors name `path`.
StatusOr<std::string> FindMiddleKey(const Database& database, const ShardRange& range,
                                    const std::string& path);

}  // namespace flotilla::kv
