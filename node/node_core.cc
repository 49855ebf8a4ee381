#include "node/node_core.h"

#include <rocksdb/env.h>

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/planted.h"
#include "kv/engine/damage.h"
#include "node/make_part.h"
#include "shard/replica/replica.h"
#include "shard/request/answers.h"

namespace flotilla {
namespace {

World WithTransport(World world, raft::Transport* transport) {
  world.transport = transport;
  return world;
}

Task<> RespondWithStatusOf(Task<Status> task, UniqueFunction<void(Status)> done) {
  Status status = co_await std::move(task);
  done(std::move(status));
}

}  // namespace

NodeCore::NodeCore(const NodeOptions& options, const World& world, Callbacks callbacks)
    : options_(options),
      callbacks_(std::move(callbacks)),
      peer_transport_(world.transport, world.clock),
      world_(WithTransport(world, &peer_transport_)),
      random_(world.seed),
      lifecycle_(world.logger),
      health_(options.election_timeout, world.logger),
      control_(world.executor->NewStrand("control")),
      directory_(control_.get(), &lifecycle_, callbacks_.on_directory_change),
      storage_(options_, world_, &lifecycle_),
      addresses_({.clock = world.clock,
                  .identity = storage_.identity(),
                  .directory = directory_.copy(),
                  .needed = [this](NodeId node) { return replicas_.AnyHasMember(node); }}) {
  CHECK(world_.logger != nullptr);
}

StatusOr<NodeStorage::Recovered> NodeCore::Open() {
  ASSIGN_OR_RETURN(NodeStorage::Recovered recovered, storage_.Open(random_));
  MakeRequestPath();
  return recovered;
}

void NodeCore::MakeRequestPath() {
  const std::uint64_t first_call = random_.Next();
  calls_ = std::make_unique<raft::PeerCalls>(world_.transport, world_.clock, control_.get(),
                                             Planted(Plant::kNumberedAnew) ? 1 : first_call);
  calls_->SetTranslator(&translator_);
  calls_->SetRoundTrips(std::bind_front(&PeerTransport::RoundTrip, &peer_transport_));
  peer_transport_.SetTranslator(&translator_);
  MakePart(oracle_, {.clock = world_.clock,
                     .control = control_.get(),
                     .calls = calls_.get(),
                     .directory = directory_.copy(),
                     .replicas = &replicas_,
                     .logger = world_.logger,
                     .self = [this] { return router_->self(); },
                     .floor = [this] { return storage_.recovery()->timestamp_floor(); }});
  directory_.AddObserver([this] { oracle_->OnDirectoryChange(); });
  snapshots_ = std::make_unique<raft::SnapshotTransfer>(
      raft::SnapshotTransferOptions{.bytes_per_second_max = options_.snapshot_bytes_per_second_max,
                                    .disk_reserve_bytes = options_.disk_reserve_bytes,
                                    .direct_io = !world_.inline_background_work,
                                    .seed = random_.Next(),
                                    .find_damage =
                                        [this](const std::string& directory) {
                                          return kv::FindDamageOfCopy(*world_.env, directory);
                                        }},
      world_.env->GetFileSystem().get(), world_.clock, calls_.get(),
      world_.executor->NewThreadStrand("snapshots"),
      [this](GroupId group) { return storage_.data()->incoming(group); }, world_.logger);
  const std::uint64_t first_forward = random_.Next();
  router_ = std::make_unique<RequestRouter>(
      RequestRouter::Options{
          .first_forward = Planted(Plant::kNumberedAnew) ? 1 : first_forward,
          .admitted_requests_max = options_.admitted_requests_max,
          .admitted_bytes_max = options_.admitted_bytes_max,
          .missing_quorum = [this](GroupId group) { return health_.MissingQuorum(group); },
          .forwarded_reads = world_.forwarded_reads},
      world_.clock, control_.get(), calls_.get(), directory_.copy(), &replicas_,
      std::bind_front(&NodeCore::RefreshDirectory, this), &oracle_->client());
  peer_transport_.SetReconnectListener(
      std::bind_front(&RequestRouter::OnReconnected, router_.get()));
  const auto idle_timestamp = [this](LocalClient::TimestampCallback done) {
    oracle_->client().TakeIdle(
        [this, done = std::move(done)](const StatusOr<Timestamp>& taken) mutable {
          if (taken.ok()) router_->NoteTimestamp(*taken);
          done(taken);
        });
  };
  MakePart(client_, {.clock = world_.clock,
                     .gateway = router_.get(),
                     .directory = directory_.copy(),
                     .timestamp = std::bind_front(&RequestRouter::FreshTimestamp, router_.get()),
                     .idle_timestamp = idle_timestamp,
                     .seed = random_.Next()});
  MakePart(
      txns_,
      {.open_max = options_.admitted_requests_max, .probe_timeout = 2 * options_.election_timeout},
      {.executor = world_.executor,
       .clock = world_.clock,
       .store_clock = &oracle_->store_clock(),
       .control = control_.get(),
       .calls = calls_.get(),
       .router = router_.get(),
       .client = client_.get(),
       .replicas = &replicas_,
       .gossip = callbacks_.gossip,
       .resolver_paused = [this] { return storage_.recovery()->run() != 0; }});
  admin_ = std::make_unique<Admin>(
      world_.clock, control_.get(), calls_.get(), world_.transport,
      [this](GroupId group) { return replicas_.Find(group); },
      Admin::Elsewhere{
          .strays = [this](GroupId group) { return router_->FindMember(group) == nullptr; },
          .member = [this](GroupId group) { return router_->SomeMember(group); },
          .note_leader = std::bind_front(&RequestRouter::NoteLeader, router_.get())},
      [this](NodeId node) { return addresses_.AddressOf(node); });
  tasks_ = std::make_unique<TaskScope>(control_.get());
  editor_ = std::make_unique<DirectoryEditor>(directory_.copy(), router_.get(), world_.clock,
                                              tasks_.get(), ClientId(random_.Next() | 1));
}

void NodeCore::AnnounceNodeId() {
  calls_->SetSelf(self());
  router_->SetSelf(self());
  admin_->SetSelf(self());
}

void NodeCore::OnClusterVersion(ClusterVersion active) {
  translator_.SetClusterVersion(active);
  peer_transport_.SetStrict(active >= kVerifiedPeersVersion);
  // The identity must already refuse older binaries.
  const ClusterVersion stored = std::min(active, storage_.identity()->Get().data_version);
  if (stored >= kSeparateValuesVersion) storage_.resources()->separate_values->store(true);
  if (stored >= kLeasedPutsVersion) storage_.resources()->summarize_deletions->store(true);
  if (stored >= kIndexVersion) storage_.resources()->index_versions->store(true);
}

void NodeCore::WithAdmission(UniqueFunction<void(const Status&)> start) {
  control_->Post([this, start = std::move(start)]() mutable {
    if (tasks_->stopping()) {
      start(StoppingError());
    } else {
      start(lifecycle_.state() == NodeState::kLeft ? LeftError() : absl::OkStatus());
    }
  });
}

void NodeCore::ExecuteAdmin(AdminRequest request, MonoTime deadline, Admin::Done done) {
  if (lifecycle_.state() != NodeState::kLeft)
    return admin_->Execute(std::move(request), deadline, std::move(done));
  AdminResult refusal;
  refusal.status = LeftError();
  done(std::move(refusal));
}

void NodeCore::RunAdmitted(Task<Status> task, UniqueFunction<void(Status)> done) {
  WithAdmission(
      [this, task = std::move(task), done = std::move(done)](const Status& admitted) mutable {
        if (!admitted.ok()) return done(admitted);
        tasks_->Spawn(RespondWithStatusOf(std::move(task), std::move(done)));
      });
}

void NodeCore::StopRequests() {
  router_->Stop();
  oracle_->client().Stop();
}

void NodeCore::StopPeerCalls() {
  calls_->Stop();
  world_.transport->Stop();
  editor_->Stop();
}

void NodeCore::Join(Closure done) {
  tasks_->Stop([this, done = std::move(done)]() mutable {
    snapshots_->Stop([this, done = std::move(done)]() mutable {
      storage_.log()->Stop(
          [this, done = std::move(done)]() mutable { control_->Post(std::move(done)); });
    });
  });
}

void NodeCore::Abandon() {
  if (calls_) calls_->Stop();
  if (router_) router_->Stop();
  if (oracle_) oracle_->client().Stop();
  // A replica's destructor fails its open requests, whose callbacks must not find that replica.
  replicas_.RetireAll();
  // A simulated node dies with work in its queues, some of which holds its replica.
  for (const std::shared_ptr<Replica>& replica : replicas_.AllRetired()) replica->group().Abandon();
}

}  // namespace flotilla
