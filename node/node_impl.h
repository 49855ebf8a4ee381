// NodeImpl: the wiring of a node (node/node.h). It has no state apart from its parts.
//
//   node_wiring.cc  constructs the parts and connects them
//   node_impl.cc    starts and stops them, lists what each event sets off, and delegates the
//                   Node interface
//
// A part gets pointers only to parts that were constructed before it. It reaches later ones through
// callbacks, which it must not call before OpenData() has constructed all parts.
//
// To add a part, give it a field below those that it uses and construct it in OpenData(). Then add
// a line to each event that concerns it, such as Housekeep() or OnDirectoryChange(), and to
// StopParts(). Tasks that it spawns in `tasks_` are joined without further code.
//
// Posted closures and timers point to parts without owning them. That is safe because the owner
// stops the executor before it destroys a node that was started.
#pragma once

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "base/random.h"
#include "base/task.h"
#include "node/backup/backup_host.h"
#include "node/control/control_plane.h"
#include "node/control/directory_reporter.h"
#include "node/control/directory_service.h"
#include "node/control/directory_sync.h"
#include "node/control/health_prober.h"
#include "node/control/join_service.h"
#include "node/control/load_reporter.h"
#include "node/control/load_sampler.h"
#include "node/control/replication_watch.h"
#include "node/feed/feed_hub.h"
#include "node/health/health_monitor.h"
#include "node/inspector.h"
#include "node/lease/lease_host.h"
#include "node/node.h"
#include "node/node_storage.h"
#include "node/recovery/recovery.h"
#include "node/upgrade/upgrader.h"
#include "node/upgrade/version_tracker.h"
#include "node/verify/verify_host.h"
#include "node/wire_v1/translator.h"
#include "raft/peer_calls.h"
#include "raft/snapshot_transfer.h"
#include "shard/admin/admin.h"
#include "shard/admin/departure_monitor.h"
#include "shard/admin/peer_discovery.h"
#include "shard/api/node_lifecycle.h"
#include "shard/directory/editor.h"
#include "shard/peers/address_book.h"
#include "shard/peers/bootstrapper.h"
#include "shard/peers/gossip_service.h"
#include "shard/peers/peer_transport.h"
#include "shard/peers/peer_verifier.h"
#include "shard/replica/hosting/group_claims.h"
#include "shard/replica/hosting/oracle_host.h"
#include "shard/replica/hosting/replica_opener.h"
#include "shard/replica/hosting/replica_provisioner.h"
#include "shard/replica/hosting/replica_registry.h"
#include "shard/replica/hosting/replica_remover.h"
#include "shard/replica/hosting/replica_ticker.h"
#include "shard/replica/hosting/resource_monitor.h"
#include "shard/replica/replica.h"
#include "shard/routing/message_dispatcher.h"
#include "shard/routing/request_router.h"
#include "shard/txn/txn_host.h"
#include "shard/vacuum/gc_coordinator.h"

namespace flotilla {

class NodeImpl final : public Node, private ReplicaHost {
 public:
  NodeImpl(const NodeOptions& options, const World& world);
  ~NodeImpl() override;

  // Opens the data directory, constructs the parts, and opens the replicas.
  Status OpenData();

