// LeaseIndex: the keys of one group that commands have attached to leases.
//
//   meta key: 'k' | lease, 8 bytes big-endian | encoded key, with an empty value
//
// A key has a row exactly while its newest version has a lease and comes from no transaction.
// Transactions record their attachments in the keyspace @leases instead
// (shard/txn/commit_guards.h).
//
// What it keeps in memory only saves reads, and so may differ between replicas. Apply strand.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <rocksdb/write_batch.h>

#include <cstddef>
#include <cstdint>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "kv/engine/database.h"
#include "kv/types/leases.h"
#include "kv/types/shard_range.h"

namespace flotilla::kv {

class LeaseIndex {
 public:
  // Replaces all that is in memory. Call it whenever rows have changed other than through Move().
  Status Load(const Database& database);

  // False if the key has no row, so that a write need not read it.
  bool MayHave(std::string_view encoded_key) const;
  // The number of the lease's rows, with the changes of the current batch.
  StatusOr<std::size_t> Count(const Database& database, std::uint64_t lease);
  // Adds the move of a key from one lease to another to the batch. Either may be zero.
  Status Move(const Database& database, std::string_view encoded_key, std::uint64_t from,
              std::uint64_t to, rocksdb::WriteBatch& batch);
  // The current batch has been written.
  Status Settle(const Database& database);

 private:
  Status LoadFilter(const Database& database);
  void AddToFilter(std::string_view encoded_key);

  // A Bloom filter of the keys with rows. It is empty if there are none.
  std::vector<bool> filter_;
  std::size_t moves_since_load_ = 0;
  // By lease: a cache of the rows in the database, and what the current batch adds.
  absl::flat_hash_map<std::uint64_t, std::int64_t> counts_;
  absl::flat_hash_map<std::uint64_t, std::int64_t> pending_;
};

// A page of the part of the request that lies in `range`, which contains its start. Any thread.
StatusOr<LeasedKeysPage> ReadLeasedKeys(const Database& database, const ShardRange& range,
                                        const LeasedKeysRequest& request);
// Adds a row to the batch, whether or not it exists.
Status AddLeasedKey(const Database& database, std::uint64_t lease, std::string_view encoded_key,
                    rocksdb::WriteBatch& batch);
// Adds the deletion of the rows for keys outside the range to the batch.
Status RemoveLeasedKeysOutside(const Database& database, const ShardRange& range,
                               rocksdb::WriteBatch& batch);
// Adds all rows of `from` to a batch for `to`.
Status CopyLeasedKeys(const Database& from, const Database& to, rocksdb::WriteBatch& batch);
// Extends a checksum by all rows.
StatusOr<std::uint32_t> HashLeasedKeys(const Database& database, std::uint32_t crc);

}  // namespace flotilla::kv
