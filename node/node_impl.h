// NodeImpl: the wiring of a node (node/node.h). It has no state apart from its parts.
//
//   NodeCore          storage, the directory's copy and the path of a request
//   NodeHosting       creating, ticking and removing replicas
//   NodeMembership    joining, gossip, peers and cluster versions
//   NodeManagement    reports to the directory, jobs and garbage collection
//   NodeCoordination  watches, leases and named locks
//
// Each of these wires, starts and stops its own parts. node_wiring.cc constructs them and the
// services that stand alone. node_impl.cc orders their starts, stops and events, and delegates the
// Node interface.
//
// A part gets pointers only to parts that were constructed before it. It reaches later ones through
// callbacks, which it must not call before OpenData() has constructed all parts.
//
// To add a part, construct it in the class whose job it shares, and add a line to each of that
// class's events that concerns it. Tasks that it spawns in NodeCore::tasks() are joined without
// further code.
//
// Posted closures and timers point to parts without owning them. That is safe because the owner
// stops the executor before it destroys a node that was started.
#pragma once

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "node/backup/backup_host.h"
#include "node/inspector.h"
#include "node/node.h"
#include "node/node_coordination.h"
#include "node/node_core.h"
#include "node/node_hosting.h"
#include "node/node_management.h"
#include "node/node_membership.h"
#include "node/recovery/recovery.h"
#include "node/verify/verify_host.h"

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
  Gateway& gateway() override { return *core_->router(); }
  Transactions& transactions() override { return core_->txns()->registry(); }
  Backups& backups() override { return *backups_; }
  Verification& verification() override { return *verify_; }
  const LocalClient& local_client() override { return *core_->client(); }
  const Inspector& inspector() override { return *inspector_; }
  Feeds& feeds() override { return coordination_->feeds(); }
  Leases& leases() override { return coordination_->leases(); }
  NamedLocks& named_locks() override { return coordination_->leases(); }
  std::vector<LockInfo> Locks(std::size_t count) const override {
    return core_->txns()->Locks(count);
  }
  std::vector<FoundDeadlock> Deadlocks() const override {
    return core_->txns()->lock_watch().Deadlocks();
  }
  bool Ready() const override { return !DiskIsUnhealthy() && HasLeader(); }
  bool DiskIsUnhealthy() const override {
    return state() == NodeState::kSlowDisk && !hosting_->tolerates_slow_disk();
  }
  bool HasLeader() const override;
  bool KnowsLeaderOf(GroupId group) const override {
    return static_cast<bool>(core_->replicas()->LeaderOf(group));
  }
  bool DiskIsFull() const override { return hosting_->space_is_low(); }
  std::shared_ptr<rocksdb::Cache> block_cache() const override {
    return core_->storage()->resources()->block_cache;
  }
  NodeState state() const override { return core_->lifecycle()->state(); }
  ClusterId cluster_id() const override { return core_->storage()->identity()->Get().cluster; }
  NodeId node_id() const override { return core_->storage()->identity()->Get().node; }
  NodeHealth Health() const override { return verify_->WithFindings(core_->health()->Report()); }
  bool Leads(GroupId group) const override {
    return core_->replicas()->Leads(OrFirstDataGroup(group));
  }
  void Info(UniqueFunction<void(NodeInfo)> done) override;
  std::shared_ptr<const gossip::GossipView> GossipView() const override {
    return membership_->gossip()->View();
  }
  std::shared_ptr<const DirectoryImage> DirectoryView() const override {
    return core_->directory()->image();
  }
  std::string AddressForClients(NodeId node, const std::string& recorded) const override;
  void RefreshDirectory(MonoTime deadline, UniqueFunction<void(Status)> done) override {
    core_->RefreshDirectory(deadline, std::move(done));
  }
  void ChangeDirectory(DirectoryCall call, MonoTime deadline,
                       UniqueFunction<void(DirectoryAnswer)> done) override {
    management_->ChangeDirectory(std::move(call), deadline, std::move(done));
  }
  WatchId WatchDirectory(std::function<void()> watcher) override {
    return core_->directory()->AddObserver(std::move(watcher));
  }
  void EndWatch(WatchId watch) override { core_->directory()->RemoveObserver(watch); }
  void TakeTimestamps(std::uint64_t count, MonoTime deadline,
                      UniqueFunction<void(StatusOr<Timestamp>)> done) override {
    core_->oracle()->client().Take(count, deadline, std::move(done));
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
    management_->gc()->RunVacuum(OrFirstDataGroup(group), deadline, std::move(done));
  }
  void TriggerSnapshot(GroupId group, NodeId node, MonoTime deadline,
                       UniqueFunction<void(StatusOr<SnapshotTaken>)> done) override;
  void ListMembers(MonoTime deadline,
                   UniqueFunction<void(StatusOr<std::vector<MemberInfo>>)> done) override;
  void Upgrade(bool finalize, MonoTime deadline,
               UniqueFunction<void(StatusOr<UpgradeStatus>)> done) override {
    membership_->Upgrade(finalize, deadline, std::move(done));
  }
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
  void MakeBackups();
  void MakeRecovery();
  void MakeVerification();
  void MakeInspection();

  // Events. They run on the control strand.
  void OnDirectoryChange();
  void Housekeep(bool full);

  // ReplicaHost
  void OnMisrouted(GroupId group, NodeId leader, std::vector<Ticket> tickets) override {
    core_->router()->OnMisrouted(group, leader, std::move(tickets));
  }
  void OnLeader(GroupId group, NodeId leader, bool self) override;
  void OnAwake(GroupId group) override { hosting_->ticker()->OnAwake(group); }
  void OnMembers(GroupId group, const raft::Configuration& configuration, bool settled) override {
    if (group == kDirectoryGroup) membership_->OnRegistry(configuration, settled);
  }
  void OnReplicaFatal(GroupId group, const Status& status) override {
    core_->lifecycle()->Fatal(AnnotateWithGroup(status, group));
  }
  Status OnLost(GroupId group, const std::vector<raft::Entry>& entries) override {
    return core_->storage()->lost_writes()->Save(group, entries);
  }
  void OnObstacle(GroupId group, const kv::Obstacle& obstacle) override {
    core_->txns()->registry().settler().Meet(group, obstacle);
  }
  void OnLockWait() override { core_->txns()->lock_watch().OnWait(); }
  void Configure(raft::GroupOptions& options) const override {
    core_->storage()->lease_promise()->ApplyTo(options);
  }
  ClusterVersion active_version() const override {
    return core_->directory()->image()->cluster_version();
  }

  // The phases of Stop(), in this order. All but StopServices() run on the control strand.
  void Drain(Duration grace, Closure done);
  void StopParts(Closure done);
  void StopServices(Closure done);
  void JoinTasks(Closure done);

  NodeInfo InfoWithoutGroups();
  void CollectInfo(UniqueFunction<void(NodeInfo)> done);
  // Zero stands for the first shard of `default`.
  GroupId OrFirstDataGroup(GroupId group) const;

  std::unique_ptr<NodeCore> core_;
  std::unique_ptr<NodeHosting> hosting_;
  std::unique_ptr<NodeMembership> membership_;
  std::unique_ptr<NodeManagement> management_;
  std::unique_ptr<BackupHost> backups_;
  std::unique_ptr<Recovery> recovery_;
  std::unique_ptr<VerifyHost> verify_;
  std::unique_ptr<NodeCoordination> coordination_;
  std::unique_ptr<LostWritesCalls> lost_writes_calls_;
  std::unique_ptr<Inspector> inspector_;
};

}  // namespace flotilla
