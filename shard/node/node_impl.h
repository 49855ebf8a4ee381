// NodeImpl: see shard/node/node.h. The parts of one node and what goes between them.
//
//   transport ──▶ OnMessages ──┬─▶ Replica of the group          control strand: ticks, formation,
//                              └─▶ PeerCalls ─▶ RequestRouter,   membership of this node
//                                              Admin, SnapshotTransfer
#pragma once

#include <atomic>
#include <map>
#include <memory>
#include <mutex>
#include <set>
#include <string>
#include <vector>

#include "base/task.h"
#include "raft/peer_calls.h"
#include "raft/snapshot_transfer.h"
#include "shard/admin/admin.h"
#include "shard/bootstrap/formation.h"
#include "shard/bootstrap/greeter.h"
#include "shard/control/balancing.h"
#include "shard/control/job_runner.h"
#include "shard/control/replication_watch.h"
#include "shard/datadir/data_directory.h"
#include "shard/datadir/lease_promise.h"
#include "shard/datadir/storage_monitor.h"
#include "shard/directory/directory.h"
#include "shard/directory/editor.h"
#include "shard/directory/locate.h"
#include "shard/gossip/gossip.h"
#include "shard/health/health_monitor.h"
#include "shard/lost_writes/lost_writes.h"
#include "shard/node/deferred_groups.h"
#include "shard/node/node.h"
#include "shard/oracle/oracle_client.h"
#include "shard/oracle/oracle_server.h"
#include "shard/oracle/store_clock.h"
#include "shard/peers/identity_guard.h"
#include "shard/peers/peer_transport.h"
#include "shard/replica/replica.h"
#include "shard/routing/request_router.h"
#include "shard/txn/lock_watch.h"
#include "shard/txn/registry.h"
#include "shard/upgrade/upgrader.h"
#include "shard/vacuum/vacuum.h"

namespace flotilla {

class NodeImpl final : public Node, private raft::TransportHandler, private ReplicaHost {
 public:
  NodeImpl(const NodeOptions& options, const World& world);
  ~NodeImpl() override;

  // Reads the data directory and opens what is in it.
  Status OpenData();

  // Node
  void Start(UniqueFunction<void(Status)> on_fatal) override;
  Gateway& gateway() override { return *router_; }
  std::vector<LockInfo> Locks(std::size_t count) const override;
  std::vector<FoundDeadlock> Deadlocks() const override { return lock_watch_->Deadlocks(); }
  Transactions& transactions() override { return *transactions_; }
  bool Ready() const override;
  NodeState state() const override { return state_.load(); }
  NodeHealth Health() const override { return health_.Report(); }
  bool Leads(GroupId group) const override;
  void Info(UniqueFunction<void(NodeInfo)> done) override;
  std::shared_ptr<const DirectoryImage> DirectoryView() const override { return map_.image(); }
  std::string AddressForClients(NodeId node, const std::string& recorded) const override;
  void RefreshDirectory(MonoTime deadline, UniqueFunction<void(Status)> done) override;
  void ChangeDirectory(DirectoryCall call, MonoTime deadline,
                       UniqueFunction<void(DirectoryAnswer)> done) override;
  void TakeTimestamps(std::uint64_t count, MonoTime deadline,
                      UniqueFunction<void(StatusOr<Timestamp>)> done) override {
    timestamps_->Take(count, deadline, std::move(done));
  }
  std::shared_ptr<const gossip::GossipView> GossipView() const override;
  WatchId WatchDirectory(std::function<void()> watcher) override;
  void EndWatch(WatchId watch) override;
  void AddReplica(GroupId group, const std::string& address, bool promote, MonoTime deadline,
                  UniqueFunction<void(StatusOr<NodeId>)> done) override;
  void RemoveReplica(GroupId group, NodeId node, MonoTime deadline,
                     UniqueFunction<void(Status)> done) override;
  void PromoteReplica(GroupId group, NodeId node, MonoTime deadline,
                      UniqueFunction<void(Status)> done) override;
  void TransferLeadership(GroupId group, NodeId target, MonoTime deadline,
                          UniqueFunction<void(StatusOr<NodeId>)> done) override;
  void RunVacuum(GroupId group, MonoTime deadline,
                 UniqueFunction<void(StatusOr<VacuumReport>)> done) override;
  void TriggerSnapshot(GroupId group, NodeId node, MonoTime deadline,
                       UniqueFunction<void(StatusOr<SnapshotTaken>)> done) override;
  void ListMembers(MonoTime deadline,
                   UniqueFunction<void(StatusOr<std::vector<MemberInfo>>)> done) override;
  void ListLostWrites(MonoTime deadline, UniqueFunction<void(LostListing)> done) override {
    lost_writes_calls_->List(deadline, std::move(done));
  }
  void AskLostWrites(NodeId node, LostRequest request, MonoTime deadline,
                     UniqueFunction<void(LostAnswer)> done) override {
    lost_writes_calls_->Ask(node, std::move(request), deadline, std::move(done));
  }
  void Upgrade(bool finalize, MonoTime deadline,
               UniqueFunction<void(StatusOr<UpgradeStatus>)> done) override;
  void Stop(Duration grace, Closure done) override;
  void StateHash(
      GroupId group,
      UniqueFunction<void(StatusOr<std::pair<raft::Index, std::uint64_t>>)> done) override;

