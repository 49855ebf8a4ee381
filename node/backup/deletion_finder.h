// DeletionFinder: finds the keys that a backup location has and the cluster no longer has.
//
// An incremental backup needs it when tombstones since the last backup have been garbage-collected.
// It reads the keyspace's keys and the location's runs side by side. Backup strand.
#pragma once

#include <string>
#include <vector>

#include "archive/run_writer.h"
#include "kv/format/row_block.h"
#include "node/backup/cluster_access.h"

namespace flotilla {

class DeletionFinder {
 public:
  DeletionFinder(ClusterAccess* cluster, BackupOperation* operation,
                 const archive::ManifestKeyspace& entry, Timestamp as_of);

  // Writes a run with a deletion at `as_of` for each such key of `runs`. Call it once.
  Task<StatusOr<archive::Run>> Run(std::vector<const archive::Run*> runs,
                                   archive::ChunkNamer next_name);

 private:
  // Moves `live_` to the first key at or after `key`. False means that this needs LoadKeys().
  bool SeekLive(std::string_view key);
  Task<Status> LoadKeys();

  ClusterAccess* const cluster_;
  BackupOperation* const operation_;
  kv::ExportRequest next_page_;
  std::string block_;
  Reader reader_{std::string_view()};
  kv::BlockRow live_;
};

}  // namespace flotilla
