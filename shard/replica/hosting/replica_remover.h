// ReplicaRemover: removes the stale replicas of this node, those that the directory no longer
// places here.
//
// A removal claims the group and retires its replica, saves the acknowledged entries that may be
// uncommitted, truncates the group's log, and deletes its files. The hard state stays, so that the
// node never votes twice in a term. Failed steps are retried, and until the last has succeeded the
// claim keeps the node from creating another replica of the group.
//
// The methods run on the control strand unless they say otherwise.
#pragma once

#include <spdlog/logger.h>

#include <atomic>
#include <functional>
#include <memory>

#include "base/executor.h"
#include "raft/log/log.h"
#include "raft/snapshot_transfer.h"
#include "shard/api/node_lifecycle.h"
#include "shard/datadir/data_directory.h"
#include "shard/datadir/local_identity.h"
#include "shard/datadir/storage_monitor.h"
#include "shard/directory/directory.h"
#include "shard/lost_writes/lost_writes.h"
#include "shard/replica/hosting/deferred_groups.h"
#include "shard/replica/hosting/group_claims.h"
#include "shard/replica/hosting/replica_registry.h"

namespace flotilla {

class ReplicaRemover {
 public:
  // The pointers outlive the remover.
  struct World {
    Strand* disk = nullptr;
    raft::Log* log = nullptr;
    raft::SnapshotTransfer* snapshots = nullptr;
    const DataDirectory* data = nullptr;
    StorageMonitor* monitor = nullptr;
    LostWrites* lost_writes = nullptr;
    const LocalIdentity* identity = nullptr;
    const NodeLifecycle* lifecycle = nullptr;
    const Directory* directory = nullptr;
    ReplicaRegistry* replicas = nullptr;
    GroupClaims* claims = nullptr;
    const DeferredGroups* deferred = nullptr;
    std::shared_ptr<spdlog::logger> logger;
    // The group's replica has been retired, and other parts must drop their references to it.
    std::function<void(GroupId)> on_retired;
    // While it returns true, the directory may be wrong and nothing is removed.
    std::function<bool()> paused = [] { return false; };
  };
  explicit ReplicaRemover(World world) : world_(std::move(world)) {}

  // Starts to remove all stale replicas. Unless `force` is set, it does nothing if neither the
  // directory nor the set of replicas has changed since the last call.
  void RemoveStale(bool force);
  // Call it after a replica was added to the registry. Any thread.
  void OnReplicaAdded() { replicas_added_.store(true); }

 private:
  bool IsStale(const DirectoryImage& image, Replica& replica) const;
  bool NeededForMerge(const DirectoryImage& image, Replica& replica) const;
  void Retire(const std::shared_ptr<Replica>& replica);
  // The steps after the retirement. They may block.
  Status SaveUncommitted(GroupId group);
  void RemoveFromLog(GroupId group);
  void RemoveFiles(GroupId group);

  const World world_;
  std::shared_ptr<const DirectoryImage> searched_;
  std::atomic<bool> replicas_added_{false};  // since that search
};

}  // namespace flotilla
