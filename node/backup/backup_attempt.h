// BackupAttempt: one try to take one backup, at a timestamp of its own.
//
// Workers export the spans of the plan in parallel. What they finish is saved in progress files,
// which a later attempt builds on. The manifest is written last. Backup strand.
#pragma once

#include <deque>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "base/token_bucket.h"
#include "node/backup/backup_plan.h"
#include "node/backup/chunk_uploader.h"
#include "node/backup/job_lease.h"

namespace flotilla {

class BackupAttempt {
 public:
  // The pointers outlive the attempt.
  struct World {
    ClusterAccess* cluster = nullptr;
    ChunkUploader* uploader = nullptr;
    BackupOperation* operation = nullptr;
    JobLease* lease = nullptr;
    const BackupRequest* request = nullptr;
    BackupOptions options;
    std::uint64_t archive = 0;
    NodeId self;
  };
  explicit BackupAttempt(const World& world) : world_(world), writer_(world.cluster->RandomId()) {}

  // Call it once. After a success, `basis` is that of the next backup.
  Task<Status> Run(BackupBasis* basis);

 private:
  struct Span {
    int keyspace = 0;  // the position in the manifest
    kv::ExportRequest request;
  };

  // Chooses the timestamp, and plans the keyspaces that exist then.
  Task<Status> Plan(BackupBasis* basis);
  Task<Status> ExportAll();
  Task<Status> Work();
  Task<Status> ExportSpan(Span span);
  // Repeats the upload until it succeeds. `node` is where to try first, and is updated.
  Task<StatusOr<std::pair<UploadedChunk, std::string>>> UploadPage(kv::ExportRequest request,
                                                                   NodeId* node);
  Task<Status> Throttle(std::uint64_t bytes);
  Task<Status> SaveProgress();
  // Adds runs with the deletions that the cluster no longer has, by comparing its keys with those
  // of the location.
  Task<Status> FindDeletions(archive::ManifestKeyspace* entry);
  Task<Status> Finish(BackupBasis* basis);
  // Deletes the progress files, and the records of losses that have been filled.
  Task<Status> CleanUp(bool has_progress_files);
  std::string NextChunkName() { return archive::ChunkName(timestamp_, writer_, chunks_++); }

  const World world_;
  const std::uint64_t writer_;
  Timestamp timestamp_;
  // The last run of each keyspace is this attempt's.
  archive::Manifest manifest_;
  // Has the same keyspaces as `manifest_`, with what was finished since the last progress file.
  archive::Manifest unsaved_;
  std::deque<Span> spans_;
  // The first error of any worker, which stops the others.
  Status failure_;
  std::uint64_t chunks_ = 0;
  std::uint64_t progress_files_ = 0;
  std::uint32_t progress_basis_ = 0;
  // The times of the recoveries whose lost ranges this backup lacks.
  std::set<Timestamp> losses_;
  MonoTime progress_saved_;
  TokenBucket exported_;
};

}  // namespace flotilla
