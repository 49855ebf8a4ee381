#include "node/node_impl.h"

#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <atomic>
#include <functional>
#include <utility>

#include "base/timestamp.h"
#include "flotilla/internal/recovery.pb.h"
#include "kv/engine/block_cache.h"
#include "kv/format/key_codec.h"
#include "node/group_info.h"
#include "shard/directory/protection.h"
#include "shard/directory/tenancy.h"
#include "shard/replica/hosting/replica_upkeep.h"
#include "shard/request/answers.h"

namespace flotilla {
namespace {

// How long Info() waits for the sizes of the stores.
constexpr Duration kInfoSizesTimeout = std::chrono::milliseconds(300);

std::vector<BackupLag> BackupLagsOf(const DirectoryImage& image, std::chrono::microseconds now) {
  std::vector<BackupLag> lags;
  for (const auto& [id, job] : image.jobs()) {
    if (job.state != JobState::kRunning || !job.archive || job.archive->every == Duration(0))
      continue;
    const Duration lag = now - std::chrono::milliseconds(MillisecondsOf(job.archive->timestamp));
    lags.push_back({.job = id, .every = job.archive->every, .lag = std::max(lag, Duration(0))});
  }
  return lags;
}

std::vector<KeyspaceProtection> ProtectionOf(const DirectoryImage& image,
                                             std::chrono::microseconds now) {
  std::vector<KeyspaceProtection> all;
  for (const auto& [id, keyspace] : image.keyspaces()) {
    if (keyspace.dropping || keyspace.name == kLeaseKeyspaceName) continue;
    all.push_back({keyspace.name, std::nullopt, LostRangesOf(image, keyspace),
                   static_cast<bool>(keyspace.lease_space)});
    if (const Timestamp last = LastBackupOf(image, keyspace)) {
      all.back().backup_age =
          std::max<Duration>(now - std::chrono::milliseconds(MillisecondsOf(last)), Duration(0));
    }
  }
  return all;
}

std::vector<MeteredKeyspace> MeteredIn(const DirectoryImage& image, const KeyspaceMeters& meters) {
  std::map<std::string, KeyspaceUse> uses = meters.Uses();
  std::vector<MeteredKeyspace> all;
  for (const auto& [id, keyspace] : image.keyspaces()) {
    if (keyspace.dropping || !IsMetered(keyspace)) continue;
    all.push_back({keyspace.name, keyspace.quota, UsedBytes(keyspace), uses[keyspace.name]});
  }
  return all;
}

Admin::Done WithStatusOnly(UniqueFunction<void(Status)> done) {
  return [done = std::move(done)](const AdminResult& result) mutable { done(result.status); };
}

// Passes on the error of a result, or what `extract` takes from it.
template <class T, class Extract>
Admin::Done WithValue(UniqueFunction<void(StatusOr<T>)> done, Extract extract) {
  return [done = std::move(done), extract](AdminResult result) mutable {
    done(result.status.ok() ? StatusOr<T>(std::invoke(extract, std::move(result))) : result.status);
  };
}

}  // namespace

StatusOr<std::unique_ptr<Node>> Node::Open(const NodeOptions& options, const World& world) {
  auto node = std::make_unique<NodeImpl>(options, world);
  const Status opened = node->OpenData();
  if (ReasonOf(opened) == Reason::kDiskFull && !IsOutOfDescriptors(opened)) {
    return Annotate(opened,
                    fmt::format("the disk of {} is full: free disk space and restart the node",
                                options.data_directory));
  }
  RETURN_IF_ERROR(opened);
  return std::unique_ptr<Node>(std::move(node));
}

// ---- start and stop --------------------------------------------------------------------------

void NodeImpl::Start(UniqueFunction<void(Status)> on_fatal) {
  core_->lifecycle()->Start(std::move(on_fatal));
  membership_->AcceptCalls();
  core_->control()->Post([this] {
    membership_->Start();
    hosting_->Start();
    management_->Start();
  });
}

void NodeImpl::Stop(Duration grace, Closure done) {
  if (!core_->lifecycle()->BeginStop()) {
    done();
    return;
  }
  core_->txns()->registry().Drain();
  membership_->Leave([this, grace, done = std::move(done)]() mutable {
    core_->control()->Post(
        [this, grace, done = std::move(done)]() mutable { Drain(grace, std::move(done)); });
  });
}

void NodeImpl::Drain(Duration grace, Closure done) {
  const MonoTime deadline = core_->world().clock->Now() + grace;
  Closure stop = [this, deadline, done = std::move(done)]() mutable {
    // A write may be waiting for a lock, or for a leader without a quorum.
    constexpr Duration kForwardedWritesTimeout = std::chrono::seconds(1);
    core_->router()->Drain(
        std::min(deadline, core_->world().clock->Now() + kForwardedWritesTimeout),
        [this, done = std::move(done)]() mutable { StopParts(std::move(done)); });
  };
  Closure await_commits = [this, grace, deadline, stop = std::move(stop)]() mutable {
    core_->txns()->AwaitCommits(hosting_->ticker()->tick(), deadline - grace / 3, deadline,
                                std::move(stop));
  };
  TransferAllLeaderships(core_->replicas()->All(), core_->world().clock, deadline, core_->control(),
                         std::move(await_commits));
}

void NodeImpl::StopParts(Closure done) {
  membership_->StopDiscovery();
  core_->StopRequests();
  hosting_->Stop();
  core_->StopPeerCalls();
  coordination_->Stop([this, done = std::move(done)]() mutable { StopServices(std::move(done)); });
}

void NodeImpl::StopServices(Closure done) {
  // The tasks of transactions end when their requests have responses, which they now have.
  core_->txns()->registry().Stop([this, done = std::move(done)]() mutable {
    backups_->Stop([this, done = std::move(done)]() mutable {
      verify_->Stop([this, done = std::move(done)]() mutable {
        core_->control()->Post(
            [this, done = std::move(done)]() mutable { JoinTasks(std::move(done)); });
      });
    });
  });
}

void NodeImpl::JoinTasks(Closure done) {
  core_->Join([this, done = std::move(done)]() mutable { membership_->Close(std::move(done)); });
}

// ---- events ----------------------------------------------------------------------------------

void NodeImpl::OnDirectoryChange() {
  membership_->versions()->Follow();
  core_->peer_transport()->Fence(core_->directory()->image()->recovery().fenced);
  core_->editor()->OnChange();
  backups_->OnDirectoryChange();
  coordination_->OnDirectoryChange();
  core_->router()->OnDirectoryChange();
  hosting_->OnDirectoryChange();
  management_->OnDirectoryChange();
}

void NodeImpl::OnLeader(GroupId group, NodeId leader, bool self) {
  core_->router()->OnLeader(group, leader);
  if (self && core_->lifecycle()->started()) {
    core_->control()->Post([this, group] { management_->OnLeadership(group); });
  }
  if (group == kDirectoryGroup) core_->oracle()->OnDirectoryLeader(leader, self);
}

void NodeImpl::Housekeep(bool full) {
  membership_->Housekeep();
  if (const Status intact = core_->storage()->monitor()->Check(); !intact.ok())
    core_->lifecycle()->Fatal(intact);
  hosting_->Reconcile(full);
  management_->Housekeep(full);
  core_->txns()->Sweep();
  backups_->Poll();
  verify_->Poll();
  coordination_->Housekeep();
  hosting_->RelieveLog();
}

// ---- status ----------------------------------------------------------------------------------

bool NodeImpl::HasLeader() const {
  const NodeState now = state();
  return (now == NodeState::kServing || now == NodeState::kSlowDisk) &&
         core_->replicas()->LeaderOf(kDirectoryGroup) &&
         !core_->directory()->image()->shards().empty();
}

std::string NodeImpl::AddressForClients(NodeId node, const std::string& recorded) const {
  if (core_->options().fork_cluster.empty()) return recorded;
  if (node == core_->self()) return core_->options().advertise_address;
  // The guard makes a peer's address known before it accepts the peer.
  return core_->peer_transport()->Accepted(node).incarnation ? core_->addresses()->AddressOf(node)
                                                             : std::string();
}

void NodeImpl::Info(UniqueFunction<void(NodeInfo)> done) {
  auto shared_done = std::make_shared<UniqueFunction<void(NodeInfo)>>(std::move(done));
  auto started = std::make_shared<std::atomic<bool>>(false);
  const auto collect = [this, shared_done, started] {
    if (!started->exchange(true)) CollectInfo(std::move(*shared_done));
  };
  // An operator who asks because the disk hangs must get a response.
  core_->control()->After(kInfoSizesTimeout, collect);
  management_->MeasureSizes(collect);
}

NodeInfo NodeImpl::InfoWithoutGroups() {
  const Identity identity = core_->storage()->identity()->Get();
  NodeInfo info;
  info.node = identity.node;
  info.cluster = identity.cluster;
  info.state = state();
  info.address = core_->options().advertise_address;
  info.log = core_->storage()->log()->Stats();
  info.oldest_reader = management_->gc()->oldest_reader();
  info.lost_writes = core_->storage()->lost_writes()->Totals();
  info.incarnation = membership_->verifier()->incarnation();
  info.binary_version = core_->options().binary_version;
  if (identity.member()) info.cluster_version = membership_->versions()->active();
  info.health = Health();
  info.verify = verify_->stats();
  info.feeds = coordination_->feeds().stats();
  info.leases = coordination_->leases().stats();
  info.peers = core_->peer_transport()->Traffic();
  if (const auto cache = block_cache()) info.block_cache_used_bytes = cache->GetUsage();
  info.disk_read_jobs = core_->world().executor->disk_read_jobs();
  info.keyspaces =
      ProtectionOf(*core_->directory()->image(), core_->oracle()->store_clock().WallNow());
  info.metered = MeteredIn(*core_->directory()->image(), core_->router()->meters());
  info.backups =
      BackupLagsOf(*core_->directory()->image(), core_->oracle()->store_clock().WallNow());
  return info;
}

void NodeImpl::CollectInfo(UniqueFunction<void(NodeInfo)> done) {
  const auto complete = [this](GroupInfo& group) {
    const NodeId leader = group.core.leader;
    group.leader_address = AddressForClients(leader, core_->addresses()->AddressOf(leader));
    for (MemberInfo& member : group.members) {
      if (member.address.empty()) member.address = core_->addresses()->AddressOf(member.node);
      member.address = AddressForClients(member.node, member.address);
    }
    group.vacuum = management_->gc()->Report(group.group);
  };
  CollectGroupInfo(
      core_->replicas()->All(), complete,
      [info = InfoWithoutGroups(), done = std::move(done)](std::vector<GroupInfo> groups) mutable {
        info.groups = std::move(groups);
        done(std::move(info));
      });
}

GroupId NodeImpl::OrFirstDataGroup(GroupId group) const {
  if (group) return group;
  const std::shared_ptr<const DirectoryImage> image = core_->directory()->image();
  const KeyspaceDescriptor* const keyspace = image->FindDefault();
  const ShardDescriptor* const shard =
      keyspace != nullptr ? image->Locate(kv::KeyspaceStart(keyspace->id)) : nullptr;
  return shard != nullptr ? shard->group : kFirstDataGroup;
}

void NodeImpl::StateHash(
    GroupId group, UniqueFunction<void(StatusOr<std::pair<raft::Index, std::uint64_t>>)> done) {
  const std::shared_ptr<Replica> replica = core_->replicas()->Find(OrFirstDataGroup(group));
  if (!replica) {
    done(Error(Reason::kGroupNotFound, "this node has no replica of the group"));
    return;
  }
  replica->group().PostToApply([replica, done = std::move(done)]() mutable {
    const StatusOr<std::uint64_t> hash = replica->store().StateHash();
    if (!hash.ok()) {
      done(hash.status());
    } else {
      done(std::pair(replica->store().applied(), *hash));
    }
  });
}

// ---- administration --------------------------------------------------------------------------

void NodeImpl::Recover(RecoverRequest request, MonoTime deadline, RecoverDone done) {
  core_->WithAdmission([this, request = std::move(request), deadline,
                        done = std::move(done)](Status admitted) mutable {
    if (admitted.ok() && !core_->storage()->identity()->member()) {
      admitted = Error(Reason::kNotReady, "this node is not a member of a cluster yet");
    }
    if (!admitted.ok()) return done(admitted, internal::RecoveryReport(), false);
    core_->tasks()->Spawn(
        recovery_->Run(std::move(request), core_->random().Next() | 1, deadline, std::move(done)));
  });
}

void NodeImpl::AddReplica(GroupId group, const std::string& address, bool promote,
                          MonoTime deadline, UniqueFunction<void(StatusOr<NodeId>)> done) {
  AdminRequest request = AdminRequestFor(AdminVerb::kAddAddress, group ? group : kDirectoryGroup);
  request.address = address;
  request.promote = promote;
  if (request.group != kDirectoryGroup) {
    // Shards know their members by id alone.
    request.verb = AdminVerb::kAddMember;
    const std::shared_ptr<const DirectoryImage> image = core_->directory()->image();
    for (const auto& [id, node] : image->nodes()) {
      if (node.address == address && node.role != NodeRole::kDecommissioned) request.node = id;
    }
    if (!request.node) {
      done(
          Error(Reason::kBadRequest, fmt::format("the cluster has no node at {}: see `kvctl member "
                                                 "list`; a new node must join the cluster first",
                                                 address)));
      return;
    }
  }
  core_->ExecuteAdmin(std::move(request), deadline, WithValue(std::move(done), &AdminResult::node));
}

void NodeImpl::RemoveReplica(GroupId group, NodeId node, MonoTime deadline,
                             UniqueFunction<void(Status)> done) {
  if (group) {
    core_->ExecuteAdmin(AdminRequestFor(AdminVerb::kRemove, group, node), deadline,
                        WithStatusOnly(std::move(done)));
    return;
  }
  management_->Decommission(node, deadline, std::move(done));
}

void NodeImpl::PromoteReplica(GroupId group, NodeId node, MonoTime deadline,
                              UniqueFunction<void(Status)> done) {
  core_->ExecuteAdmin(AdminRequestFor(AdminVerb::kPromote, group ? group : kDirectoryGroup, node),
                      deadline, WithStatusOnly(std::move(done)));
}

void NodeImpl::TransferLeadership(GroupId group, NodeId target, MonoTime deadline,
                                  UniqueFunction<void(StatusOr<NodeId>)> done) {
  core_->ExecuteAdmin(AdminRequestFor(AdminVerb::kTransfer, OrFirstDataGroup(group), target),
                      deadline, WithValue(std::move(done), &AdminResult::node));
}

void NodeImpl::TriggerSnapshot(GroupId group, NodeId node, MonoTime deadline,
                               UniqueFunction<void(StatusOr<SnapshotTaken>)> done) {
  const auto taken = [](const AdminResult& result) {
    return SnapshotTaken{.index = result.index, .bytes = result.bytes};
  };
  core_->ExecuteAdmin(AdminRequestFor(AdminVerb::kSnapshot, OrFirstDataGroup(group), node),
                      deadline, WithValue(std::move(done), taken));
}

void NodeImpl::ListMembers(MonoTime deadline,
                           UniqueFunction<void(StatusOr<std::vector<MemberInfo>>)> done) {
  core_->ExecuteAdmin(AdminRequestFor(AdminVerb::kListMembers, kDirectoryGroup), deadline,
                      WithValue(std::move(done), &AdminResult::members));
}

}  // namespace flotilla
