// ReplicaHost: the interface through which a replica and its parts call their node.
#pragma once

#include <vector>

#include "base/status.h"
#include "base/types.h"
#include "kv/txn/locks.h"
#include "raft/group.h"
#include "shard/api/cluster_version.h"
#include "shard/request/pending_batch.h"

namespace flotilla {

// What a replica's node learns from it; on the raft strand.
class ReplicaHost {
 public:
  virtual ~ReplicaHost() = default;
  // These were not begun, or had no effect; `leader` may be zero (none known).
  virtual void OnMisrouted(GroupId group, NodeId leader, std::vector<Ticket> tickets) = 0;
  virtual void OnLeader(GroupId group, NodeId leader, bool self) = 0;
  virtual void OnAwake(GroupId group) = 0;
  // `settled`: it cannot be lost any more.
  virtual void OnMembers(GroupId group, const raft::Configuration& configuration, bool settled) = 0;
  virtual void OnReplicaFatal(GroupId group, const Status& status) = 0;
  // Entries that were answered are about to be lost: keeps them. See
  // raft::GroupListener::SaveLost().
  virtual Status OnLost(GroupId group, const std::vector<raft::Entry>& entries) = 0;
  // Somebody waits for a transaction; on any thread.
  virtual void OnObstacle(GroupId group, const kv::Obstacle& obstacle) = 0;
  // A transaction, or somebody in the way of one, waits; on any thread.
  virtual void OnLockWait() = 0;
  // Completes the options of a group that is being opened; on any thread.
  virtual void Configure(raft::GroupOptions& options) const {}
  virtual ClusterVersion active_version() const { return kNewestClusterVersion; }
};

}  // namespace flotilla
