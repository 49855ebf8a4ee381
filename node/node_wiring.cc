// Constructs the parts of a node and connects them.

#include <rocksdb/env.h>

#include <algorithm>
#include <functional>
#include <utility>

#include "base/check.h"
#include "base/planted.h"
#include "kv/engine/damage.h"
#include "node/node_impl.h"

namespace flotilla {
namespace {

// An election timeout is this many ticks, so that timeouts differ between nodes.
constexpr int kTicksPerElectionTimeout = 15;

Duration TickOf(const NodeOptions& options) {
  return std::max<Duration>(options.election_timeout / kTicksPerElectionTimeout,
                            std::chrono::milliseconds(1));
}

World WithTransport(World world, raft::Transport* transport) {
  world.transport = transport;
  return world;
}

raft::GroupOptions CommonGroupOptions(const NodeOptions& node, std::uint64_t seed) {
  const Duration tick = TickOf(node);
  raft::GroupOptions options;
  options.compact_after_bytes = node.compact_after_bytes;
  options.tick = tick;
  options.core.election_timeout_ticks = static_cast<int>(node.election_timeout / tick);
  options.core.heartbeat_ticks = std::max(1, static_cast<int>(node.heartbeat_interval / tick));
  options.core.quiesce_after_ticks = static_cast<int>(node.quiesce_after / tick);
  options.core.leases = node.leases;
  options.core.append_bytes_max = node.append_bytes_max;
  options.core.seed = seed;
  return options;
}

// Constructs a part from braced arguments, which std::make_unique cannot forward.
template <class Part>
void MakePart(std::unique_ptr<Part>& part, typename Part::World world) {
  part = std::make_unique<Part>(std::move(world));
}
template <class Part, class Options = typename Part::Options>
void MakePart(std::unique_ptr<Part>& part, Options options, typename Part::World world) {
  part = std::make_unique<Part>(std::move(options), std::move(world));
}

}  // namespace

NodeImpl::NodeImpl(const NodeOptions& options, const World& world)
    : options_(options),
      peer_transport_(world.transport, world.clock),
      world_(WithTransport(world, &peer_transport_)),
      random_(world.seed),
      lifecycle_(world.logger),
      health_(options.election_timeout, world.logger),
      control_(world.executor->NewStrand("control")),
      directory_(control_.get(), &lifecycle_, [this] { OnDirectoryChange(); }),
      storage_(options_, world_, &lifecycle_),
      addresses_({.clock = world.clock,
                  .identity = storage_.identity(),
                  .directory = directory_.copy(),
                  .needed = [this](NodeId node) { return replicas_.AnyHasMember(node); }}) {
  CHECK(world_.logger != nullptr);
}

NodeImpl::~NodeImpl() {
  // Open requests get their responses while the parts that they go through still exist.
  if (calls_) calls_->Stop();
  if (router_) router_->Stop();
  if (oracle_) oracle_->client().Stop();
  // A simulated node dies with work in its queues, some of which holds its replica.
  for (const std::shared_ptr<Replica>& replica : replicas_.All()) replica->group().Abandon();
  for (const std::shared_ptr<Replica>& replica : replicas_.AllRetired()) replica->group().Abandon();
}

Status NodeImpl::OpenData() {
  const MonoTime start = world_.clock->Now();
  ASSIGN_OR_RETURN(NodeStorage::Recovered recovered, storage_.Open(random_));
  MakeRequestPath();
  MakeOpener(recovered.log_was_empty);
  MakeHosting();
  MakeMembership(std::move(recovered.incarnations));
  MakeDiscovery();
  MakeManagement();
  MakeGc(start);
  MakeBackups();
  MakeRecovery();
  MakeVerification();
  MakeCoordination();
  MakeInspector();
  if (!self()) return absl::OkStatus();
  AnnounceNodeId();
  return hosting_.provisioner->Recover(std::move(recovered.log));
}

void NodeImpl::MakeRequestPath() {
  const std::uint64_t first_call = random_.Next();
  calls_ = std::make_unique<raft::PeerCalls>(world_.transport, world_.clock, control_.get(),
                                             Planted(Plant::kNumberedAnew) ? 1 : first_call);
  calls_->SetTranslator(&translator_);
  peer_transport_.SetTranslator(&translator_);
  MakePart(lost_writes_calls_, {.clock = world_.clock,
                                .disk = storage_.disk(),
                                .calls = calls_.get(),
                                .files = storage_.lost_writes(),
                                .self = [this] { return self(); },
                                .nodes = [this] { return addresses_.MemberIds(); }});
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
          .missing_quorum = [this](GroupId group) { return health_.MissingQuorum(group); }},
      world_.clock, control_.get(), calls_.get(), directory_.copy(), &replicas_,
      std::bind_front(&NodeImpl::RefreshDirectory, this), &oracle_->client());
  MakePart(client_, {.clock = world_.clock,
                     .gateway = router_.get(),
                     .directory = directory_.copy(),
                     .timestamp = std::bind_front(&RequestRouter::FreshTimestamp, router_.get()),
                     .seed = random_.Next()});
  MakePart(txns_, options_.admitted_requests_max,
           {.executor = world_.executor,
            .clock = world_.clock,
            .store_clock = &oracle_->store_clock(),
            .control = control_.get(),
            .calls = calls_.get(),
            .router = router_.get(),
            .client = client_.get(),
            .replicas = &replicas_,
            .gossip = [this] { return GossipView(); },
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

void NodeImpl::MakeOpener(bool log_was_empty) {
  kv::StoreOptions store = options_.store;
  store.inline_background_work = world_.inline_background_work;
  Replica::World replica;
  replica.executor = world_.executor;
  replica.clock = &oracle_->store_clock();
  replica.host = this;
  replica.logger = world_.logger;
  replica.timestamps = &oracle_->client();
  replica.group.executor = world_.executor;
  replica.group.clock = world_.clock;
  replica.group.log = storage_.log();
  replica.group.transport = world_.transport;
  replica.group.catch_up = storage_.catch_up();
  replica.group.snapshots = snapshots_.get();
  replica.group.logger = world_.logger;
  MakePart(hosting_.opener,
           {.store = std::move(store),
            .group = CommonGroupOptions(options_, world_.seed),
            .log_was_empty = log_was_empty,
            .check_room = options_.capacity.check_room},
           {.replica = std::move(replica),
            .data = storage_.data(),
            .monitor = storage_.monitor(),
            .resources = storage_.resources(),
            .identity = storage_.identity(),
            .lifecycle = &lifecycle_,
            .replicas = &replicas_,
            .directory = directory_.copy(),
            .on_split = [this](GroupId parent,
                               GroupId child) { hosting_.provisioner->OpenChild(parent, child); },
            .on_open = std::bind_front(&NodeImpl::OnReplicaOpened, this)});
}

void NodeImpl::MakeHosting() {
  hosting_.claims = std::make_unique<GroupClaims>(world_.clock, &replicas_);
  const auto on_child_opened = [this] {
    hosting_.ticker->CollectAwakened();
    management_.reporter->ReportShards(/*all=*/false);
  };
  MakePart(hosting_.provisioner, options_.election_timeout,
           {.executor = world_.executor,
            .clock = world_.clock,
            .control = control_.get(),
            .disk = storage_.disk(),
            .log = storage_.log(),
            .data = storage_.data(),
            .identity = storage_.identity(),
            .lifecycle = &lifecycle_,
            .directory = directory_.copy(),
            .replicas = &replicas_,
            .claims = hosting_.claims.get(),
            .opener = hosting_.opener.get(),
            .logger = world_.logger,
            .on_child_opened = on_child_opened});
  MakePart(hosting_.remover, {.disk = storage_.disk(),
                              .log = storage_.log(),
                              .snapshots = snapshots_.get(),
                              .data = storage_.data(),
                              .monitor = storage_.monitor(),
                              .lost_writes = storage_.lost_writes(),
                              .identity = storage_.identity(),
                              .lifecycle = &lifecycle_,
                              .directory = directory_.copy(),
                              .replicas = &replicas_,
                              .claims = hosting_.claims.get(),
                              .deferred = &hosting_.provisioner->deferred(),
                              .logger = world_.logger,
                              .on_retired = [this](GroupId group) { OnReplicaRetired(group); },
                              .paused = std::bind_front(&NodeImpl::PausedByRecovery, this)});
  MakePart(hosting_.ticker,
           {.tick = TickOf(options_), .election_timeout = options_.election_timeout},
           {.clock = world_.clock,
            .control = control_.get(),
            .lifecycle = &lifecycle_,
            .directory = directory_.copy(),
            .replicas = &replicas_,
            .on_tick = [this] { membership_.prober->OnTick(); },
            .housekeep = [this](bool full) { Housekeep(full); },
            .check_resources = [this] { hosting_.resources->Check(); }});
  MakePart(hosting_.resources,
           {.data_directory = options_.data_directory,
            .slow_disk_after = options_.slow_disk_after,
            .disk_reserve_bytes = options_.disk_reserve_bytes,
            .write_buffer_bytes = options_.write_buffer_bytes},
           {.clock = world_.clock,
            .control = control_.get(),
            .log = storage_.log(),
            .data = storage_.data(),
            .resources = storage_.resources(),
            .identity = storage_.identity(),
            .lifecycle = &lifecycle_,
            .replicas = &replicas_,
            .logger = world_.logger,
            .gossip = [this] { return GossipView(); }});
  MakePart(hosting_.dispatcher,
           {.calls = calls_.get(),
            .replicas = &replicas_,
            .on_unknown_group =
                [this](GroupId group) { hosting_.provisioner->OnMessageForUnknownGroup(group); },
            .on_unreachable = [this](NodeId node) { router_->OnUnreachable(node); }});
}

void NodeImpl::MakeMembership(IncarnationState incarnations) {
  MakePart(membership_.gossip,
           {.executor = world_.executor,
            .clock = world_.clock,
            .calls = calls_.get(),
            .logger = world_.logger,
            .has_left = [this] { return addresses_.has_left(); },
            .on_liveness_change =
                [this] { control_->Post([this] { management_.load->ReportSoon(); }); }});
  const auto moved = [this](NodeId node, const std::string& address) {
    membership_.discovery->OnMoved(node, address);
  };
  MakePart(membership_.verifier, std::move(incarnations),
           {.clock = world_.clock,
            .control = control_.get(),
            .disk = storage_.disk(),
            .transport = &peer_transport_,
            .data = storage_.data(),
            .addresses = &addresses_,
            .lifecycle = &lifecycle_,
            .logger = world_.logger,
            .durable_position = [this] { return storage_.log()->durable_position(); },
            .moved = moved});
  MakePart(membership_.versions, options_.newest_cluster_version,
           {.control = control_.get(),
            .disk = storage_.disk(),
            .data = storage_.data(),
            .identity = storage_.identity(),
            .lifecycle = &lifecycle_,
            .directory = directory_.copy(),
            .logger = world_.logger,
            .on_active = [this](ClusterVersion active) { OnClusterVersion(active); }});
  const auto require = [this](ClusterVersion version, UniqueFunction<void(Status)> done) {
    membership_.versions->Raise(version, ClusterVersion(), std::move(done));
  };
  MakePart(membership_.upgrader,
           {.binary_version = options_.binary_version, .newest = options_.newest_cluster_version},
           {.transport = world_.transport,
            .clock = world_.clock,
            .scope = tasks_.get(),
            .directory = directory_.copy(),
            .editor = editor_.get(),
            .identity = [this] { return storage_.identity()->Get(); },
            .members = [this] { return addresses_.MemberAddresses(); },
            .require = require});
  const auto open_group = [this](const FoundedGroup& founded) {
    if (replicas_.Contains(founded.group)) return absl::OkStatus();
    return hosting_.opener->Open(founded.group, AsRecovered(founded));
  };
  MakePart(membership_.bootstrapper,
           {.clock = world_.clock,
            .control = control_.get(),
            .disk = storage_.disk(),
            .transport = world_.transport,
            .log = storage_.log(),
            .data = storage_.data(),
            .identity = storage_.identity(),
            .lifecycle = &lifecycle_,
            .logger = world_.logger,
            .note_founded = [this](GroupId group) { hosting_.claims->NoteHosted(group); },
            .open_group = open_group,
            .on_member = std::bind_front(&NodeImpl::OnMember, this)});
}

void NodeImpl::MakeDiscovery() {
  const auto on_departure = [this](bool left) {
    router_->SetLeft(left);
    directory_.NotifyObservers();
  };
  MakePart(membership_.departure, {.disk = storage_.disk(),
                                   .log = storage_.log(),
                                   .lost_writes = storage_.lost_writes(),
                                   .identity = storage_.identity(),
                                   .lifecycle = &lifecycle_,
                                   .addresses = &addresses_,
                                   .replicas = &replicas_,
                                   .logger = world_.logger,
                                   .on_change = on_departure});
  MakePart(membership_.discovery,
           {.clock = world_.clock,
            .control = control_.get(),
            .transport = world_.transport,
            .lifecycle = &lifecycle_,
            .addresses = &addresses_,
            .bootstrapper = membership_.bootstrapper.get(),
            .replicas = &replicas_,
            .ticker = hosting_.ticker.get(),
            .admin = admin_.get(),
            .logger = world_.logger,
            .on_peers = std::bind_front(&NodeImpl::OnPeers, this),
            .on_members_from_peer = std::bind_front(&DepartureMonitor::OnMembersFromPeer,
                                                    membership_.departure.get())});
  MakePart(membership_.joins,
           {.address = options_.advertise_address,
            .bootstrap_expect = options_.bootstrap_expect,
            .newest_version = options_.newest_cluster_version},
           {.clock = world_.clock,
            .control = control_.get(),
            .identity = storage_.identity(),
            .lifecycle = &lifecycle_,
            .addresses = &addresses_,
            .bootstrapper = membership_.bootstrapper.get(),
            .verifier = membership_.verifier.get(),
            .versions = membership_.versions.get(),
            .upgrader = membership_.upgrader.get(),
            .discovery = membership_.discovery.get(),
            .admin = admin_.get(),
            .recovery = [this](const Bytes& body, RecoveryAgent::Reply reply) {
              recovery_->agent().OnRequest(body, std::move(reply));
            }});
  MakePart(membership_.prober, options_.election_timeout,
           {.clock = world_.clock,
            .control = control_.get(),
            .transport = &peer_transport_,
            .health = &health_,
            .identity = storage_.identity(),
            .lifecycle = &lifecycle_,
            .addresses = &addresses_,
            .gossip = membership_.gossip.get(),
            .verifier = membership_.verifier.get(),
            .versions = membership_.versions.get(),
            .directory = directory_.copy(),
            .replicas = &replicas_,
            .ticker = hosting_.ticker.get(),
            .deferred = &hosting_.provisioner->deferred(),
            .recovery = storage_.recovery()});
}

void NodeImpl::MakeManagement() {
  MakePart(management_.replication, {.clock = world_.clock,
                                     .scope = tasks_.get(),
                                     .calls = calls_.get(),
                                     .directory = directory_.copy(),
                                     .editor = editor_.get(),
                                     .self = [this] { return self(); },
                                     .replicas = [this] { return replicas_.All(); }});
  BalancerOptions balancer = options_.balancer;
  balancer.disk_reserve_bytes = options_.disk_reserve_bytes;
  MakePart(management_.control_plane, {.balance = options_.balance, .balancer = balancer},
           {.executor = world_.executor,
            .clock = world_.clock,
            .scope = tasks_.get(),
            .calls = calls_.get(),
            .identity = storage_.identity(),
            .addresses = &addresses_,
            .gossip = membership_.gossip.get(),
            .directory = directory_.copy(),
            .editor = editor_.get(),
            .admin = admin_.get(),
            .replicas = &replicas_,
            .paused = std::bind_front(&NodeImpl::PausedByRecovery, this)});
  MakePart(management_.service, options_.capacity.replicas_max,
           {.clock = world_.clock,
            .identity = storage_.identity(),
            .addresses = &addresses_,
            .gossip = membership_.gossip.get(),
            .directory = directory_.copy(),
            .editor = editor_.get(),
            .admin = admin_.get(),
            .replication = management_.replication.get(),
            .control_plane = management_.control_plane.get(),
            .timestamps = &oracle_->client()});
  MakePart(
      management_.reporter,
      {.address = options_.advertise_address, .labels = options_.labels, .weight = options_.weight},
      {.clock = world_.clock,
       .scope = tasks_.get(),
       .identity = storage_.identity(),
       .directory = directory_.copy(),
       .editor = editor_.get(),
       .replicas = &replicas_,
       .ticker = hosting_.ticker.get(),
       .logger = world_.logger,
       .paused = std::bind_front(&NodeImpl::PausedByRecovery, this)});
  MakePart(management_.sampler, {.executor = world_.executor,
                                 .store_clock = &oracle_->store_clock(),
                                 .data = storage_.data(),
                                 .directory = directory_.copy(),
                                 .replicas = &replicas_});
  MakePart(management_.load, {.control = control_.get(),
                              .calls = calls_.get(),
                              .identity = storage_.identity(),
                              .lifecycle = &lifecycle_,
                              .gossip = membership_.gossip.get(),
                              .replicas = &replicas_,
                              .ticker = hosting_.ticker.get(),
                              .sampler = management_.sampler.get(),
                              .control_plane = management_.control_plane.get(),
                              .on_sample = [this] { gc_->Poll(); }});
}

void NodeImpl::MakeBackups() {
  const auto create_keyspace = [this](const DirectoryImage& image, const KeyspaceSpec& spec) {
    DirectoryAnswer answer;
    return management_.service->PlanEdit(CreateKeyspaceCall{spec}, image, answer);
  };
  MakePart(backups_, world_.backup,
           {.executor = world_.executor,
            .clock = world_.clock,
            .calls = calls_.get(),
            .client = client_.get(),
            .admin = admin_.get(),
            .directory = directory_.copy(),
            .logger = world_.logger,
            .seed = ~world_.seed,
            .open_store = world_.open_store,
            .create_keyspace = create_keyspace,
            .cluster_id = [this] { return storage_.identity()->Get().cluster; },
            .leads_directory = [this] { return replicas_.Leads(kDirectoryGroup); }});
}

void NodeImpl::MakeRecovery() {
  peer_transport_.Fence(storage_.recovery()->fenced());
  const auto opening = [this] {
    return !hosting_.provisioner->deferred().empty() || !hosting_.claims->PendingChildren().empty();
  };
  const auto on_resume = [this] {
    OnDirectoryChange();
    management_.reporter->ReportShards(/*all=*/true);
    management_.control_plane->OnActivity();
  };
  recovery_ =
      std::make_unique<Recovery>(RecoveryAgent::World{.clock = &oracle_->store_clock(),
                                                      .scope = tasks_.get(),
                                                      .disk = storage_.disk(),
                                                      .data = storage_.data(),
                                                      .log = storage_.log(),
                                                      .transport = &peer_transport_,
                                                      .identity = storage_.identity(),
                                                      .state = storage_.recovery(),
                                                      .addresses = &addresses_,
                                                      .directory = directory_.copy(),
                                                      .replicas = &replicas_,
                                                      .versions = membership_.versions.get(),
                                                      .logger = world_.logger,
                                                      .opening = opening,
                                                      .on_resume = on_resume},
                                 RecoveryServices{.client = client_.get(),
                                                  .editor = editor_.get(),
                                                  .admin = admin_.get(),
                                                  .upgrader = membership_.upgrader.get()});
}

void NodeImpl::MakeVerification() {
  MakePart(verify_, world_.verify,
           {.executor = world_.executor,
            .clock = world_.clock,
            .calls = calls_.get(),
            .directory = directory_.copy(),
            .replicas = &replicas_,
            .logger = world_.logger,
            .seed = world_.seed + 1,
            .self = [this] { return self(); }});
}

void NodeImpl::MakeInspector() {
  MakePart(management_.inspector, {.clock = &oracle_->store_clock(),
                                   .calls = calls_.get(),
                                   .replicas = &replicas_,
                                   .summary = [this] { return InfoWithoutGroups(); },
                                   .free_bytes = [this] { return storage_.data()->FreeBytes(); }});
}

void NodeImpl::MakeCoordination() {
  coordination_.feeds = std::make_unique<FeedHub>(world_.feeds, world_.executor, client_.get());
  const auto duty = [this] {
    const std::shared_ptr<Replica> directory = replicas_.Find(kDirectoryGroup);
    if (directory && directory->leads()) return LeaseMonitor::Duty::kActive;
    const bool votes = directory && directory->configuration().IsVoter(router_->self());
    return votes ? LeaseMonitor::Duty::kStandby : LeaseMonitor::Duty::kNone;
  };
  MakePart(coordination_.leases,
           {.executor = world_.executor,
            .client = client_.get(),
            .transactions = &txns_->registry(),
            .feeds = coordination_.feeds.get(),
            .change_directory = std::bind_front(&NodeImpl::ChangeDirectory, this),
            .duty = duty,
            .seed = world_.seed + 2});
}

void NodeImpl::MakeGc(MonoTime start) {
  gc_ = std::make_unique<GcCoordinator>(
      options_.vacuum, start,
      GcCoordinator::World{
          .executor = world_.executor,
          .clock = world_.clock,
          .store_clock = &oracle_->store_clock(),
          .scope = tasks_.get(),
          .calls = calls_.get(),
          .horizon = storage_.resources()->readers.get(),
          .identity = storage_.identity(),
          .lifecycle = &lifecycle_,
          .addresses = &addresses_,
          .directory = directory_.copy(),
          .replicas = &replicas_,
          .logger = world_.logger,
          .find_oldest_reader = std::bind_front(&TxnRegistry::FindOldestReader, &txns_->registry()),
          .measure = [this](const auto& some) { management_.sampler->MeasureSizes(some, {}); }});
}

}  // namespace flotilla