  // Node
  void Start(UniqueFunction<void(Status)> on_fatal) override;
  void Stop(Duration grace, Closure done) override;
  Gateway& gateway() override { return *router_; }
  Transactions& transactions() override { return txns_->registry(); }
  Backups& backups() override { return *backups_; }
  Verification& verification() override { return *verify_; }
  const LocalClient& local_client() override { return *client_; }
  const Inspector& inspector() override { return *management_.inspector; }
  Feeds& feeds() override { return *coordination_.feeds; }
  Leases& leases() override { return *coordination_.leases; }
  NamedLocks& named_locks() override { return *coordination_.leases; }
  std::vector<LockInfo> Locks(std::size_t count) const override { return txns_->Locks(count); }
  std::vector<FoundDeadlock> Deadlocks() const override { return txns_->lock_watch().Deadlocks(); }
  bool Ready() const override;
  NodeState state() const override { return lifecycle_.state(); }
  ClusterId cluster_id() const override { return storage_.identity()->Get().cluster; }
  NodeHealth Health() const override { return verify_->WithFindings(health_.Report()); }
  bool Leads(GroupId group) const override { return replicas_.Leads(OrFirstDataGroup(group)); }
  void Info(UniqueFunction<void(NodeInfo)> done) override;
  std::shared_ptr<const gossip::GossipView> GossipView() const override {
    return membership_.gossip->View();
  }
  std::shared_ptr<const DirectoryImage> DirectoryView() const override {
    return directory_.image();
  }
  std::string AddressForClients(NodeId node, const std::string& recorded) const override;
  void RefreshDirectory(MonoTime deadline, UniqueFunction<void(Status)> done) override;
  void ChangeDirectory(DirectoryCall call, MonoTime deadline,
                       UniqueFunction<void(DirectoryAnswer)> done) override;
  WatchId WatchDirectory(std::function<void()> watcher) override {
    return directory_.AddObserver(std::move(watcher));
  }
  void EndWatch(WatchId watch) override { directory_.RemoveObserver(watch); }
  void TakeTimestamps(std::uint64_t count, MonoTime deadline,
                      UniqueFunction<void(StatusOr<Timestamp>)> done) override {
    oracle_->client().Take(count, deadline, std::move(done));
  }
  void AddReplica(GroupId group, const std::string& address, bool promote, MonoTime deadline,
                  UniqueFunction<void(StatusOr<NodeId>)> done) override;
  void RemoveReplica(GroupId group, NodeId node, MonoTime deadline,
                     UniqueFunction<void(Status)> done) override;
  void PromoteReplica(GroupId group, NodeId node, MonoTime deadline,
                      UniqueFunction<void(Status)> done) override;
  void TransferLeadership(GroupId group, NodeId target, MonoTime deadline,
                          UniqueFunction<void(StatusOr<NodeId>)> done) override;
  void RunVacuum(GroupId group, MonoTime deadline,
                 UniqueFunction<void(StatusOr<VacuumReport>)> done) override {
    gc_->RunVacuum(OrFirstDataGroup(group), deadline, std::move(done));
  }
  void TriggerSnapshot(GroupId group, NodeId node, MonoTime deadline,
                       UniqueFunction<void(StatusOr<SnapshotTaken>)> done) override;
  void ListMembers(MonoTime deadline,
                   UniqueFunction<void(StatusOr<std::vector<MemberInfo>>)> done) override;
  void Upgrade(bool finalize, MonoTime deadline,
               UniqueFunction<void(StatusOr<UpgradeStatus>)> done) override;
  void Recover(RecoverRequest request, MonoTime deadline, RecoverDone done) override;
  void ListLostWrites(MonoTime deadline, UniqueFunction<void(LostListing)> done) override {
    lost_writes_calls_->List(deadline, std::move(done));
  }
  void AskLostWrites(NodeId node, LostRequest request, MonoTime deadline,
                     UniqueFunction<void(LostAnswer)> done) override {
    lost_writes_calls_->Ask(node, std::move(request), deadline, std::move(done));
  }
  void StateHash(
      GroupId group,
      UniqueFunction<void(StatusOr<std::pair<raft::Index, std::uint64_t>>)> done) override;

 private:
  // The parts that create, tick and remove this node's replicas.
  struct HostingParts {
    std::unique_ptr<GroupClaims> claims;
    std::unique_ptr<ReplicaOpener> opener;
    std::unique_ptr<ReplicaProvisioner> provisioner;
    std::unique_ptr<ReplicaRemover> remover;
    std::unique_ptr<ReplicaTicker> ticker;
    std::unique_ptr<ResourceMonitor> resources;
    std::unique_ptr<MessageDispatcher> dispatcher;
  };
  // The parts that make the node a member, and keep it in touch with the other members.
  struct MembershipParts {
    std::unique_ptr<GossipService> gossip;
    std::unique_ptr<PeerVerifier> verifier;
    std::unique_ptr<VersionTracker> versions;
    std::unique_ptr<Upgrader> upgrader;
    std::unique_ptr<Bootstrapper> bootstrapper;
    std::unique_ptr<DepartureMonitor> departure;
    std::unique_ptr<PeerDiscovery> discovery;
    std::unique_ptr<JoinService> joins;
    std::unique_ptr<HealthProber> prober;
  };
  // The parts that report to the directory, and act on what it says.
  struct ManagementParts {
    std::unique_ptr<ReplicationWatch> replication;
    std::unique_ptr<ControlPlane> control_plane;
    std::unique_ptr<DirectoryCallService> service;
    std::unique_ptr<DirectoryReporter> reporter;
    std::unique_ptr<LoadSampler> sampler;
    std::unique_ptr<LoadReporter> load;
    std::unique_ptr<Inspector> inspector;
  };
  // Watches, leases and named locks.
  struct CoordinationParts {
    std::unique_ptr<FeedHub> feeds;
    std::unique_ptr<LeaseHost> leases;
  };

