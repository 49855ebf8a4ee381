// Plans a backup from the directory, the earlier backups and the progress of unfinished attempts.
// The functions are pure.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "archive/catalog.h"
#include "kv/types/export.h"
#include "shard/directory/image.h"

namespace flotilla {

// What a new backup builds on.
struct BackupBasis {
  // The newest complete backup; zero if there is none.
  Timestamp newest;
  // By keyspace id, the newest backup from which the keyspace can be restored.
  std::map<std::uint32_t, Timestamp> parents;
  // The progress files of the attempts since `newest`, in the order of their names.
  std::vector<archive::Manifest> progress;
};

// `progress` may hold stale and damaged files, which are ignored.
BackupBasis BasisOf(const archive::Catalog& catalog, bool full,
                    std::map<std::string, StatusOr<archive::Manifest>> progress);

// A backup from before a recovery may hold writes that were lost, so no later one builds on it.
void ForgetBackupsBefore(Timestamp recovered_at, BackupBasis& basis);

struct KeyspaceBackupPlan {
  // It has the runs of earlier attempts, and lacks the run of this one.
  archive::ManifestKeyspace entry;
  // They tile the keyspace in key order, and none spans two shards.
  std::vector<kv::ExportRequest> spans;
};

KeyspaceBackupPlan PlanKeyspaceBackup(const DirectoryImage& image,
                                      const KeyspaceDescriptor& keyspace, const BackupBasis& basis,
                                      Timestamp timestamp);

// Sorts chunks that several workers have written into a run.
void SortRun(archive::Run& run);

}  // namespace flotilla
