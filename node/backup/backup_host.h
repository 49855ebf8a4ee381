// BackupHost: runs the backups and restores of this node on a strand of their own.
//
// On the directory's leader it also looks after all such jobs: it runs the continuous backups to
// S3, carries out cancellations, and notices jobs that have lost their owner. Any thread may call
// the public methods.
#pragma once

#include <spdlog/logger.h>

#include <atomic>
#include <functional>
#include <map>
#include <memory>
#include <utility>

#include "node/backup/backup_driver.h"
#include "node/backup/restore_driver.h"
#include "shard/api/leases.h"

namespace flotilla {

class BackupHost final : public Backups {
 public:
  using Options = BackupOptions;
  // The pointers outlive the host. The functions may be called on any thread.
  struct World {
    Executor* executor = nullptr;
    const Clock* clock = nullptr;
    raft::PeerCalls* calls = nullptr;
    const LocalClient* client = nullptr;
    Admin* admin = nullptr;
    Directory* directory = nullptr;
    std::shared_ptr<spdlog::logger> logger;
    std::uint64_t seed = 0;
    archive::StoreOpener open_store;
    KeyspaceCreator create_keyspace;
    std::function<ClusterId()> cluster_id;
    std::function<bool()> leads_directory;
    std::function<Leases*()> leases;
  };
  BackupHost(const Options& options, World world);

  Interrupt Create(BackupRequest request, BackupObserver observer) override;
  Interrupt Restore(RestoreRequest request, BackupObserver observer) override;

  void OnDirectoryChange();
  // Call it about once a second.
  void Poll();
  // Aborts all operations. Requests to the gateway and to peers must have ended or be about to.
  void Stop(Closure done);

 private:
  using OperationPtr = std::shared_ptr<BackupOperation>;
  using Work = UniqueFunction<Task<Status>(OperationPtr)>;
  struct Silence {
    Timestamp heartbeat;
    MonoTime since;
  };

  // Opens the location, and runs `work` on the strand.
  Interrupt Start(const BackupLocation& location, BackupObserver observer, Work work);
  Task<> RunAndEnd(std::uint64_t number, OperationPtr operation, Work work,
                   std::function<void(const Status&)> on_end);
  Task<Status> RunBackup(OperationPtr operation, BackupRequest request, bool scheduled);
  Task<Status> RunRestore(OperationPtr operation, RestoreRequest request);

  // The rest runs on the directory's leader.
  void Supervise();
  void RunSchedule(const JobRecord& job);
  // Runs `work` for the job, unless earlier work for it has not ended.
  void Tend(JobId job, const BackupLocation& location, Work work);
  // Stores `job` if its row still has the same heartbeat.
  Task<Status> Rewrite(OperationPtr operation, JobRecord job);

  const Options options_;
  const World world_;
  const std::unique_ptr<Strand> strand_;
  TaskScope scope_;
  ClusterAccess cluster_;
  ChunkUploader uploader_;
  // Whether the strand has anything to look at. An idle node does not wake it.
  std::atomic<bool> active_{false};
  // The rest belongs to the strand.
  std::uint64_t next_operation_ = 0;
  std::map<std::uint64_t, OperationPtr> operations_;
  std::map<JobId, Interrupt> tended_;
  std::map<JobId, Silence> silences_;
};

}  // namespace flotilla
