// RestoreDriver: runs a restore job on this node.
//
// It merges the backup's runs and ingests the result into hidden keyspaces, which one edit of the
// directory then shows. Runs that do not fit into memory together take several passes, newest
// first: an ingestion never replaces a key that an earlier one has written. That also makes it safe
// to repeat any part, and to fill the ranges that a disaster has emptied while clients use them.
// Backup strand.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "node/backup/job_lease.h"
#include "node/backup/restore_edits.h"

namespace flotilla {

class RestoreDriver {
 public:
  // `cluster` outlives the driver.
  struct World {
    ClusterAccess* cluster = nullptr;
    KeyspaceCreator create_keyspace;
    BackupOptions options;
    ClusterId cluster_id;
  };
  RestoreDriver(World world, std::shared_ptr<BackupOperation> operation, RestoreRequest request);

  Task<Status> Run();
  // A run fills the ranges of one recovery. This says whether those of an earlier one are left.
  bool more_losses() const { return more_losses_; }

 private:
  struct Pass {
    kv::KeyspaceId keyspace{0};
    std::vector<const archive::Run*> runs;
    // No older pass of the keyspace follows, so deletions have nothing to hide.
    bool oldest = false;
    // Encoded bounds of the keys to restore.
    std::string start;
    std::string end;
  };
  struct Block {
    // Encoded keys.
    std::string first;
    std::string last;
    std::string rows;
  };

  // Reads the catalog, and chooses the time and the targets.
  Task<Status> Plan();
  void ReportNotices(const DirectoryImage& image, const archive::RestoreSource& source);
  // For a request to fill lost ranges: sets `lost_at_`, and returns the time to restore.
  StatusOr<Timestamp> PlanFilling(const DirectoryImage& image);
  StatusOr<const JobRecord*> FindJob(const DirectoryImage& image) const;
  Task<Status> Acquire();
  // KEYSPACE_EXISTS if `default` is a target and has keys.
  Task<Status> CheckDefaultIsEmpty();
  Task<Status> IngestAll();
  Task<Status> IngestPass(Pass pass);
  Task<Status> Ingest(Block block);
  std::vector<std::string> TargetNames() const;

  const World world_;
  const std::shared_ptr<BackupOperation> operation_;
  const RestoreRequest request_;
  const std::shared_ptr<JobLease> lease_;
  archive::Catalog catalog_;
  Timestamp timestamp_;
  // See ArchiveJob::lost_at.
  Timestamp lost_at_;
  bool more_losses_ = false;
  std::vector<RestoreTarget> targets_;
};

// Undoes a restore job that is being cancelled, and ends it. It can be repeated.
Task<Status> RollBackRestore(ClusterAccess* cluster, BackupOperation* operation, JobRecord job);

}  // namespace flotilla
