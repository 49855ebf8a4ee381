// Plans a backup from the directory, the earlier backups and the progress of unfinished attempts.
// The functions are pure.
#pragma once

#include <string>
#include <vector>

#include "archive/catalog.h"
#include "kv/types/export.h"
#include "node/backup/backup_basis.h"
#include "shard/directory/image.h"

namespace flotilla {

struct KeyspaceBackupPlan {
  // It has the runs of earlier attempts, and lacks the run of this one.
  archive::ManifestKeyspace entry;
  // They tile the keyspace in key order, and none spans two shards.
  std::vector<kv::ExportRequest> spans;
  // Why the backup is a full one, if that is unexpected.
  std::string notice;
};

KeyspaceBackupPlan PlanKeyspaceBackup(const DirectoryImage& image,
                                      const KeyspaceDescriptor& keyspace, const BackupBasis& basis,
                                      Timestamp timestamp);

// Sorts chunks that several workers have written into a run.
void SortRun(archive::Run& run);

}  // namespace flotilla