 private:
  void GatherInfo(UniqueFunction<void(NodeInfo)> done);
  // raft::TransportHandler
  void OnMessages(std::vector<raft::PeerMessage> messages) override;
  void OnUnreachable(NodeId node) override;
  void OnReachable(NodeId node) override;

  // ReplicaHost
  void OnMisrouted(GroupId group, NodeId leader, std::vector<Ticket> tickets) override;
  void OnLeader(GroupId group, NodeId leader, bool self) override;
  void OnAwake(GroupId group) override;
  void OnMembers(GroupId group, const raft::Configuration& configuration, bool settled) override;
  void OnReplicaFatal(GroupId group, const Status& status) override;
  Status OnLost(GroupId group, const std::vector<raft::Entry>& entries) override {
    return lost_writes_->Save(group, entries);
  }
  void OnObstacle(GroupId group, const kv::Obstacle& obstacle) override;
  void OnLockWait() override;
  void Configure(raft::GroupOptions& options) const override { lease_promise_->ApplyTo(options); }

  // node_open.cc
  Status OpenIdentity();
  // If there is a log, checks that it belongs to this identity, and locks it.
  Status CheckLog(const Identity& identity);
  Status ForkIdentity(std::optional<Identity>& identity);
  Status OpenLog(raft::LogRecovery& recovery);
  // A member's log is gone, whatever else its directory holds.
  Status LogIsLost() const;
  // On several threads, if there are any.
  Status OpenGroups(const std::map<GroupId, raft::RecoveredGroup>& groups);
  Status OpenGroup(GroupId group, const raft::RecoveredGroup& logged);
  // OpenGroup(), or OVERLOADED if the node lacks the resources for another replica.
  Status OpenGroupIfRoom(GroupId group, const raft::RecoveredGroup& logged);
  Status CheckRoomForReplica(std::size_t opening) const;
  // At start-up, for a group that there is no room for. Opens it all the same if it is frozen.
  Status DeferGroup(GroupId group, const raft::RecoveredGroup& logged);
  kv::StoreOptions StoreOptionsFor(GroupId group);
  raft::GroupOptions GroupOptionsFor(GroupId group) const;

