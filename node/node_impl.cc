#include "node/node_impl.h"

#include <rocksdb/rate_limiter.h>
#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <atomic>
#include <functional>
#include <set>
#include <utility>

#include "base/timestamp.h"
#include "flotilla/internal/recovery.pb.h"
#include "node/group_info.h"
#include "shard/datadir/disk_work.h"
#include "shard/replica/hosting/replica_upkeep.h"
#include "shard/request/answers.h"

namespace flotilla {
namespace {

// How long Info() waits for the sizes of the stores.
constexpr Duration kInfoSizesTimeout = std::chrono::milliseconds(300);
constexpr std::int64_t kUnlimitedBytesPerSecond = std::int64_t{1} << 40;

gossip::Profile GossipProfileOf(const NodeOptions& options, const World& world) {
  gossip::Profile profile{.address = options.advertise_address, .labels = options.labels};
  profile.labels.insert(world.announced.begin(), world.announced.end());
  if (const std::uint32_t limit = options.capacity.replicas_max; limit != 0) {
    profile.labels[kReplicasMaxLabel] = std::to_string(limit);
  }
  return profile;
}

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

AdminRequest AdminRequestFor(AdminVerb verb, GroupId group, NodeId node = {}) {
  AdminRequest request;
  request.verb = verb;
  request.group = group;
  request.node = node;
  return request;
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

Task<> RespondWithStatusOf(Task<Status> task, UniqueFunction<void(Status)> done) {
  Status status = co_await std::move(task);
  done(std::move(status));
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
  lifecycle_.Start(std::move(on_fatal));
  world_.transport->SetAddressCallHandler(
      std::bind_front(&JoinService::OnCall, membership_.joins.get()));
  control_->Post([this] {
    if (const Identity identity = storage_.identity()->Get(); identity.member()) {
      lifecycle_.set_state(NodeState::kServing);
      OnMember(identity.founding ? identity.founding->members.records
                                 : std::vector<MemberRecord>());
    } else {
      StartBootstrap();
    }
    hosting_.ticker->Start();
    management_.load->Start();
  });
}

void NodeImpl::StartBootstrap() {
  world_.transport->Start(ClusterId(), NodeId(), hosting_.dispatcher.get());
  membership_.bootstrapper->Start({.uuid = storage_.identity()->Get().uuid,
                                   .address = options_.advertise_address,
                                   .join = options_.join,
                                   .expect = options_.bootstrap_expect,
                                   .promote = options_.promote_joined,
                                   .seed = random_.Next(),
                                   .newest_version = options_.newest_cluster_version});
}

void NodeImpl::AnnounceNodeId() {
  calls_->SetSelf(self());
  router_->SetSelf(self());
  admin_->SetSelf(self());
}

void NodeImpl::Stop(Duration grace, Closure done) {
  if (!lifecycle_.BeginStop()) {
    done();
    return;
  }
  txns_->registry().Drain();
  membership_.gossip->Stop([this, grace, done = std::move(done)]() mutable {
    control_->Post(
        [this, grace, done = std::move(done)]() mutable { Drain(grace, std::move(done)); });
  });
}

void NodeImpl::Drain(Duration grace, Closure done) {
  const MonoTime deadline = world_.clock->Now() + grace;
  Closure stop = [this, done = std::move(done)]() mutable { StopParts(std::move(done)); };
  Closure await_commits = [this, grace, deadline, stop = std::move(stop)]() mutable {
    txns_->AwaitCommits(hosting_.ticker->tick(), deadline - grace / 3, deadline, std::move(stop));
  };
  TransferAllLeaderships(replicas_.All(), world_.clock, deadline, control_.get(),
                         std::move(await_commits));
}

void NodeImpl::StopParts(Closure done) {
  membership_.bootstrapper->Stop();
  membership_.discovery->Stop();
  router_->Stop();
  oracle_->client().Stop();
  const std::vector<std::shared_ptr<Replica>> replicas = replicas_.RetireAll();
  hosting_.ticker->ForgetAll();
  // A vacuum's last compaction need not be throttled.
  if (const auto& limiter = storage_.resources()->rate_limiter) {
    limiter->SetBytesPerSecond(kUnlimitedBytesPerSecond);
  }
  for (const std::shared_ptr<Replica>& replica : replicas) replica->Stop();
  calls_->Stop();
  world_.transport->Stop();
  editor_->Stop();
  coordination_.feeds->Stop([this, done = std::move(done)]() mutable {
    coordination_.leases->Stop(
        [this, done = std::move(done)]() mutable { StopServices(std::move(done)); });
  });
}

void NodeImpl::StopServices(Closure done) {
  // The tasks of transactions end when their requests have responses, which they now have.
  txns_->registry().Stop([this, done = std::move(done)]() mutable {
    backups_->Stop([this, done = std::move(done)]() mutable {
      verify_->Stop([this, done = std::move(done)]() mutable {
        control_->Post([this, done = std::move(done)]() mutable { JoinTasks(std::move(done)); });
      });
    });
  });
}

void NodeImpl::JoinTasks(Closure done) {
  tasks_->Stop([this, done = std::move(done)]() mutable {
    snapshots_->Stop([this, done = std::move(done)]() mutable {
      storage_.log()->Stop([this, done = std::move(done)]() mutable {
        control_->Post([this, done = std::move(done)]() mutable {
          membership_.verifier->Stop(std::move(done));
        });
      });
    });
  });
}

// ---- events ----------------------------------------------------------------------------------

void NodeImpl::OnMember(const std::vector<MemberRecord>& contacts) {
  const Identity identity = storage_.identity()->Get();
  AnnounceNodeId();
  if (!lifecycle_.stopping()) lifecycle_.set_state(NodeState::kServing);
  world_.logger->info("release {}, which supports cluster versions {} to {}; cluster version {}",
                      options_.binary_version, kFirstClusterVersion.value(),
                      options_.newest_cluster_version.value(),
                      membership_.versions->active().value());
  membership_.versions->Follow();
  world_.transport->Start(identity.cluster, identity.node, hosting_.dispatcher.get());
  membership_.gossip->Start(identity.node, GossipProfileOf(options_, world_), random_.Next());
  membership_.discovery->AddContacts(contacts);
  if (lifecycle_.stopping()) return;
  membership_.verifier->Start(
      identity.cluster,
      {.node = identity.node, .address = options_.advertise_address, .join = options_.join});
  membership_.discovery->StartGreeting({.uuid = identity.uuid,
                                        .node = identity.node,
                                        .cluster = identity.cluster,
                                        .address = options_.advertise_address,
                                        .join = options_.join,
                                        .data_directory = storage_.data()->path(),
                                        .seed = random_.Next(),
                                        .newest_version = options_.newest_cluster_version});
  membership_.prober->Start();
}

void NodeImpl::OnPeers(const std::vector<raft::PeerAddress>& peers) {
  std::set<NodeId> nodes;
  for (const raft::PeerAddress& peer : peers) nodes.insert(peer.node);
  membership_.gossip->SetContacts({nodes.begin(), nodes.end()});
  router_->SetPeers(std::move(nodes));
  if (IdentityGuard* const guard = membership_.verifier->guard()) guard->MeetPeers();
}

void NodeImpl::OnClusterVersion(ClusterVersion active) {
  translator_.SetClusterVersion(active);
  peer_transport_.SetStrict(active >= kVerifiedPeersVersion);
  // The identity must already refuse older binaries.
  if (std::min(active, storage_.identity()->Get().data_version) >= kSeparateValuesVersion) {
    storage_.resources()->separate_values->store(true);
  }
}

void NodeImpl::OnDirectoryChange() {
  membership_.versions->Follow();
  peer_transport_.Fence(directory_.image()->recovery().fenced);
  editor_->OnChange();
  backups_->OnDirectoryChange();
  coordination_.feeds->OnDirectoryChange();
  coordination_.leases->Poll();
  router_->OnDirectoryChange();
  hosting_.provisioner->FoundNewShards();
  hosting_.remover->RemoveStale(/*force=*/false);
  management_.reporter->ReportNode(management_.sampler->node_load().capacity_bytes);
  management_.control_plane->RunJobs();
  management_.replication->LookAtAll();
  if (replicas_.Leads(kDirectoryGroup) && management_.control_plane->HasUnseenEdits()) {
    management_.load->ReportSoon();
  }
}

void NodeImpl::OnReplicaOpened(const std::shared_ptr<Replica>& replica) {
  hosting_.resources->ApplySpaceLimit(*replica);
  if (!replicas_.Add(replica)) return;
  hosting_.remover->OnReplicaAdded();
  hosting_.ticker->OnAwake(replica->id());
}

void NodeImpl::OnReplicaRetired(GroupId group) {
  hosting_.ticker->Forget(group);
  management_.sampler->Forget(group);
}

void NodeImpl::OnLeader(GroupId group, NodeId leader, bool self) {
  router_->OnLeader(group, leader);
  if (self && lifecycle_.started()) {
    control_->Post([this, group] {
      management_.load->ReportSoon();
      if (const auto replica = replicas_.Find(group)) management_.replication->Look(replica);
    });
  }
  if (group == kDirectoryGroup) oracle_->OnDirectoryLeader(self);
}

void NodeImpl::Housekeep(bool full) {
  membership_.discovery->ExpireDeparted();
  membership_.departure->Poll();
  membership_.discovery->GreetIfLeaderless();
  if (const Status intact = storage_.monitor()->Check(); !intact.ok()) lifecycle_.Fatal(intact);
  hosting_.provisioner->RetryPending();
  hosting_.remover->RemoveStale(full);
  management_.reporter->ReportShards(full);
  management_.reporter->ReportNode(management_.sampler->node_load().capacity_bytes);
  management_.control_plane->RunJobs();
  const std::shared_ptr<const DirectoryImage> image = directory_.image();
  for (const auto& [group, replica] : hosting_.ticker->active()) {
    ApplyRetention(*image, *replica);
    management_.replication->Look(replica);
    ReviewFollowers(replica);
  }
  txns_->Sweep();
  backups_->Poll();
  verify_->Poll();
  coordination_.leases->Poll();
  hosting_.resources->RelieveLog();
}

// ---- status ----------------------------------------------------------------------------------

bool NodeImpl::Ready() const {
  return state() == NodeState::kServing && replicas_.LeaderOf(kDirectoryGroup) &&
         !directory_.image()->shards().empty();
}

std::string NodeImpl::AddressForClients(NodeId node, const std::string& recorded) const {
  if (options_.fork_cluster.empty()) return recorded;
  if (node == self()) return options_.advertise_address;
  // The guard makes a peer's address known before it accepts the peer.
  return peer_transport_.Accepted(node).incarnation ? addresses_.AddressOf(node) : std::string();
}

void NodeImpl::Info(UniqueFunction<void(NodeInfo)> done) {
  auto shared_done = std::make_shared<UniqueFunction<void(NodeInfo)>>(std::move(done));
  auto started = std::make_shared<std::atomic<bool>>(false);
  const auto collect = [this, shared_done, started] {
    if (!started->exchange(true)) CollectInfo(std::move(*shared_done));
  };
  // An operator who asks because the disk hangs must get a response.
  control_->After(kInfoSizesTimeout, collect);
  management_.sampler->MeasureSizes(replicas_.All(), collect);
}

NodeInfo NodeImpl::InfoWithoutGroups() {
  const Identity identity = storage_.identity()->Get();
  NodeInfo info;
  info.node = identity.node;
  info.cluster = identity.cluster;
  info.state = state();
  info.address = options_.advertise_address;
  info.log = storage_.log()->Stats();
  info.oldest_reader = gc_->oldest_reader();
  info.lost_writes = storage_.lost_writes()->Totals();
  info.incarnation = membership_.verifier->incarnation();
  info.binary_version = options_.binary_version;
  if (identity.member()) info.cluster_version = membership_.versions->active();
  info.health = Health();
  info.verify = verify_->stats();
  info.feeds = coordination_.feeds->stats();
  info.leases = coordination_.leases->stats();
  info.backups = BackupLagsOf(*directory_.image(), oracle_->store_clock().WallNow());
  return info;
}

void NodeImpl::CollectInfo(UniqueFunction<void(NodeInfo)> done) {
  const auto complete = [this](GroupInfo& group) {
    const NodeId leader = group.core.leader;
    group.leader_address = AddressForClients(leader, addresses_.AddressOf(leader));
    for (MemberInfo& member : group.members) {
      if (member.address.empty()) member.address = addresses_.AddressOf(member.node);
      member.address = AddressForClients(member.node, member.address);
    }
    group.vacuum = gc_->Report(group.group);
  };
  CollectGroupInfo(
      replicas_.All(), complete,
      [info = InfoWithoutGroups(), done = std::move(done)](std::vector<GroupInfo> groups) mutable {
        info.groups = std::move(groups);
        done(std::move(info));
      });
}

void NodeImpl::StateHash(
    GroupId group, UniqueFunction<void(StatusOr<std::pair<raft::Index, std::uint64_t>>)> done) {
  const std::shared_ptr<Replica> replica = replicas_.Find(OrFirstDataGroup(group));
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

// ---- requests to the directory ---------------------------------------------------------------

void NodeImpl::WithAdmission(UniqueFunction<void(const Status&)> start) {
  control_->Post([this, start = std::move(start)]() mutable {
    if (tasks_->stopping()) {
      start(StoppingError());
    } else {
      start(state() == NodeState::kLeft ? LeftError() : absl::OkStatus());
    }
  });
}

void NodeImpl::RefreshDirectory(MonoTime deadline, UniqueFunction<void(Status)> done) {
  WithAdmission([this, deadline, done = std::move(done)](const Status& admitted) mutable {
    if (!admitted.ok()) return done(admitted);
    tasks_->Spawn(RespondWithStatusOf(editor_->Refresh(deadline), std::move(done)));
  });
}

void NodeImpl::ChangeDirectory(DirectoryCall call, MonoTime deadline,
                               UniqueFunction<void(DirectoryAnswer)> done) {
  WithAdmission([this, call = std::move(call), deadline,
                 done = std::move(done)](const Status& admitted) mutable {
    if (admitted.ok()) {
      tasks_->Spawn(management_.service->Execute(std::move(call), deadline, std::move(done)));
      return;
    }
    DirectoryAnswer answer;
    answer.status = admitted;
    done(std::move(answer));
  });
}

void NodeImpl::Upgrade(bool finalize, MonoTime deadline,
                       UniqueFunction<void(StatusOr<UpgradeStatus>)> done) {
  WithAdmission([this, finalize, deadline, done = std::move(done)](const Status& admitted) mutable {
    if (!admitted.ok()) {
      done(admitted);
    } else if (!addresses_.MemberIds().contains(self())) {
      done(Error(Reason::kNotReady, "this node is not a member of a cluster yet"));
    } else if (finalize) {
      tasks_->Spawn(membership_.upgrader->Finalize(deadline, std::move(done)));
    } else {
      tasks_->Spawn(membership_.upgrader->Report(deadline, std::move(done)));
    }
  });
}

void NodeImpl::Recover(RecoverRequest request, MonoTime deadline, RecoverDone done) {
  WithAdmission([this, request = std::move(request), deadline,
                 done = std::move(done)](Status admitted) mutable {
    if (admitted.ok() && !storage_.identity()->member()) {
      admitted = Error(Reason::kNotReady, "this node is not a member of a cluster yet");
    }
    if (!admitted.ok()) return done(admitted, internal::RecoveryReport(), false);
    tasks_->Spawn(
        recovery_->Run(std::move(request), random_.Next() | 1, deadline, std::move(done)));
  });
}

// ---- administration of groups ----------------------------------------------------------------

void NodeImpl::AddReplica(GroupId group, const std::string& address, bool promote,
                          MonoTime deadline, UniqueFunction<void(StatusOr<NodeId>)> done) {
  AdminRequest request = AdminRequestFor(AdminVerb::kAddAddress, group ? group : kDirectoryGroup);
  request.address = address;
  request.promote = promote;
  if (request.group != kDirectoryGroup) {
    // Shards know their members by id alone.
    request.verb = AdminVerb::kAddMember;
    const std::shared_ptr<const DirectoryImage> image = directory_.image();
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
  admin_->Execute(std::move(request), deadline, WithValue(std::move(done), &AdminResult::node));
}

void NodeImpl::RemoveReplica(GroupId group, NodeId node, MonoTime deadline,
                             UniqueFunction<void(Status)> done) {
  if (group) {
    admin_->Execute(AdminRequestFor(AdminVerb::kRemove, group, node), deadline,
                    WithStatusOnly(std::move(done)));
    return;
  }
  WithAdmission([this, node, deadline, done = std::move(done)](const Status& admitted) mutable {
    if (!admitted.ok()) return done(admitted);
    tasks_->Spawn(
        RespondWithStatusOf(management_.service->Decommission(node, deadline), std::move(done)));
  });
}

void NodeImpl::PromoteReplica(GroupId group, NodeId node, MonoTime deadline,
                              UniqueFunction<void(Status)> done) {
  admin_->Execute(AdminRequestFor(AdminVerb::kPromote, group ? group : kDirectoryGroup, node),
                  deadline, WithStatusOnly(std::move(done)));
}

void NodeImpl::TransferLeadership(GroupId group, NodeId target, MonoTime deadline,
                                  UniqueFunction<void(StatusOr<NodeId>)> done) {
  admin_->Execute(AdminRequestFor(AdminVerb::kTransfer, OrFirstDataGroup(group), target), deadline,
                  WithValue(std::move(done), &AdminResult::node));
}

void NodeImpl::TriggerSnapshot(GroupId group, NodeId node, MonoTime deadline,
                               UniqueFunction<void(StatusOr<SnapshotTaken>)> done) {
  const auto taken = [](const AdminResult& result) {
    return SnapshotTaken{.index = result.index, .bytes = result.bytes};
  };
  admin_->Execute(AdminRequestFor(AdminVerb::kSnapshot, OrFirstDataGroup(group), node), deadline,
                  WithValue(std::move(done), taken));
}

void NodeImpl::ListMembers(MonoTime deadline,
                           UniqueFunction<void(StatusOr<std::vector<MemberInfo>>)> done) {
  admin_->Execute(AdminRequestFor(AdminVerb::kListMembers, kDirectoryGroup), deadline,
                  WithValue(std::move(done), &AdminResult::members));
}

}  // namespace flotilla
