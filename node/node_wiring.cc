// Constructs the parts of a node and connects them.

#include <functional>
#include <utility>

#include "node/make_part.h"
#include "node/node_impl.h"

namespace flotilla {

NodeImpl::NodeImpl(const NodeOptions& options, const World& world) {
  core_ = std::make_unique<NodeCore>(
      options, world,
      NodeCore::Callbacks{.on_directory_change = [this] { OnDirectoryChange(); },
                          .gossip = [this] { return GossipView(); }});
}

NodeImpl::~NodeImpl() { core_->Abandon(); }

Status NodeImpl::OpenData() {
  const MonoTime start = core_->world().clock->Now();
  ASSIGN_OR_RETURN(NodeStorage::Recovered recovered, core_->Open());
  hosting_ = std::make_unique<NodeHosting>(
      core_.get(), recovered.log_was_empty,
      NodeHosting::Callbacks{
          .replica_host = this,
          .on_child_opened = [this] { management_->OnChildOpened(); },
          .on_retired = [this](GroupId group) { management_->OnReplicaRetired(group); },
          .on_tick = [this] { membership_->OnTick(); },
          .housekeep = [this](bool full) { Housekeep(full); }});
  const auto on_recovery_call = [this](const Bytes& body, RecoveryAgent::Reply reply) {
    recovery_->agent().OnRequest(body, std::move(reply));
  };
  membership_ = std::make_unique<NodeMembership>(
      core_.get(), hosting_.get(), std::move(recovered.incarnations),
      NodeMembership::Callbacks{.on_liveness_change = [this] { management_->OnLivenessChange(); },
                                .on_recovery_call = on_recovery_call});
  management_ = std::make_unique<NodeManagement>(core_.get(), hosting_->ticker(),
                                                 membership_->gossip(), start);
  MakeBackups();
  MakeRecovery();
  MakeVerification();
  coordination_ = std::make_unique<NodeCoordination>(core_.get(), management_.get());
  MakeInspection();
  if (!core_->self()) return absl::OkStatus();
  core_->AnnounceNodeId();
  return hosting_->Recover(std::move(recovered.log));
}

void NodeImpl::MakeBackups() {
  MakePart(backups_, core_->world().backup,
           {.executor = core_->world().executor,
            .clock = core_->world().clock,
            .calls = core_->calls(),
            .client = core_->client(),
            .admin = core_->admin(),
            .directory = core_->directory()->copy(),
            .logger = core_->world().logger,
            .seed = ~core_->world().seed,
            .open_store = core_->world().open_store,
            .create_keyspace = std::bind_front(&NodeManagement::PlanKeyspace, management_.get()),
            .cluster_id = [this] { return core_->storage()->identity()->Get().cluster; },
            .leads_directory = [this] { return core_->replicas()->Leads(kDirectoryGroup); },
            .leases = [this] { return &leases(); }});
}

void NodeImpl::MakeRecovery() {
  core_->peer_transport()->Fence(core_->storage()->recovery()->fenced());
  const auto on_resume = [this] {
    OnDirectoryChange();
    management_->OnResume();
  };
  recovery_ = std::make_unique<Recovery>(
      RecoveryAgent::World{.clock = &core_->oracle()->store_clock(),
                           .scope = core_->tasks(),
                           .disk = core_->storage()->disk(),
                           .data = core_->storage()->data(),
                           .log = core_->storage()->log(),
                           .transport = core_->peer_transport(),
                           .identity = core_->storage()->identity(),
                           .state = core_->storage()->recovery(),
                           .addresses = core_->addresses(),
                           .directory = core_->directory()->copy(),
                           .replicas = core_->replicas(),
                           .versions = membership_->versions(),
                           .logger = core_->world().logger,
                           .opening = [this] { return hosting_->IsOpening(); },
                           .on_resume = on_resume},
      RecoveryServices{.client = core_->client(),
                       .editor = core_->editor(),
                       .admin = core_->admin(),
                       .upgrader = membership_->upgrader()});
}

void NodeImpl::MakeVerification() {
  MakePart(verify_, core_->world().verify,
           {.executor = core_->world().executor,
            .clock = core_->world().clock,
            .calls = core_->calls(),
            .directory = core_->directory()->copy(),
            .replicas = core_->replicas(),
            .data = core_->storage()->data(),
            .logger = core_->world().logger,
            .seed = core_->world().seed + 1,
            .self = [this] { return core_->self(); }});
}

void NodeImpl::MakeInspection() {
  MakePart(lost_writes_calls_, {.clock = core_->world().clock,
                                .disk = core_->storage()->disk(),
                                .calls = core_->calls(),
                                .files = core_->storage()->lost_writes(),
                                .self = [this] { return core_->self(); },
                                .nodes = [this] { return core_->addresses()->MemberIds(); }});
  MakePart(inspector_, {.clock = &core_->oracle()->store_clock(),
                        .calls = core_->calls(),
                        .replicas = core_->replicas(),
                        .summary = [this] { return InfoWithoutGroups(); },
                        .free_bytes = [this] { return core_->storage()->data()->FreeBytes(); }});
}

}  // namespace flotilla