  // Construction, in this order.
  void MakeRequestPath();
  void MakeOpener(bool log_was_empty);
  void MakeHosting();
  void MakeMembership(IncarnationState incarnations);
  void MakeDiscovery();
  void MakeManagement();
  void MakeGc(MonoTime start);
  void MakeBackups();
  void MakeRecovery();
  void MakeVerification();
  void MakeCoordination();
  void MakeInspector();

  // Events. They run on the control strand, except for OnReplicaOpened().
  void OnMember(const std::vector<MemberRecord>& contacts);
  void OnPeers(const std::vector<raft::PeerAddress>& peers);
  void OnClusterVersion(ClusterVersion active);
  void OnDirectoryChange();
  void OnReplicaOpened(const std::shared_ptr<Replica>& replica);
  void OnReplicaRetired(GroupId group);
  void Housekeep(bool full);

  // ReplicaHost
  void OnMisrouted(GroupId group, NodeId leader, std::vector<Ticket> tickets) override {
    router_->OnMisrouted(group, leader, std::move(tickets));
  }
  void OnLeader(GroupId group, NodeId leader, bool self) override;
  void OnAwake(GroupId group) override { hosting_.ticker->OnAwake(group); }
  void OnMembers(GroupId group, const raft::Configuration& configuration, bool settled) override {
    if (group == kDirectoryGroup) membership_.discovery->OnRegistry(configuration, settled);
  }
  void OnReplicaFatal(GroupId group, const Status& status) override {
    lifecycle_.Fatal(AnnotateWithGroup(status, group));
  }
  Status OnLost(GroupId group, const std::vector<raft::Entry>& entries) override {
    return storage_.lost_writes()->Save(group, entries);
  }
  void OnObstacle(GroupId group, const kv::Obstacle& obstacle) override {
    txns_->registry().settler().Meet(group, obstacle);
  }
  void OnLockWait() override { txns_->lock_watch().OnWait(); }
  void Configure(raft::GroupOptions& options) const override {
    storage_.lease_promise()->ApplyTo(options);
  }

  void StartBootstrap();
  void AnnounceNodeId();
  // The phases of Stop(), in this order. All but StopServices() run on the control strand.
  void Drain(Duration grace, Closure done);
  void StopParts(Closure done);
  void StopServices(Closure done);
  void JoinTasks(Closure done);

  // Runs `start` on the control strand. Its argument is OK if it may spawn a task in `tasks_`, and
  // otherwise is the error for the caller.
  void WithAdmission(UniqueFunction<void(const Status&)> start);
  NodeInfo InfoWithoutGroups();
  void CollectInfo(UniqueFunction<void(NodeInfo)> done);
  // See RecoveryState::Pauses().
  bool PausedByRecovery() { return storage_.recovery()->Distrusts(*directory_.copy()); }
  NodeId self() const { return storage_.identity()->node(); }
  static GroupId OrFirstDataGroup(GroupId group) { return group ? group : kFirstDataGroup; }

  const NodeOptions options_;
  wire_v1::Translator translator_;
  PeerTransport peer_transport_;
  const World world_;  // Its transport is peer_transport_.
  Random random_;      // control strand
  NodeLifecycle lifecycle_;
  HealthMonitor health_;
  const std::unique_ptr<Strand> control_;
  DirectorySync directory_;
  NodeStorage storage_;
  AddressBook addresses_;
  std::unique_ptr<raft::PeerCalls> calls_;
  std::unique_ptr<LostWritesCalls> lost_writes_calls_;
  std::unique_ptr<OracleHost> oracle_;
  std::unique_ptr<raft::SnapshotTransfer> snapshots_;
  // The replicas are destroyed with the registry, so everything that they point to is above it.
  ReplicaRegistry replicas_;
  std::unique_ptr<RequestRouter> router_;
  std::unique_ptr<LocalClient> client_;
  std::unique_ptr<TxnHost> txns_;
  std::unique_ptr<Admin> admin_;
  std::unique_ptr<TaskScope> tasks_;  // control strand
  std::unique_ptr<DirectoryEditor> editor_;
  HostingParts hosting_;
  MembershipParts membership_;
  ManagementParts management_;
  std::unique_ptr<GcCoordinator> gc_;
  std::unique_ptr<BackupHost> backups_;
  std::unique_ptr<Recovery> recovery_;
  std::unique_ptr<VerifyHost> verify_;
  CoordinationParts coordination_;
};

}  // namespace flotilla
