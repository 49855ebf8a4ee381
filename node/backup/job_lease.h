// JobLease: the right of one operation to drive a backup or restore job.
//
// The job's row names its owner, who renews it every two seconds and saves its state with it. An
// operation whose job was taken over, cancelled or ended is aborted at the next renewal. Two owners
// at once waste work but corrupt nothing. Backup strand.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

#include "node/backup/cluster_access.h"

namespace flotilla {

// A job whose row was not renewed for this long has lost its owner.
inline constexpr Duration kJobLeaseTime = std::chrono::seconds(15);

class JobLease : public std::enable_shared_from_this<JobLease> {
 public:
  JobLease(ClusterAccess* cluster, std::shared_ptr<BackupOperation> operation)
      : cluster_(cluster), operation_(std::move(operation)), owner_(cluster->RandomId()) {}

  struct Claim {
    // The running job that the operation would continue, or null. An error refuses the claim.
    std::function<StatusOr<const JobRecord*>(const DirectoryImage&)> find;
    // Fills in a new job, and returns the edit that goes with it.
    std::function<StatusOr<DirectoryEdit>(const DirectoryImage&, Timestamp now, JobRecord&)> create;
    // This job is taken over even if its owner seems alive.
    JobId resume_job;
  };
  // BACKUP_BUSY if the job has an owner that is alive.
  Task<Status> Acquire(Claim claim);

  // The state that the next renewal saves.
  JobRecord& job() { return job_; }
  ArchiveJob& state() { return *job_.archive; }
  // Writes that depend on the lease must not take effect after this cluster time.
  std::uint64_t valid_until_ms() const;

  Task<Status> Renew();
  // Saves the state for the last time, together with `also`. A job that is still running is left
  // without an owner. It tries for a few seconds even if the operation was aborted.
  Task<Status> Release(DirectoryEditor::Change also = nullptr);

 private:
  static Task<> KeepRenewing(std::shared_ptr<JobLease> lease);
  // Waits to see whether the job's owner renews it.
  Task<Status> AwaitExpiry(JobRecord job);
  // CANCELLED or BACKUP_BUSY unless the job is running and belongs to this lease.
  Status CheckOwned(const DirectoryImage& image) const;

  ClusterAccess* const cluster_;
  const std::shared_ptr<BackupOperation> operation_;
  const std::uint64_t owner_;
  JobRecord job_;
  Timestamp renewed_;
  bool released_ = false;
};

// Records in a job that its driver has stopped for `cause`, and what the user can do. A single
// backup fails. A restore or a continuous backup waits. A backup no longer holds back the vacuum.
void MarkJobStopped(JobRecord& job, std::string_view cause);

// BACKUP_BUSY, naming the job.
Status JobIsBusy(const JobRecord& job);

}  // namespace flotilla