  // node_membership.cc: becoming a member
  void StartFormation();
  void AnswerAddressCall(raft::PeerMethod method, Bytes body,
                         UniqueFunction<void(StatusOr<Bytes>)> reply);
  void Found(const Founding& founding, UniqueFunction<void(Status)> done);
  void FinishFounding(const Identity& identity, UniqueFunction<void(Status)> done);
  void OpenFoundedGroups(const Identity& identity, UniqueFunction<void(Status)> done);
  // The cluster has let this node in. Tried again while the disk is full.
  void JoinAs(const Identity& identity, const std::vector<MemberRecord>& contacts);
  void BecomeMember(const Identity& identity, const std::vector<MemberRecord>& contacts);
  // These are where they say, for as long as the group has not said otherwise.
  void Meet(const std::vector<MemberRecord>& contacts);
  void Admit(JoinCall call, UniqueFunction<void(StatusOr<Bytes>)> reply);
  void Greet();
  // A member says where it can be reached; what the group has on record may be older.
  void LearnAddress(const Hello& hello);
  void LearnAddress(NodeId node, const std::string& address);
  Hello OwnHello() const;
  // With the lock held: for whoever asks.
  Members KnownMembers() const;

  // node_peers.cc
  Status BeginIncarnation(IncarnationState state);
  void StartGuard();
  // Runs `work` on the disk strand, then `done` on the control strand.
  void OnDisk(UniqueFunction<Status()> work, UniqueFunction<void(Status)> done);
  std::map<NodeId, std::string> MemberAddresses() const;
  // Refuses a binary that is too old, and a new address that the guard has not verified.
  Status CheckJoin(const JoinCall& call) const;
  ClusterVersion cluster_version() const;
  void MakeUpgrader();
  // Durably raises the two versions in the identity to at least these.
  void RaiseIdentity(ClusterVersion data, ClusterVersion active, UniqueFunction<void(Status)> done);
  void FollowClusterVersion();
  std::vector<LinkStatus> MemberLinks(const std::map<NodeId, std::string>& members) const;
  // Runs once per LinkTable::kProbePeriod while the node is a member.
  void ProbePeers();

  // node_groups.cc
  void FoundGroups();
  void FoundHere(const ShardDescriptor& shard);
  void MakeReplicaOnDemand(GroupId group);
  // What the log has of a group that is to be made: a vote, of when it was here before.
  raft::RecoveredGroup Unlogged(GroupId group) const;
  // It is open, or was not opened.
  void MadeReplica(GroupId group);
  // `parent` has split. On its apply strand.
  void OpenChild(GroupId parent, GroupId child);
  void LeadChild(GroupId parent, GroupId child, int round);
  // Those whose first opening has failed, or had to wait.
  void OpenChildren();
  // Opens deferred groups if there is room, and delays other attempts if there is none.
  void OpenWaitingGroups();
  bool MayHost(GroupId group) const;
  // Tried again while the disk is full.
  void FinishOpening(GroupId group, const Status& opened);
  // Replicas that the directory knows of no more.
  // `all`: although nothing seems to have changed.
  void RetireStrangers(bool all);
  void RemoveUnopened(const DirectoryImage& image);
  bool IsStranger(const DirectoryImage& image, Replica& replica) const;
  // A group here may have to absorb it once more.
  bool Awaited(const DirectoryImage& image, Replica& gone) const;
  // For who absorbs it; null: it is not here.
  std::shared_ptr<kv::Store> StoreOf(GroupId group) const;
  void Retire(const std::shared_ptr<Replica>& replica);
  // What a retired replica had answered for, and perhaps nobody else has.
  Status KeepUnsettled(GroupId group);
  // That and its vote stay, its files go.
  void Remove(GroupId group);
  void RemoveFiles(GroupId group);
  // Nothing when the directory knows it, or it is in the midst of a change.
  std::optional<ShardDescriptor> DescribeShard(Replica& replica) const;
  // Of the groups that are awake, or were when it was called last; or of all.
  void ReportShards(bool all);
  // Of shards, or of itself.
  Task<> TellDirectory(std::string of, DirectoryEditor::Change change, Closure then);
  std::uint64_t RoughCapacity(std::uint64_t before) const;
  void RecordSelf();

  // node_oracle.cc
  void MakeOracle();
  void ConfirmOracle(const OracleAsker& asker, UniqueFunction<void(StatusOr<raft::Term>)> done);
  void MoveWindow(const TimestampOracle::Move& move, UniqueFunction<void(const Status&)> done);

