// Node: one member of a cluster: its log, its groups, its gateway, and how it came to be a member.
//
// Purpose: ties the parts together over an injected world. server/ gives it the real world, the
// simulator a simulated one; there is no other difference between the two.
//
// Life: Open() -> [forming or joining, when the data directory is new] -> serving -> Stop().
#pragma once

#include <spdlog/logger.h>

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "base/clock.h"
#include "base/executor.h"
#include "base/random.h"
#include "base/status.h"
#include "kv/store.h"
#include "node/backup/backups.h"
#include "node/control/replica_capacity.h"
#include "node/health/health.h"
#include "node/verify/verification.h"
#include "raft/core/core.h"
#include "raft/log/log.h"
#include "raft/transport/transport.h"
#include "shard/api/cluster_version.h"
#include "shard/api/feeds.h"
#include "shard/api/gateway.h"
#include "shard/api/leases.h"
#include "shard/api/member_info.h"
#include "shard/api/memory_gate.h"
#include "shard/api/node_lifecycle.h"
#include "shard/api/peer_traffic.h"
#include "shard/api/recover_request.h"
#include "shard/api/replica_lag.h"
#include "shard/api/transactions.h"
#include "shard/api/vacuum_report.h"
#include "shard/directory/calls.h"
#include "shard/directory/image.h"
#include "shard/gossip/gossip.h"
#include "shard/locking/lock_info.h"
#include "shard/lost_writes/lost_writes_calls.h"
#include "shard/placement/balancer.h"
#include "shard/vacuum/readers.h"
#include "shard/vacuum/trigger.h"

namespace flotilla {

class LocalClient;
class Inspector;

// All that a node may touch. The pointers outlive the node.
struct World {
  Executor* executor = nullptr;
  Clock* clock = nullptr;
  raft::Transport* transport = nullptr;
  rocksdb::Env* env = nullptr;  // its FileSystem holds the log too
  std::shared_ptr<spdlog::logger> logger;
  std::uint64_t seed = 1;
  // The CPUs that the node may use.
  std::uint32_t cores = 1;
  // See kv::StoreOptions.
  bool inline_background_work = false;
  // The simulator has smaller chunks and less memory for backups.
  BackupOptions backup;
  // Automatic comparison of replicas. The simulator has smaller pages.
  VerifyOptions verify = {};
  FeedOptions feeds = {};
  // Bounds the large responses to other nodes. May be null.
  MemoryGate forwarded_reads = nullptr;
  // Further labels that only gossip carries, such as the addresses of front ends.
  Labels announced = {};
  // Opens the S3 locations of backups. Any thread.
  archive::StoreOpener open_store = [](const archive::S3Location&) {
    return Error(Reason::kUnimplemented, "this node cannot access S3");
  };
};

struct JoinRules {
  // After it has joined, this node becomes a voter once it has caught up.
  bool promote = true;
  // Otherwise this node admits a new one only at an address that the roster announces.
  bool admit_unannounced = true;
};

struct NodeOptions {
  std::string data_directory;
  // What other nodes and clients dial.
  std::string advertise_address;
  // Nodes to ask when the data directory is new. May name this node, too.
  std::vector<std::string> join;
  // How many nodes found a new cluster together; 0: only join an existing one. With `join` empty
  // and 1, this node is a cluster of its own.
  std::uint32_t bootstrap_expect = 0;
  JoinRules joining;
  // If not empty, the data directory becomes part of the fork of its cluster that has this name.
  std::string fork_cluster;
  // The release, for people.
  std::string binary_version;
  // Tests lower it to make the node behave as an older release does.
  ClusterVersion newest_cluster_version = kNewestClusterVersion;
  // What the node says of itself: "zone" -> "a"; and its share of the replicas, relative to others
  // (NodeRecord::weight).
  Labels labels;
  std::uint32_t weight = 100;

