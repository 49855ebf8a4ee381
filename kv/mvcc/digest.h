// Digests of stored rows that are equal on all correct replicas at one log index.
//
// Replicas collect garbage and write the tombstones of expired keys independently. A digest
// therefore covers, for each key, only the versions after the horizon and the version that is
// visible at the horizon, and never the tombstone of an expiry.
//
// Any thread that has the iterator to itself.
#pragma once

#include <rocksdb/iterator.h>

#include "base/status.h"
#include "kv/engine/version_iterator.h"
#include "kv/types/captures.h"
#include "kv/types/shard_range.h"

namespace flotilla::kv {

// Ignores versions outside `range`, which splits and interrupted merges leave behind. The caller
// checks the iterator's status.
StatusOr<DigestPage> DigestVersions(VersionIterator& rows, const ShardRange& range,
                                    const DigestRequest& request);
// Covers every row.
DigestPage DigestLocks(rocksdb::Iterator& rows, const DigestRequest& request);

}  // namespace flotilla::kv