  // node_transactions.cc
  void MakeTransactions();
  // What a group here has of a transaction is in somebody's way.
  std::optional<kv::ShardRange> HeldBy(GroupId group, kv::TxnId txn) const;
  // Locks and records that are there for longer than a commit takes.
  void LookAtLocks();

  // node_vacuum.cc
  void MakeVacuum();
  // Others, of this node's oldest reader.
  void TellReaders();
  // What all groups here keep for readers.
  void MoveHorizon();

  // node_load.cc
  void StartTelling();
  // What the directory's leader, which is another node, has heard of all shards; what it would do.
  void AskForSurvey(NodeId leader, MonoTime deadline, UniqueFunction<void(DirectoryAnswer)> done);
  void AskForPlan(NodeId leader, const PlanCall& call, MonoTime deadline,
                  UniqueFunction<void(DirectoryAnswer)> done);
  void TellRegularly();
  void TellSoon();
  void Tell();
  void TellLeader(NodeId leader, NodeStats stats);
  bool WorthALook();
  DirectoryMembers WhoVotes() const;  // on the directory
  void MeasureLoad(Duration since_last);
  // Looks the sizes of stores up again; then `done`, unless too many wait for the disk already.
  void Measure(const std::vector<std::shared_ptr<Replica>>& replicas, Closure done);
  // Of the shards that it leads, with what was measured last; nothing of those that are newer.
  NodeStats OwnStats() const;
  static void NoteBehind(Replica& replica);

  // node_gossip.cc
  void StartGossip();
  void OnGossip(const std::vector<gossip::Change>& changes);
  // Says farewell, and ends it.
  void StopGossip(Closure done);
  // Whom the transport is to reach, and gossip to expect.
  void Reach(const std::vector<raft::PeerAddress>& peers);
  std::shared_ptr<gossip::Gossip> FindGossip() const;

  // node_leaving.cc
  void RemoveNode(NodeId node, MonoTime deadline, UniqueFunction<void(Status)> done);
  Task<> Removed(NodeId node, MonoTime deadline, UniqueFunction<void(Status)> done);
  Task<Status> Decommission(NodeId node, MonoTime deadline);
  // Not ok: why this node does nothing more for anybody.
  Status Refusal() const;
  void HearOfMembers(const Members& members);
  void NoteWhetherLeft();
  // What replicas here had answered for, and perhaps nobody else has. Disk strand; tried again
  // while the disk is full.
  void KeepLeftBehind();
  Task<AdminResult> AskDirectory(AdminVerb verb, NodeId node, MonoTime deadline);

  // node_directory.cc
  void OnDirectoryChange();
  void TellWatchers();
  Task<> Refreshed(MonoTime deadline, UniqueFunction<void(Status)> done);
  void LookAt(const DirectoryCall& call, DirectoryAnswer& answer);
  Task<> Changed(DirectoryCall call, MonoTime deadline, UniqueFunction<void(DirectoryAnswer)> done);

  // node_upkeep.cc
  void Tick();
  void NoteAbsence();
  void NoteWoken();
  // Of the awake replicas alone. The others cost nothing.
  void TickAwake();
  void Housekeep();
  void WatchDisk();
  void WatchSpace();
  // Another voter that has caught up and has room, by what gossip says; none: nobody has.
  NodeId HeirWithRoom(const Replica& replica) const;
  void NoteSpace(Replica& replica);
  void HandOverForRoom(const std::shared_ptr<Replica>& replica, NodeId heir);
  void WatchMemory();
  // What its keyspace asks of a replica.
  void FollowPolicy(const DirectoryImage& image, Replica& replica);