  // Whether the balancer moves, splits and merges shards by itself, and how.
  bool balance = true;
  BalancerOptions balancer;

  // When old versions are dropped, and how long transactions may hold that up.
  VacuumOptions vacuum;

  Duration election_timeout = std::chrono::milliseconds(150);
  Duration heartbeat_interval = std::chrono::milliseconds(50);
  bool leases = false;
  Duration quiesce_after = std::chrono::seconds(0);  // 0: never
  // A write or sync of the log that takes longer makes the node look slow (kSlowDisk)
  // and give its leaderships to nodes with faster disks.
  Duration slow_disk_after = std::chrono::seconds(1);

  std::size_t block_cache_bytes = 256 << 20;
  std::size_t write_buffer_bytes = 128 << 20;
  // Of flushes and compactions of all groups; 0: no bound.
  std::uint64_t background_bytes_per_second_max = 0;
  raft::LogOptions log;    // directory is filled in
  kv::StoreOptions store;  // directory and group are filled in

  ReplicaCapacity capacity;

  // Requests admitted and not yet answered, per node: beyond either, OVERLOADED.
  std::size_t admitted_requests_max = 100'000;
  std::size_t admitted_bytes_max = 512 << 20;
  // While the data directory has less space free, others that have more lead in this node's place,
  // and what it leads nevertheless refuses puts with DISK_FULL, so that what was accepted can be
  // finished and reads go on; 0: no such look.
  std::uint64_t disk_reserve_bytes = 0;
  // Payload bytes of one message of entries between nodes; a larger entry travels alone.
  std::size_t append_bytes_max = 1 << 20;
  // Log bytes of a group after which it takes a snapshot of itself and lets the log go.
  std::uint64_t compact_after_bytes = 256 << 20;
  // Of all snapshots that this node sends.
  std::uint64_t snapshot_bytes_per_second_max = 256 << 20;
};

struct GroupInfo {
  GroupId group;
  raft::CoreStatus core;
  raft::Index applied;
  std::string leader_address;
  std::vector<MemberInfo> members;
  kv::ShardRange range;
  kv::StoreSizes sizes;
  kv::StoreCounts counts;
  // Of this node's replica: what is in its files, and how far back it can be read.
  kv::VersionStats versions;
  Timestamp safe_point;
  Timestamp last_timestamp;
  std::uint64_t retention_ms = 0;  // UINT64_MAX: not known yet
  VacuumReport vacuum;
  std::optional<ReplicationPolicy> replication;  // that this node goes by as the group's leader
};

// See shard/directory/protection.h.
struct KeyspaceProtection {
  std::string name;
  std::optional<Duration> backup_age;
  std::uint32_t lost_ranges = 0;
  bool tenant = false;
};

// A keyspace that has a quota or is a tenant's.
struct MeteredKeyspace {
  std::string name;
  Quota quota;
  // In the whole cluster; see UsedBytes().
  std::uint64_t used_bytes = 0;
  KeyspaceUse use = {};
};

// A continuous backup of the cluster.
struct BackupLag {
  JobId job;
  Duration every{};
  // The age of its newest complete backup.
  Duration lag{};
};

struct NodeInfo {
  NodeId node;
  ClusterId cluster;
  NodeState state = NodeState::kForming;
  std::string address;
  raft::LogStats log;
  std::vector<GroupInfo> groups;
  // Of all nodes, as far as this one has heard.
  std::optional<OldestReader> oldest_reader;
  LostWrites::Sum lost_writes;  // that are kept on this node
  raft::Incarnation incarnation;
  std::string binary_version;
  ClusterVersion cluster_version;  // Zero until the node is a member.
  NodeHealth health;
  std::vector<BackupLag> backups;
  std::vector<KeyspaceProtection> keyspaces;
  std::vector<MeteredKeyspace> metered;
  VerifyStats verify;
  FeedStats feeds;
  LeaseStats leases;
  std::map<NodeId, PeerTraffic> peers;
  std::uint64_t block_cache_used_bytes = 0;
  std::uint64_t disk_read_jobs = 0;
};

class Node {
 public:
  // Reads the data directory: recovers the log and opens every group in it. WRONG_CLUSTER,
  // DATA_DAMAGED, IDENTITY_CONFLICT, VERSION_MISMATCH, or an I/O error, each naming the file. May
  // block on I/O.
  static StatusOr<std::unique_ptr<Node>> Open(const NodeOptions& options, const World& world);
  virtual ~Node() = default;

