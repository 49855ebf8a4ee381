// NodeHosting: wires, starts and stops the parts that create, tick and remove this node's replicas.
//
// Its methods run on the control strand, or before the node starts.
#pragma once

#include <functional>
#include <memory>

#include "node/node_core.h"
#include "shard/peers/bootstrapper.h"
#include "shard/replica/hosting/group_claims.h"
#include "shard/replica/hosting/replica_opener.h"
#include "shard/replica/hosting/replica_provisioner.h"
#include "shard/replica/hosting/replica_remover.h"
#include "shard/replica/hosting/replica_ticker.h"
#include "shard/replica/hosting/resource_monitor.h"
#include "shard/routing/message_dispatcher.h"

namespace flotilla {

class NodeHosting {
 public:
  struct Callbacks {
    ReplicaHost* replica_host = nullptr;
    // The replica of a shard that a split has created is open.
    std::function<void()> on_child_opened;
    std::function<void(GroupId)> on_retired;
    std::function<void()> on_tick;
    // See ReplicaTicker::World.
    std::function<void(bool full)> housekeep;
  };
  // `core` outlives this object.
  NodeHosting(NodeCore* core, bool log_was_empty, Callbacks callbacks);

  // Opens the replicas that the log has. It blocks on I/O.
  Status Recover(raft::LogRecovery log) { return provisioner_->Recover(std::move(log)); }
  void Start() { ticker_->Start(); }
  // Stops all replicas.
  void Stop();

  // The two steps in which a bootstrap creates a group.
  void NoteFounded(GroupId group) { claims_->NoteHosted(group); }
  Status OpenFounded(const FoundedGroup& founded);
  // Whether a replica that this node should have is not open yet.
  bool IsOpening() const;

  void OnDirectoryChange();
  // Retries the replicas that could not be opened or removed.
  void Reconcile(bool full);
  bool space_is_low() const { return resources_->space_is_low(); }
  bool tolerates_slow_disk() const { return resources_->tolerates_slow_disk(); }
  void RelieveLog() { resources_->RelieveLog(); }

  ReplicaTicker* ticker() const { return ticker_.get(); }
  MessageDispatcher* dispatcher() const { return dispatcher_.get(); }
  const DeferredGroups* deferred() const { return &provisioner_->deferred(); }

 private:
  void MakeOpener(bool log_was_empty);
  void MakeUpkeep();
  // Any thread.
  void OnOpened(const std::shared_ptr<Replica>& replica);
  void OnRetired(GroupId group);

  NodeCore* const core_;
  const Callbacks callbacks_;
  std::unique_ptr<GroupClaims> claims_;
  std::unique_ptr<ReplicaOpener> opener_;
  std::unique_ptr<ReplicaProvisioner> provisioner_;
  std::unique_ptr<ReplicaRemover> remover_;
  std::unique_ptr<ReplicaTicker> ticker_;
  std::unique_ptr<ResourceMonitor> resources_;
  std::unique_ptr<MessageDispatcher> dispatcher_;
};

}  // namespace flotilla
