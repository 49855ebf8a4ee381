// Digests of stored rows that are equal on all correct replicas at one log index.
//
// Replicas collect garbage and write the tombstones of expired keys independently. A digest
// therefore covers, for each key, only the versions after the horizon and the version that is
// visible at the horizon, and never the tombstone of an expiry.
//
// Any thread that has the iterator to itself.
#pragma once

#include <rocksdb/iterator.h>

#include <memory>
#include <optional>

#include "base/status.h"
#include "kv/engine/version_iterator.h"
#include "kv/types/captures.h"
#include "kv/types/shard_range.h"

namespace flotilla::kv {

// Iterators on a complete version index, which were opened together with that on the versions.
struct IndexRows {
  std::unique_ptr<VersionIterator> heads;
  std::unique_ptr<rocksdb::Iterator> logs;
  // Only later versions have count rows.
  Timestamp since;
};

// Ignores versions outside `range`, which splits and interrupted merges leave behind. DATA_DAMAGED
// if the index has other heads than these versions, lacks one of their change rows, or miscounts
// one of them. The caller checks the status of the iterators.
StatusOr<DigestPage> DigestVersions(VersionIterator& rows, const std::optional<IndexRows>& index,
                                    const ShardRange& range, const DigestRequest& request);
// Covers every row.
DigestPage DigestLocks(rocksdb::Iterator& rows, const DigestRequest& request);

}  // namespace flotilla::kv
