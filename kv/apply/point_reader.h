// PointReader: finds the newest versions of the keys that the commands of a write batch depend on.
//
// Commands are evaluated one after the other, and each could wait for the disk. So the first key
// that is not in memory makes the reader fetch the keys of all the entries concurrently, into the
// block cache. That changes no result.
//
// Apply strand. It may miss what is written after its first use.
#pragma once

#include <functional>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "kv/cache/change_table.h"
#include "kv/cache/row_cache.h"
#include "kv/engine/database.h"
#include "raft/state_machine.h"

namespace flotilla::kv {

class PointReader {
 public:
  // What spares an evaluation the read of a key.
  struct Caches {
    RowCache& rows;
    const ChangeTable& changes;
  };
  using Post = std::function<void(std::function<void()>)>;

  // The arguments outlive the reader. `post` is StoreResources::post_disk_read.
  PointReader(const Database& database, const Caches& caches, const Post& post,
              std::span<const raft::AppliedEntry> entries)
      : database_(database), caches_(caches), post_(post), entries_(entries), memory_only_(post) {}

  // An iterator at the key's newest version. Null if there is none, or if status() is an error.
  // With `for_value`, the caller may also read a large value.
  VersionIterator* SeekNewest(std::string_view encoded_key, bool for_value);
  rocksdb::Status status() const { return rows_->status(); }

 private:
  // Sorted, and without those that the caches cover.
  std::vector<std::string> KeysToRead() const;
  // Returns when all are read. The caller takes part, so it never waits for a free thread.
  void Prefetch(std::vector<std::string> keys) const;

  const Database& database_;
  const Caches caches_;
  const Post& post_;
  const std::span<const raft::AppliedEntry> entries_;
  // rows_ fails where it would wait for the disk.
  bool memory_only_;
  std::unique_ptr<VersionIterator> rows_;
};

}  // namespace flotilla::kv