  // Starts to form, join or serve. `on_fatal` is called once if the node cannot go on (a failed
  // disk); the owner then ends the process.
  virtual void Start(UniqueFunction<void(Status)> on_fatal) = 0;

  virtual Gateway& gateway() = 0;
  virtual Transactions& transactions() = 0;
  virtual Backups& backups() = 0;
  virtual Verification& verification() = 0;
  virtual const LocalClient& local_client() = 0;
  virtual const Inspector& inspector() = 0;
  virtual Feeds& feeds() = 0;
  virtual Leases& leases() = 0;
  virtual NamedLocks& named_locks() = 0;
  // Of transactions, in the groups that this node leads; any thread.
  virtual std::vector<LockInfo> Locks(std::size_t count) const = 0;
  // The last ones whose victims waited here, oldest first; any thread.
  virtual std::vector<FoundDeadlock> Deadlocks() const = 0;

  // True when the node is a member, its groups are open, and it knows the directory and its leader.
  virtual bool Ready() const = 0;
  // The same, but also true while the node's disk is unhealthy.
  virtual bool HasLeader() const { return Ready(); }
  // Whether the disk is slow while those of most nodes are not, or has stalled for very long.
  virtual bool DiskIsUnhealthy() const { return false; }
  virtual NodeState state() const = 0;
  // The free space is below NodeOptions::disk_reserve_bytes.
  virtual bool DiskIsFull() const { return false; }
  // The owner may lower its capacity while memory is short.
  virtual std::shared_ptr<rocksdb::Cache> block_cache() const { return nullptr; }
  // Whether the group's replica on this node is open and knows its leader.
  virtual bool KnowsLeaderOf(GroupId group) const = 0;
  // Zero until the node belongs to a cluster.
  virtual ClusterId cluster_id() const = 0;
  virtual NodeId node_id() const { return {}; }
  // At most a second old. Any thread.
  virtual NodeHealth Health() const = 0;
  // This node believes that it leads the group (0: the data group).
  virtual bool Leads(GroupId group) const = 0;
  // A snapshot of everything; `done` on any strand.
  virtual void Info(UniqueFunction<void(NodeInfo)> done) = 0;

  // Who is alive and how busy, as far as this node has heard: a hint (shard/gossip). Never null.
  virtual std::shared_ptr<const gossip::GossipView> GossipView() const = 0;

  // ---- the directory; any node ----------------------------------------------------------------

  // This node's copy of it; never null.
  virtual std::shared_ptr<const DirectoryImage> DirectoryView() const = 0;
  // The address to tell clients for a node that is on record at `recorded`. The records of a fork
  // come from the original cluster, so there it is empty until the node's copy has responded.
  virtual std::string AddressForClients(NodeId node, const std::string& recorded) const {
    return recorded;
  }
  // Until the copy has everything that was committed before the call. NO_QUORUM, DEADLINE_EXCEEDED.
  virtual void RefreshDirectory(MonoTime deadline, UniqueFunction<void(Status)> done) = 0;
  // `done` on any strand, when this node's copy has the change.
  virtual void ChangeDirectory(DirectoryCall call, MonoTime deadline,
                               UniqueFunction<void(DirectoryAnswer)> done) = 0;
  // `watcher` is called after each change of the copy, on any strand, until the watch ends.
  using WatchId = std::uint64_t;
  virtual WatchId WatchDirectory(std::function<void()> watcher) = 0;
  // It is not called any more once this has returned. Not from the watcher.
  virtual void EndWatch(WatchId watch) = 0;

