// NodeCore: owns what all other parts of a node use: its storage, its copy of the directory, the
// registry of replicas, and the path of a request up to the replica.
//
// The accessors may be called on any thread once Open() has succeeded.
#pragma once

#include <functional>
#include <memory>

#include "base/random.h"
#include "base/task.h"
#include "node/control/directory_sync.h"
#include "node/health/health_monitor.h"
#include "node/node.h"
#include "node/node_storage.h"
#include "node/wire_v1/translator.h"
#include "raft/peer_calls.h"
#include "raft/snapshot_transfer.h"
#include "shard/admin/admin.h"
#include "shard/api/node_lifecycle.h"
#include "shard/directory/editor.h"
#include "shard/local/local_client.h"
#include "shard/peers/address_book.h"
#include "shard/peers/peer_transport.h"
#include "shard/replica/hosting/oracle_host.h"
#include "shard/replica/hosting/replica_registry.h"
#include "shard/routing/request_router.h"
#include "shard/txn/txn_host.h"

namespace flotilla {

class NodeCore {
 public:
  struct Callbacks {
    // Runs on the control strand.
    std::function<void()> on_directory_change;
    std::function<std::shared_ptr<const gossip::GossipView>()> gossip;
  };
  // It does no I/O.
  NodeCore(const NodeOptions& options, const World& world, Callbacks callbacks);

  // Opens the data directory and constructs the request path. It blocks on I/O.
  StatusOr<NodeStorage::Recovered> Open();
  // Passes the node's id to the parts that were constructed without one.
  void AnnounceNodeId();
  void OnClusterVersion(ClusterVersion active);

  // Runs `start` on the control strand. Its argument is OK if it may spawn a task in tasks(), and
  // otherwise is the error for the caller.
  void WithAdmission(UniqueFunction<void(const Status&)> start);
  // Runs `task` on the control strand if it is admitted, and passes on its result.
  void RunAdmitted(Task<Status> task, UniqueFunction<void(Status)> done);
  // Runs a client's request. A node that has left the cluster refuses it, because it would wait for
  // a leader that it cannot reach.
  void ExecuteAdmin(AdminRequest request, MonoTime deadline, Admin::Done done);
  // See Node::RefreshDirectory().
  void RefreshDirectory(MonoTime deadline, UniqueFunction<void(Status)> done) {
    RunAdmitted(editor_->Refresh(deadline), std::move(done));
  }

  // The phases of a stop, in this order, on the control strand. The replicas stop after the first.
  void StopRequests();
  void StopPeerCalls();
  // Joins the tasks, the snapshot transfers and the log. `done` runs on the control strand.
  void Join(Closure done);
  // Responds to the open requests of a node that is destroyed without a stop. Call it while the
  // other parts still exist.
  void Abandon();

  NodeId self() const { return storage_.identity()->node(); }
  // See RecoveryState::Pauses().
  bool PausedByRecovery() { return storage_.recovery()->Distrusts(*directory_.copy()); }
  std::shared_ptr<const gossip::GossipView> GossipView() const { return callbacks_.gossip(); }

  const NodeOptions& options() const { return options_; }
  // Its transport is peer_transport().
  const World& world() const { return world_; }
  // Only the control strand may use it once the node has started.
  Random& random() { return random_; }
  Strand* control() const { return control_.get(); }
  PeerTransport* peer_transport() { return &peer_transport_; }
  NodeLifecycle* lifecycle() { return &lifecycle_; }
  HealthMonitor* health() { return &health_; }
  DirectorySync* directory() { return &directory_; }
  NodeStorage* storage() { return &storage_; }
  AddressBook* addresses() { return &addresses_; }
  ReplicaRegistry* replicas() { return &replicas_; }
  raft::PeerCalls* calls() const { return calls_.get(); }
  OracleHost* oracle() const { return oracle_.get(); }
  raft::SnapshotTransfer* snapshots() const { return snapshots_.get(); }
  RequestRouter* router() const { return router_.get(); }
  const LocalClient* client() const { return client_.get(); }
  TxnHost* txns() const { return txns_.get(); }
  Admin* admin() const { return admin_.get(); }
  // The scope of the control strand.
  TaskScope* tasks() const { return tasks_.get(); }
  DirectoryEditor* editor() const { return editor_.get(); }

 private:
  void MakeRequestPath();

  const NodeOptions options_;
  const Callbacks callbacks_;
  wire_v1::Translator translator_;
  PeerTransport peer_transport_;
  const World world_;
  Random random_;
  NodeLifecycle lifecycle_;
  HealthMonitor health_;
  const std::unique_ptr<Strand> control_;
  DirectorySync directory_;
  NodeStorage storage_;
  AddressBook addresses_;
  std::unique_ptr<raft::PeerCalls> calls_;
  std::unique_ptr<OracleHost> oracle_;
  std::unique_ptr<raft::SnapshotTransfer> snapshots_;
  // The replicas are destroyed with the registry, so everything that they point to is above it.
  ReplicaRegistry replicas_;
  std::unique_ptr<RequestRouter> router_;
  std::unique_ptr<LocalClient> client_;
  std::unique_ptr<TxnHost> txns_;
  std::unique_ptr<Admin> admin_;
  std::unique_ptr<TaskScope> tasks_;
  std::unique_ptr<DirectoryEditor> editor_;
};

}  // namespace flotilla
