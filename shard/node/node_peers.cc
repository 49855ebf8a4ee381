// Wiring of the parts in peers/, upgrade/ and health/ into the node.

#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <utility>

#include "shard/node/node_impl.h"

namespace flotilla {

// ---- incarnations ----------------------------------------------------------------------------

Status NodeImpl::BeginIncarnation(IncarnationState state) {
  const IncarnationState before = state;
  state.lineage.Append({.incarnation = raft::Incarnation(random_.Next() | 1),
                        .log_position = log_->durable_position()});
  const Status stored = StoreIncarnations(directory_->files(), directory_->path(), state);
  if (ReasonOf(stored) == Reason::kDiskFull && before.lineage.current()) {
    // A node with a full disk still serves reads. It must not announce an incarnation that its
    // next start would not find, so it goes on as the previous one.
    state = before;
  } else {
    RETURN_IF_ERROR(stored);
  }
  peer_transport_.Enable(state.lineage.current(),
                         {.durable_position = [this] { return log_->durable_position(); },
                          .verify =
                              [this](NodeId node) {
                                control_->Post([this, node] {
                                  if (guard_) guard_->Verify(node);
                                });
                              }});
  incarnations_ = std::move(state);
  return absl::OkStatus();
}

void NodeImpl::StartGuard() {
  if (!incarnations_.lineage.current()) return;
  IncarnationState state = incarnations_;
  state.cluster = identity_.cluster;
  IdentityGuard::World world{
      .transport = &peer_transport_,
      .clock = world_.clock,
      .strand = control_.get(),
      .logger = world_.logger,
      .members = [this] { return MemberAddresses(); },
      .store =
          [this](IncarnationState stored, UniqueFunction<void(Status)> done) {
            OnDisk(
                [this, stored = std::move(stored)] {
                  return StoreIncarnations(directory_->files(), directory_->path(), stored);
                },
                std::move(done));
          },
      .moved = [this](NodeId node, const std::string& address) { LearnAddress(node, address); },
      .refused =
          [this](const std::string& refusal) {
            Fatal(RefusedDirectoryError(directory_->path(), identity_.node, refusal));
          }};
  guard_ = std::make_shared<IdentityGuard>(
      IdentityGuard::Options{
          .node = identity_.node, .address = options_.advertise_address, .join = options_.join},
      std::move(world), std::move(state));
  guard_->Start();
}

void NodeImpl::OnDisk(UniqueFunction<Status()> work, UniqueFunction<void(Status)> done) {
  disk_->Post([this, work = std::move(work), done = std::move(done)]() mutable {
    control_->Post([status = work(), done = std::move(done)]() mutable { done(status); });
  });
}

std::map<NodeId, std::string> NodeImpl::MemberAddresses() const {
  const std::lock_guard lock(mutex_);
  return addresses_;
}

std::string NodeImpl::AddressForClients(NodeId node, const std::string& recorded) const {
  if (options_.fork_cluster.empty()) return recorded;
  {
    const std::lock_guard lock(mutex_);
    if (node == identity_.node) return options_.advertise_address;
  }
  // The guard makes a peer's address known before it accepts the peer.
  return peer_transport_.Accepted(node).incarnation ? AddressOf(node) : std::string();
}

Status NodeImpl::CheckJoin(const JoinCall& call) const {
  if (call.newest_version < identity_.data_version) {
    // Release 0.1.0 does not know the reason VERSION_MISMATCH.
    return Error(Reason::kMembershipRefused,
                 fmt::format("the cluster needs version {}, which the binary at {} does not "
                             "support: run release {} or newer there",
                             identity_.data_version.value(), call.address,
                             FirstReleaseWith(identity_.data_version)));
  }
  if (cluster_version() < kVerifiedPeersVersion) return absl::OkStatus();
  const std::lock_guard lock(mutex_);
  const auto node = uuids_.find(call.uuid);
  if (node == uuids_.end()) return absl::OkStatus();
  const std::string& known = addresses_.at(node->second);
  // A node that was admitted but never ran as a member may ask again from anywhere.
  const bool has_run = call.member || (guard_ && guard_->HasWitnessed(node->second));
  if (call.address == known || !has_run) return absl::OkStatus();
  return Error(Reason::kMembershipRefused,
               fmt::format("node {} is registered at {}; a new address is accepted once the node "
                           "stops responding there and responds at the new one",
                           node->second.value(), known));
}

// ---- cluster versions ------------------------------------------------------------------------

ClusterVersion NodeImpl::cluster_version() const {
  const ClusterVersion in_directory = map_.image()->cluster_version();
  const std::lock_guard lock(mutex_);
  return std::max(in_directory, identity_.cluster_version);
}

void NodeImpl::MakeUpgrader() {
  upgrader_ = std::make_unique<Upgrader>(
      Upgrader::Options{.binary_version = options_.binary_version,
                        .newest = options_.newest_cluster_version},
      Upgrader::World{.transport = world_.transport,
                      .clock = world_.clock,
                      .scope = flows_.get(),
                      .directory = &map_,
                      .editor = editor_.get(),
                      .identity = [this] { return identity_; },
                      .members = [this] { return MemberAddresses(); },
                      .require =
                          [this](ClusterVersion version, UniqueFunction<void(Status)> done) {
                            RaiseIdentity(version, ClusterVersion(), std::move(done));
                          }});
}

void NodeImpl::RaiseIdentity(ClusterVersion data, ClusterVersion active,
                             UniqueFunction<void(Status)> done) {
  if (data <= identity_.data_version && active <= identity_.cluster_version) {
    done(absl::OkStatus());
    return;
  }
  const auto raise = [data, active](Identity& identity) {
    identity.data_version = std::max(identity.data_version, data);
    identity.cluster_version = std::max(identity.cluster_version, active);
  };
  OnDisk(
      [this, raise]() -> Status {
        // From the file, so that two concurrent changes cannot undo each other.
        ASSIGN_OR_RETURN(std::optional<Identity> identity, directory_->LoadIdentity());
        if (!identity) return Error(Reason::kDataDamaged, "the file IDENTITY has disappeared");
        raise(*identity);
        return directory_->StoreIdentity(*identity);
      },
      [this, raise, done = std::move(done)](const Status& status) mutable {
        if (status.ok()) {
          const std::lock_guard lock(mutex_);
          raise(identity_);
        }
        done(status);
      });
}

void NodeImpl::FollowClusterVersion() {
  const ClusterVersion active = cluster_version();
  if (active > options_.newest_cluster_version) {
    Fatal(Error(Reason::kVersionMismatch,
                fmt::format("the cluster is at version {}, and this binary supports only up to {}: "
                            "install the release that the other nodes run",
                            active.value(), options_.newest_cluster_version.value())));
    return;
  }
  peer_transport_.SetStrict(active >= kVerifiedPeersVersion);
  if (active <= identity_.cluster_version || std::exchange(raising_version_, true)) return;
  RaiseIdentity(active, active, [this, active](const Status& status) {
    // A failure is retried with the next probes.
    raising_version_ = false;
    if (status.ok()) world_.logger->info("cluster version {} is active", active.value());
  });
}

void NodeImpl::Upgrade(bool finalize, MonoTime deadline,
                       UniqueFunction<void(StatusOr<UpgradeStatus>)> done) {
  control_->Post([this, finalize, deadline, done = std::move(done)]() mutable {
    if (const Status refusal = Refusal(); !refusal.ok()) {
      done(refusal);
    } else if (!Registered().contains(identity_.node)) {
      done(Error(Reason::kNotReady, "this node is not a member of a cluster yet"));
    } else if (finalize) {
      flows_->Spawn(upgrader_->Finalize(deadline, std::move(done)));
    } else {
      flows_->Spawn(upgrader_->Report(deadline, std::move(done)));
    }
  });
}

// ---- links and health ------------------------------------------------------------------------

std::vector<LinkStatus> NodeImpl::MemberLinks(const std::map<NodeId, std::string>& members) const {
  std::vector<LinkStatus> links = peer_transport_.Links();
  std::erase_if(links, [&](const LinkStatus& link) { return !members.contains(link.node); });
  if (cluster_version() >= kVerifiedPeersVersion) return links;
  // Release 0.1.0 sends no probes, so gossip must confirm that a silent peer is down.
  const std::shared_ptr<const gossip::GossipView> gossip = GossipView();
  for (LinkStatus& link : links) {
    const gossip::Member* member = gossip->Find(link.node);
    if (member != nullptr && member->standing.state == gossip::MemberState::kAlive) {
      link = {.node = link.node};
    }
  }
  return links;
}

void NodeImpl::ProbePeers() {
  if (stopping_.load()) return;
  FollowClusterVersion();
  HealthMonitor::View view{.self = identity_.node, .directory = map_.image()};
  if (!has_left_.load()) view.members = MemberAddresses();
  view.closed_replicas = deferred_.size();
  view.links = MemberLinks(view.members);
  view.reported_stalled = peer_transport_.ReportedStalled();
  if (const std::shared_ptr<Replica> directory = FindReplica(kDirectoryGroup)) {
    view.directory_voters = directory->configuration().voters;
  }
  if (guard_) {
    view.conflicts = guard_->Conflicts();
    view.identity_refusals = guard_->refusals();
  }
  for (const auto& [group, replica] : awake_) {
    view.active_groups.insert(group);
    replica->group().Post([this, replica] {
      health_.Sample(replica->id(), replica->group().core().Status(), replica->group().applied(),
                     world_.clock->Now());
    });
  }
  const StalledReplicas stalled = health_.Evaluate(std::move(view));
  if (guard_) {
    peer_transport_.Tick(stalled);
    guard_->Tick();
  }
  // An idle node ticks once in two election timeouts. If that is often enough, it is spared a
  // timer.
  if (2 * options_.election_timeout <= LinkTable::kProbePeriod * 3 / 5) {
    next_probe_at_ = world_.clock->Now() + LinkTable::kProbePeriod;
  } else {
    control_->After(LinkTable::kProbePeriod, [this] { ProbePeers(); });
  }
}

}  // namespace flotilla