  // node_impl.cc
  void Fatal(const Status& status);
  // Wakes those that the node, which is lost or back again, makes a difference to.
  void WakeFor(NodeId node, bool lost);
  void AddReplicaObject(GroupId group, std::shared_ptr<Replica> replica);
  std::shared_ptr<Replica> FindReplica(GroupId group) const;
  std::vector<std::shared_ptr<Replica>> Replicas() const;
  GroupId GroupOr(GroupId group) const { return group ? group : kFirstDataGroup; }
  std::string AddressOf(NodeId node) const;
  std::set<NodeId> Registered() const;  // the cluster's nodes
  // With the lock held. A group here counts on it, and may need its vote to let it go.
  bool Needed(NodeId node) const;
  // With the lock held: whom the transport is to reach.
  std::vector<raft::PeerAddress> Peers() const;
  void ForgetDeparted();
  // A group that has had no leader for a while, or one at an unknown address: perhaps its members
  // are elsewhere than this node knows.
  void LookAround();
  // Leaderships, and then everything.
  void GiveAway(Duration grace, Closure done);
  void HandOver(std::vector<std::shared_ptr<Replica>> leading, Duration grace, Closure then);
  // Waits until the commits that this node coordinates have an outcome, then stops everything. From
  // `abort_at` on it aborts those that are blocked.
  void AwaitCommits(MonoTime abort_at, MonoTime deadline, Closure done);
  void StopParts(Closure done);
  void StopFlows(Closure done);

  const NodeOptions options_;
  PeerTransport peer_transport_;
  const World world_;  // Its transport is peer_transport_.
  HealthMonitor health_;
  StoreClock store_clock_{world_.clock};
  Random random_;
  std::atomic<NodeState> state_{NodeState::kForming};
  std::mutex fatal_mutex_;
  Status fatal_;                           // the first reason why it cannot go on
  UniqueFunction<void(Status)> on_fatal_;  // set once
  std::atomic<bool> stopping_{false};
  std::atomic<bool> started_{false};
  std::atomic<bool> has_left_{false};  // as far as it has heard

  std::unique_ptr<Strand> control_;
  std::unique_ptr<Strand> disk_;                  // blocking: founding, opening groups
  std::vector<std::unique_ptr<Strand>> openers_;  // blocking: new groups, of which many may come
  std::unique_ptr<Strand> catch_up_;              // blocking: old log entries for followers

  std::unique_ptr<DataDirectory> directory_;
  StorageMonitor storage_monitor_{options_.log.stamp_file};
  DeferredGroups deferred_;
  std::atomic<std::size_t> opening_{0};  // calls of OpenGroupIfRoom() in progress
  std::unique_ptr<LostWrites> lost_writes_;
  Directory map_;
  kv::StoreResources resources_;
  std::unique_ptr<raft::Log> log_;
  std::unique_ptr<raft::PeerCalls> calls_;
  std::unique_ptr<LostWritesCalls> lost_writes_calls_;
  // Told of the end of every write, the last of which end with the replicas.
  std::unique_ptr<OracleServer> oracle_;
  std::unique_ptr<OracleClient> timestamps_;
  std::unique_ptr<LeasePromise> lease_promise_;
  std::unique_ptr<raft::SnapshotTransfer> snapshots_;
  std::unique_ptr<RequestRouter> router_;
  std::unique_ptr<TxnRegistry> transactions_;
  std::unique_ptr<LockWatch> lock_watch_;
  std::unique_ptr<Admin> admin_;
  std::unique_ptr<TaskScope> flows_;                 // control strand
  bool reporting_ = false;                           // control strand
  bool report_again_ = false;                        // control strand
  bool recording_ = false;                           // control strand
  std::unique_ptr<DirectoryEditor> editor_;          // control strand
  std::unique_ptr<ReplicationWatch> replication_;    // control strand
  std::unique_ptr<JobRunner> jobs_;                  // control strand
  ClusterWatch watch_;                               // control strand
  std::unique_ptr<Balancing> balancing_;             // control strand
  std::map<GroupId, ShardStats> measured_;           // by MeasureLoad; control strand
  gossip::LoadReport own_load_;                      // control strand
  Duration tell_period_ = std::chrono::seconds(1);   // control strand
  int periods_ = 0;                                  // control strand
  bool tells_soon_ = false;                          // control strand
  bool watching_ = false;                            // control strand
  NodeStats last_told_;                              // control strand
  NodeId told_to_;                                   // control strand
  int told_the_same_ = 0;                            // control strand
  int quiet_looks_ = 0;                              // control strand
  std::shared_ptr<const DirectoryImage> looked_at_;  // control strand
  std::atomic<bool> look_at_directory_{false};
  std::mutex watchers_mutex_;
  WatchId next_watch_ = 1;
  std::map<WatchId, std::function<void()>> watchers_;
  std::shared_ptr<Formation> formation_;      // control strand
  std::shared_ptr<Greeter> greeter_;          // control strand
  IncarnationState incarnations_;             // as of this start; constant after OpenData()
  std::shared_ptr<IdentityGuard> guard_;      // control strand
  std::unique_ptr<Upgrader> upgrader_;        // control strand
  MonoTime next_probe_at_ = MonoTime::max();  // control strand
  bool raising_version_ = false;              // control strand

