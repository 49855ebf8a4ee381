// RestoreDriver: runs a restore job on this node.
//
// It merges the backup's runs and ingests the result into hidden keyspaces, which one edit of the
// directory then shows. Runs that do not fit into memory together take several passes, newest
// first: an ingestion never replaces a key that an earlier one has written. That also makes it safe
// to repeat any part, and to fill the ranges that a disaster has emptied while clients use them.
// Backup strand.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "node/backup/job_lease.h"
#include "node/backup/restore_edits.h"
#include "node/backup/restored_leases.h"

namespace flotilla {

class RestoreDriver {
 public:
  // The pointers outlive the driver.
  struct World {
    ClusterAccess* cluster = nullptr;
    Leases* leases = nullptr;
    KeyspaceCreator create_keyspace;
    BackupOptions options;
    // It is zero until the node has joined, so call it only after reading the directory.
    std::function<ClusterId()> cluster_id;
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
    // The keyspace's id in the backup.
    kv::KeyspaceId source{0};
    RestoredLeases::Target leases = {};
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
  // Decides from when on, and with which versions, `default` is restored.
  Task<Status> PrepareDefault();
  // The restore makes a copy beside the original, in the cluster of the backup.
  bool IsSideCopy() const;
  // Such a copy takes no part in the original's leases, unless it is for etcd's clients.
  bool KeepsLeasesIn(kv::KeyspaceId keyspace) const {
    return !IsSideCopy() || kv::HasRevisions(keyspace);
  }
  // Turns a put of the backup into the row to ingest.
  void Adapt(const Pass& pass, kv::BlockRow& row);
  Task<Status> InstallLeases();
  Task<Status> ProbeReplaced();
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
  RestoredLeases leases_;
  std::uint64_t keys_of_ended_leases_ = 0;
};

}  // namespace flotilla