  // `count` consecutive timestamps of the oracle, the first of which is given to `done`; see
  // TimestampSource::Take. Any thread, `done` on any.
  virtual void TakeTimestamps(std::uint64_t count, MonoTime deadline,
                              UniqueFunction<void(StatusOr<Timestamp>)> done) = 0;

  // ---- administration; forwarded to the leader; group 0: as each says --------------------------

  // Group 0: to the cluster.
  virtual void AddReplica(GroupId group, const std::string& address, bool promote,
                          MonoTime deadline, UniqueFunction<void(StatusOr<NodeId>)> done) = 0;
  // Group 0: from the cluster, once its replicas have found other places: OUTCOME_UNKNOWN says that
  // this goes on.
  virtual void RemoveReplica(GroupId group, NodeId node, MonoTime deadline,
                             UniqueFunction<void(Status)> done) = 0;
  // Group 0: the directory's.
  virtual void PromoteReplica(GroupId group, NodeId node, MonoTime deadline,
                              UniqueFunction<void(Status)> done) = 0;
  // Group 0, here and below: the first data group.
  virtual void TransferLeadership(GroupId group, NodeId target, MonoTime deadline,
                                  UniqueFunction<void(StatusOr<NodeId>)> done) = 0;
  // Of this node's replica: drops all versions that neither the retention nor a reader keeps.
  // GROUP_NOT_FOUND, OVERLOADED, DISK_FULL, NODE_STOPPING; DEADLINE_EXCEEDED: it goes on. `done` on
  // any strand.
  virtual void RunVacuum(GroupId group, MonoTime deadline,
                         UniqueFunction<void(StatusOr<VacuumReport>)> done) = 0;
  struct SnapshotTaken {
    raft::Index index;
    std::uint64_t bytes = 0;
  };
  virtual void TriggerSnapshot(GroupId group, NodeId node, MonoTime deadline,
                               UniqueFunction<void(StatusOr<SnapshotTaken>)> done) = 0;
  // All nodes, and who votes on the directory, as its leader sees them.
  virtual void ListMembers(MonoTime deadline,
                           UniqueFunction<void(StatusOr<std::vector<MemberInfo>>)> done) = 0;

  // Reports the versions of all nodes; with `finalize`, raises the cluster version first. See
  // Upgrader. `done` runs on any strand.
  virtual void Upgrade(bool finalize, MonoTime deadline,
                       UniqueFunction<void(StatusOr<UpgradeStatus>)> done) = 0;

  // Brings the cluster back without the dead nodes, and reports what may be lost. It needs no
  // quorum. MEMBERSHIP_REFUSED if one of them is alive, or another member does not respond. After
  // any other error, the same call continues the recovery. `done` runs on any strand.
  virtual void Recover(RecoverRequest request, MonoTime deadline, RecoverDone done) = 0;

  // See LostWritesCalls, which has their names.
  virtual void ListLostWrites(MonoTime deadline, UniqueFunction<void(LostListing)> done) = 0;
  virtual void AskLostWrites(NodeId node, LostRequest request, MonoTime deadline,
                             UniqueFunction<void(LostAnswer)> done) = 0;

  // ---- the end -----------------------------------------------------------------------------

  // Refuses new requests, hands leaderships over (up to `grace`), flushes, joins everything.
  // `done` runs once nothing of the node will run any more except the destructor.
  virtual void Stop(Duration grace, Closure done) = 0;

  // For the simulator's checkers: a group's applied index and state hash at that index.
  virtual void StateHash(
      GroupId group,
      UniqueFunction<void(StatusOr<std::pair<raft::Index, std::uint64_t>>)> done) = 0;
};

}  // namespace flotilla