  std::unique_ptr<Vacuum> vacuum_;  // control strand
  ReaderWatch readers_;             // control strand
  bool told_reader_ = false;        // control strand

  mutable std::mutex mutex_;
  std::optional<OldestReader> oldest_reader_;
  Identity identity_;
  std::shared_ptr<gossip::Gossip> gossip_;  // of a member
  std::map<NodeId, std::string> addresses_;
  NodeId next_node_{1};  // when these were the members
  std::map<NodeUuid, NodeId> uuids_;
  // Where members say they are; holds until the group's record of them changes.
  struct Learned {
    std::string instead_of;
    std::string address;
  };
  std::map<NodeId, std::string> recorded_;
  std::map<NodeId, Learned> learned_;
  // Members that were removed lately: they are still owed the news, and answers.
  struct Departed {
    std::string address;
    MonoTime until;
  };
  std::map<NodeId, Departed> departed_;
  // Members that others have told of, and no configuration yet; bounded.
  std::map<NodeId, std::string> met_;
  std::map<GroupId, std::shared_ptr<Replica>> replicas_;
  std::map<GroupId, std::shared_ptr<Replica>> retired_;
  std::set<GroupId> making_replica_;
  std::set<GroupId> had_;              // groups that have, or had, a replica here
  std::set<GroupId> unopened_;         // that could not be opened, for now
  std::map<GroupId, GroupId> unborn_;  // split off here and yet to be opened; their parents
  MonoTime make_replica_not_before_{};
  std::vector<GroupId> woken_;                      // and not yet among `awake_`
  bool resting_ = false;                            // all are asleep: ticks are rare
  std::shared_ptr<const DirectoryImage> founded_;   // all new groups of it are being opened
  std::shared_ptr<const DirectoryImage> searched_;  // for strangers; control strand
  std::atomic<bool> new_replicas_{false};           // since then
  bool log_was_empty_ = false;                      // a member's, when it was opened

  Duration tick_;
  int ticks_until_housekeeping_ = 0;
  int looks_without_leader_ = 0;
  int ticks_until_disk_watch_ = 0;
  int rounds_until_all_ = 0;
  // Control strand.
  std::map<GroupId, std::shared_ptr<Replica>> awake_;
  std::set<GroupId> unreported_;  // fell asleep before ReportShards() saw them
  TimerId rare_tick_ = 0;         // the next one, while all are asleep
  MonoTime next_tick_{};          // when it is due
  MonoTime disk_slow_until_{};    // control strand
  std::atomic<bool> space_is_low_{false};
  MonoTime next_heirs_{};  // while it is; control strand

  std::atomic<int> measurements_waiting_{0};
  std::unique_ptr<Strand> measuring_;  // blocking: sizes of stores; it ends before these do
  std::unique_ptr<Strand> slices_;     // blocking: compactions of old versions; as measuring_
};

}  // namespace flotilla
