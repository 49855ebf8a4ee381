// BackupDriver: runs a backup job on this node: one backup, or one every period. Backup strand.
#pragma once

#include <functional>
#include <memory>
#include <optional>

#include "node/backup/backup_attempt.h"
#include "node/backup/job_lease.h"

namespace flotilla {

// Whether the directory's leader runs the job, because it needs no client.
bool IsScheduledBackup(const JobRecord& job);

class BackupDriver {
 public:
  // The pointers outlive the driver.
  struct World {
    ClusterAccess* cluster = nullptr;
    ChunkUploader* uploader = nullptr;
    BackupOptions options;
    NodeId self;
    // It is zero until the node has joined, so call it only after reading the directory.
    std::function<ClusterId()> cluster_id;
  };
  BackupDriver(const World& world, std::shared_ptr<BackupOperation> operation,
               BackupRequest request);

  // For a client. A continuous backup to S3 is left to the directory's leader after the first one.
  Task<Status> RunForClient();
  // For the directory's leader: continues the job `request.resume_job` until it is aborted.
  Task<Status> RunScheduled();

 private:
  StatusOr<const JobRecord*> FindJob(const DirectoryImage& image) const;
  Task<Status> LoadBasis();
  // Checks the files of the basis, and loads it again if they have changed.
  Task<Status> UpdateBasis();
  // Takes one backup, with a few attempts.
  Task<Status> BackUp();
  // Takes a backup every period, through all failures, until the operation is aborted.
  Task<Status> Repeat();

  const World world_;
  const std::shared_ptr<BackupOperation> operation_;
  BackupRequest request_;
  const std::shared_ptr<JobLease> lease_;
  std::uint64_t archive_ = 0;
  // Absent after a failure, when it has to be read from the location again.
  std::optional<BackupBasis> basis_;
  std::optional<archive::FileChecker> checker_;
  // What the checks have found since the last backup. Another sample might miss it.
  archive::FileProblems damaged_;
};

}  // namespace flotilla
