// Operations on the whole `locks` column family: loading it, and dividing or joining it when a
// group's range changes. Errors name `path`, the directory of the database that is read.
#pragma once

#include <cstdint>
#include <string>

#include "base/status.h"
#include "kv/engine/database.h"
#include "kv/txn/locks.h"
#include "kv/types/shard_range.h"

namespace flotilla::kv {

// Replaces the content of `locks` in one step. After an error it is unchanged.
Status LoadLocks(const Database& database, const std::string& path, Locks& locks);

// Adds the deletion of the rows outside the range to the batch.
Status RemoveLocksOutside(const Database& database, const std::string& path,
                          const ShardRange& range, rocksdb::WriteBatch& batch);
// Adds all rows of `from` to a batch for `to`.
Status CopyLocks(const Database& from, const std::string& path, const Database& to,
                 rocksdb::WriteBatch& batch);

// A checksum of all rows.
StatusOr<std::uint32_t> HashLocks(const Database& database, const std::string& path);

}  // namespace flotilla::kv
