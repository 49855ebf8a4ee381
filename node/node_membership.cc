#include "node/node_membership.h"

#include <functional>
#include <set>
#include <string>
#include <utility>

#include "node/make_part.h"
#include "shard/directory/roster.h"

namespace flotilla {
namespace {

gossip::Profile GossipProfileOf(const NodeOptions& options, const World& world) {
  gossip::Profile profile{.address = options.advertise_address, .labels = options.labels};
  profile.labels.insert(world.announced.begin(), world.announced.end());
  if (const std::uint32_t limit = options.capacity.replicas_max; limit != 0) {
    profile.labels[kReplicasMaxLabel] = std::to_string(limit);
  }
  return profile;
}

}  // namespace

NodeMembership::NodeMembership(NodeCore* core, NodeHosting* hosting, IncarnationState incarnations,
                               Callbacks callbacks)
    : core_(core), hosting_(hosting), callbacks_(std::move(callbacks)) {
  MakeIdentityParts(std::move(incarnations));
  MakeDiscovery();
}

void NodeMembership::MakeIdentityParts(IncarnationState incarnations) {
  MakePart(gossip_,
           {.executor = core_->world().executor,
            .clock = core_->world().clock,
            .calls = core_->calls(),
            .logger = core_->world().logger,
            .has_left = [this] { return core_->addresses()->has_left(); },
            .on_liveness_change =
                [this] { core_->control()->Post([this] { callbacks_.on_liveness_change(); }); }});
  const auto moved = [this](NodeId node, const std::string& address) {
    discovery_->OnMoved(node, address);
  };
  MakePart(
      verifier_, std::move(incarnations),
      {.clock = core_->world().clock,
       .control = core_->control(),
       .disk = core_->storage()->disk(),
       .transport = core_->peer_transport(),
       .data = core_->storage()->data(),
       .addresses = core_->addresses(),
       .lifecycle = core_->lifecycle(),
       .logger = core_->world().logger,
       // The transport keeps this one, and may still send while the core is destroyed.
       .durable_position = std::bind_front(&raft::Log::durable_position, core_->storage()->log()),
       .moved = moved});
  MakePart(versions_, core_->options().newest_cluster_version,
           {.control = core_->control(),
            .disk = core_->storage()->disk(),
            .data = core_->storage()->data(),
            .identity = core_->storage()->identity(),
            .lifecycle = core_->lifecycle(),
            .directory = core_->directory()->copy(),
            .logger = core_->world().logger,
            .on_active = std::bind_front(&NodeCore::OnClusterVersion, core_)});
  const auto require = [this](ClusterVersion version, UniqueFunction<void(Status)> done) {
    versions_->Raise(version, ClusterVersion(), std::move(done));
  };
  MakePart(upgrader_,
           {.binary_version = core_->options().binary_version,
            .newest = core_->options().newest_cluster_version},
           {.transport = core_->world().transport,
            .clock = core_->world().clock,
            .scope = core_->tasks(),
            .directory = core_->directory()->copy(),
            .editor = core_->editor(),
            .identity = [this] { return core_->storage()->identity()->Get(); },
            .members = [this] { return core_->addresses()->MemberAddresses(); },
            .require = require});
  MakePart(bootstrapper_, {.clock = core_->world().clock,
                           .control = core_->control(),
                           .disk = core_->storage()->disk(),
                           .transport = core_->world().transport,
                           .log = core_->storage()->log(),
                           .data = core_->storage()->data(),
                           .identity = core_->storage()->identity(),
                           .lifecycle = core_->lifecycle(),
                           .logger = core_->world().logger,
                           .note_founded = std::bind_front(&NodeHosting::NoteFounded, hosting_),
                           .open_group = std::bind_front(&NodeHosting::OpenFounded, hosting_),
                           .on_member = std::bind_front(&NodeMembership::OnMember, this)});
}

void NodeMembership::MakeDiscovery() {
  const auto on_departure = [this](bool left) {
    core_->router()->SetLeft(left);
    core_->directory()->NotifyObservers();
  };
  MakePart(departure_, {.disk = core_->storage()->disk(),
                        .log = core_->storage()->log(),
                        .lost_writes = core_->storage()->lost_writes(),
                        .identity = core_->storage()->identity(),
                        .lifecycle = core_->lifecycle(),
                        .addresses = core_->addresses(),
                        .replicas = core_->replicas(),
                        .logger = core_->world().logger,
                        .on_change = on_departure});
  MakePart(discovery_, {.clock = core_->world().clock,
                        .control = core_->control(),
                        .transport = core_->world().transport,
                        .lifecycle = core_->lifecycle(),
                        .addresses = core_->addresses(),
                        .bootstrapper = bootstrapper_.get(),
                        .replicas = core_->replicas(),
                        .ticker = hosting_->ticker(),
                        .admin = core_->admin(),
                        .logger = core_->world().logger,
                        .on_peers = std::bind_front(&NodeMembership::OnPeers, this),
                        .on_members_from_peer = std::bind_front(
                            &DepartureMonitor::OnMembersFromPeer, departure_.get())});
  MakePart(joins_,
           {.address = core_->options().advertise_address,
            .bootstrap_expect = core_->options().bootstrap_expect,
            .newest_version = core_->options().newest_cluster_version,
            .admits_unannounced = core_->options().joining.admit_unannounced},
           {.clock = core_->world().clock,
            .control = core_->control(),
            .identity = core_->storage()->identity(),
            .lifecycle = core_->lifecycle(),
            .addresses = core_->addresses(),
            .bootstrapper = bootstrapper_.get(),
            .verifier = verifier_.get(),
            .versions = versions_.get(),
            .upgrader = upgrader_.get(),
            .discovery = discovery_.get(),
            .admin = core_->admin(),
            .refresh_directory = std::bind_front(&NodeCore::RefreshDirectory, core_),
            .announced =
                [this](const std::string& address) {
                  using enum JoinService::Announced;
                  const auto image = core_->directory()->image();
                  const internal::RosterEntry* const entry = FindAnnouncement(*image, address);
                  if (entry == nullptr) return kNothing;
                  return entry->learner() ? kLearner : kVoter;
                },
            .recovery = callbacks_.on_recovery_call});
  MakePart(prober_, core_->options().election_timeout,
           {.clock = core_->world().clock,
            .control = core_->control(),
            .transport = core_->peer_transport(),
            .health = core_->health(),
            .identity = core_->storage()->identity(),
            .lifecycle = core_->lifecycle(),
            .addresses = core_->addresses(),
            .gossip = gossip_.get(),
            .verifier = verifier_.get(),
            .versions = versions_.get(),
            .directory = core_->directory()->copy(),
            .replicas = core_->replicas(),
            .ticker = hosting_->ticker(),
            .deferred = hosting_->deferred(),
            .recovery = core_->storage()->recovery()});
}

void NodeMembership::AcceptCalls() {
  core_->world().transport->SetAddressCallHandler(
      std::bind_front(&JoinService::OnCall, joins_.get()));
}

void NodeMembership::Start() {
  if (const Identity identity = core_->storage()->identity()->Get(); identity.member()) {
    core_->lifecycle()->set_state(NodeState::kServing);
    OnMember(identity.founding ? identity.founding->members.records : std::vector<MemberRecord>());
  } else {
    StartBootstrap();
  }
}

void NodeMembership::StartBootstrap() {
  core_->world().transport->Start(ClusterId(), NodeId(), hosting_->dispatcher());
  bootstrapper_->Start({.uuid = core_->storage()->identity()->Get().uuid,
                        .address = core_->options().advertise_address,
                        .join = core_->options().join,
                        .expect = core_->options().bootstrap_expect,
                        .promote = core_->options().joining.promote,
                        .seed = core_->random().Next(),
                        .newest_version = core_->options().newest_cluster_version});
}

void NodeMembership::StopDiscovery() {
  bootstrapper_->Stop();
  discovery_->Stop();
}

void NodeMembership::OnMember(const std::vector<MemberRecord>& contacts) {
  const Identity identity = core_->storage()->identity()->Get();
  core_->AnnounceNodeId();
  if (!core_->lifecycle()->stopping()) core_->lifecycle()->set_state(NodeState::kServing);
  core_->world().logger->info(
      "release {}, which supports cluster versions {} to {}; cluster version {}",
      core_->options().binary_version, kFirstClusterVersion.value(),
      core_->options().newest_cluster_version.value(), versions_->active().value());
  versions_->Follow();
  core_->world().transport->Start(identity.cluster, identity.node, hosting_->dispatcher());
  gossip_->Start(identity.node, GossipProfileOf(core_->options(), core_->world()),
                 core_->random().Next());
  discovery_->AddContacts(contacts);
  if (core_->lifecycle()->stopping()) return;
  verifier_->Start(identity.cluster, {.node = identity.node,
                                      .address = core_->options().advertise_address,
                                      .join = core_->options().join});
  discovery_->StartGreeting({.uuid = identity.uuid,
                             .node = identity.node,
                             .cluster = identity.cluster,
                             .address = core_->options().advertise_address,
                             .join = core_->options().join,
                             .data_directory = core_->storage()->data()->path(),
                             .seed = core_->random().Next(),
                             .newest_version = core_->options().newest_cluster_version});
  prober_->Start();
}

void NodeMembership::OnPeers(const std::vector<raft::PeerAddress>& peers) {
  std::set<NodeId> nodes;
  for (const raft::PeerAddress& peer : peers) nodes.insert(peer.node);
  gossip_->SetContacts({nodes.begin(), nodes.end()});
  core_->router()->SetPeers(std::move(nodes));
  if (IdentityGuard* const guard = verifier_->guard()) guard->MeetPeers();
}

void NodeMembership::Housekeep() {
  discovery_->ExpireDeparted();
  departure_->Poll();
  discovery_->GreetIfLeaderless();
}

void NodeMembership::Upgrade(bool finalize, MonoTime deadline,
                             UniqueFunction<void(StatusOr<UpgradeStatus>)> done) {
  core_->WithAdmission(
      [this, finalize, deadline, done = std::move(done)](const Status& admitted) mutable {
        if (!admitted.ok()) {
          done(admitted);
        } else if (!core_->addresses()->MemberIds().contains(core_->self())) {
          done(Error(Reason::kNotReady, "this node is not a member of a cluster yet"));
        } else if (finalize) {
          core_->tasks()->Spawn(upgrader_->Finalize(deadline, std::move(done)));
        } else {
          core_->tasks()->Spawn(upgrader_->Report(deadline, std::move(done)));
        }
      });
}

}  // namespace flotilla
