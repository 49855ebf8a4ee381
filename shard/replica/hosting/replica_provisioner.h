// ReplicaProvisioner: decides when this node creates a replica, and retries when resources lack.
//
// A replica has one of four origins: it is found on disk at start-up, the directory lists a new
// shard with this node as a voter, a local group splits, or a leader sends a message to a group
// that the node has been added to. The last three hold a claim (GroupClaims) while they work.
//
// Invariant: a group that a local replica has yet to split off is never created empty.
//
// The methods run on the control strand unless they say otherwise.
#pragma once

#include <spdlog/logger.h>

#include <cstdint>
#include <functional>
#include <memory>
#include <set>
#include <vector>

#include "base/clock.h"
#include "base/executor.h"
#include "raft/log/log.h"
#include "shard/api/node_lifecycle.h"
#include "shard/datadir/data_directory.h"
#include "shard/datadir/local_identity.h"
#include "shard/directory/directory.h"
#include "shard/replica/hosting/deferred_groups.h"
#include "shard/replica/hosting/group_claims.h"
#include "shard/replica/hosting/replica_opener.h"
#include "shard/replica/hosting/replica_registry.h"

namespace flotilla {

// Chooses the first leader of a new group, so that leaders are spread from the start: the voter
// that is `places` after `from`, in a circle. Zero if `from` is not a voter.
NodeId ChooseFirstLeader(const std::set<NodeId>& voters, NodeId from, std::uint64_t places);

class ReplicaProvisioner {
 public:
  // The pointers outlive the provisioner.
  struct World {
    Executor* executor = nullptr;
    const Clock* clock = nullptr;
    Strand* control = nullptr;
    Strand* disk = nullptr;
    raft::Log* log = nullptr;
    const DataDirectory* data = nullptr;
    const LocalIdentity* identity = nullptr;
    NodeLifecycle* lifecycle = nullptr;
    const Directory* directory = nullptr;
    const ReplicaRegistry* replicas = nullptr;
    GroupClaims* claims = nullptr;
    ReplicaOpener* opener = nullptr;
    std::shared_ptr<spdlog::logger> logger;
    // An attempt to open the child of a split has ended.
    std::function<void()> on_child_opened;
  };
  ReplicaProvisioner(Duration election_timeout, World world);

  // Opens the groups that are in the log or have files. For a member, before it starts; blocks.
  Status Recover(raft::LogRecovery recovery);

  // Founds the new shards of the directory in which this node votes.
  void FoundNewShards();
  // Opens deferred groups, founds new shards, and opens pending children. Call it periodically.
  void RetryPending();
  // A message has arrived for a group without a replica. Any thread.
  void OnMessageForUnknownGroup(GroupId group);
  // `parent` has applied a split. Any thread.
  void OpenChild(GroupId parent, GroupId child);

  // Any thread.
  const DeferredGroups& deferred() const { return deferred_; }

 private:
  void Found(const ShardDescriptor& shard);
  bool MayCreateEmpty(GroupId group) const;
  void ElectChildLeader(GroupId parent, GroupId child, int round);
  void OpenDeferred();
  // Opens a claimed group of which the log holds at most a vote, from an earlier replica. Blocks.
  void OpenWithoutEntries(GroupId group);
  // Handles the outcome of opening a claimed group, and releases the claim. Any thread.
  void FinishOpening(GroupId group, const Status& opened);

  const Duration election_timeout_;
  const World world_;
  DeferredGroups deferred_;
  // Blocking strands for founded groups, of which many may come together. They are destroyed first.
  std::vector<std::unique_ptr<Strand>> founders_;
};

}  // namespace flotilla
