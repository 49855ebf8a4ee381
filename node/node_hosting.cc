#include "node/node_hosting.h"

#include <rocksdb/rate_limiter.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "node/make_part.h"
#include "shard/replica/replica.h"

namespace flotilla {
namespace {

constexpr std::int64_t kUnlimitedBytesPerSecond = std::int64_t{1} << 40;
// An election timeout is this many ticks, so that timeouts differ between nodes.
constexpr int kTicksPerElectionTimeout = 15;

Duration TickOf(const NodeOptions& options) {
  return std::max<Duration>(options.election_timeout / kTicksPerElectionTimeout,
                            std::chrono::milliseconds(1));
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

}  // namespace

NodeHosting::NodeHosting(NodeCore* core, bool log_was_empty, Callbacks callbacks)
    : core_(core), callbacks_(std::move(callbacks)) {
  MakeOpener(log_was_empty);
  MakeUpkeep();
}

void NodeHosting::MakeOpener(bool log_was_empty) {
  kv::StoreOptions store = core_->options().store;
  store.inline_background_work = core_->world().inline_background_work;
  Replica::World replica;
  replica.executor = core_->world().executor;
  replica.clock = &core_->oracle()->store_clock();
  replica.host = callbacks_.replica_host;
  replica.logger = core_->world().logger;
  replica.timestamps = &core_->oracle()->client();
  replica.group.executor = core_->world().executor;
  replica.group.clock = core_->world().clock;
  replica.group.log = core_->storage()->log();
  replica.group.transport = core_->world().transport;
  replica.group.catch_up = core_->storage()->catch_up();
  replica.group.snapshots = core_->snapshots();
  replica.group.logger = core_->world().logger;
  MakePart(opener_,
           {.store = std::move(store),
            .group = CommonGroupOptions(core_->options(), core_->world().seed),
            .log_was_empty = log_was_empty,
            .check_room = core_->options().capacity.check_room},
           {.replica = std::move(replica),
            .data = core_->storage()->data(),
            .monitor = core_->storage()->monitor(),
            .resources = core_->storage()->resources(),
            .identity = core_->storage()->identity(),
            .lifecycle = core_->lifecycle(),
            .replicas = core_->replicas(),
            .directory = core_->directory()->copy(),
            .on_split = [this](GroupId parent,
                               GroupId child) { provisioner_->OpenChild(parent, child); },
            .on_open = std::bind_front(&NodeHosting::OnOpened, this)});
}

void NodeHosting::MakeUpkeep() {
  claims_ = std::make_unique<GroupClaims>(core_->world().clock, core_->replicas());
  const auto on_child_opened = [this] {
    ticker_->CollectAwakened();
    callbacks_.on_child_opened();
  };
  MakePart(provisioner_, core_->options().election_timeout,
           {.executor = core_->world().executor,
            .clock = core_->world().clock,
            .control = core_->control(),
            .disk = core_->storage()->disk(),
            .log = core_->storage()->log(),
            .data = core_->storage()->data(),
            .identity = core_->storage()->identity(),
            .lifecycle = core_->lifecycle(),
            .directory = core_->directory()->copy(),
            .replicas = core_->replicas(),
            .claims = claims_.get(),
            .opener = opener_.get(),
            .logger = core_->world().logger,
            .on_child_opened = on_child_opened});
  MakePart(remover_, {.disk = core_->storage()->disk(),
                      .log = core_->storage()->log(),
                      .snapshots = core_->snapshots(),
                      .data = core_->storage()->data(),
                      .monitor = core_->storage()->monitor(),
                      .lost_writes = core_->storage()->lost_writes(),
                      .identity = core_->storage()->identity(),
                      .lifecycle = core_->lifecycle(),
                      .directory = core_->directory()->copy(),
                      .replicas = core_->replicas(),
                      .claims = claims_.get(),
                      .deferred = &provisioner_->deferred(),
                      .logger = core_->world().logger,
                      .on_retired = [this](GroupId group) { OnRetired(group); },
                      .paused = std::bind_front(&NodeCore::PausedByRecovery, core_)});
  MakePart(
      ticker_,
      {.tick = TickOf(core_->options()), .election_timeout = core_->options().election_timeout},
      {.clock = core_->world().clock,
       .control = core_->control(),
       .lifecycle = core_->lifecycle(),
       .directory = core_->directory()->copy(),
       .replicas = core_->replicas(),
       .on_tick = callbacks_.on_tick,
       .housekeep = callbacks_.housekeep,
       .check_resources = [this] { resources_->Check(); }});
  MakePart(resources_,
           {.data_directory = core_->options().data_directory,
            .slow_disk_after = core_->options().slow_disk_after,
            .disk_reserve_bytes = core_->options().disk_reserve_bytes,
            .write_buffer_bytes = core_->options().write_buffer_bytes},
           {.clock = core_->world().clock,
            .control = core_->control(),
            .log = core_->storage()->log(),
            .data = core_->storage()->data(),
            .resources = core_->storage()->resources(),
            .directory = core_->directory()->copy(),
            .identity = core_->storage()->identity(),
            .lifecycle = core_->lifecycle(),
            .replicas = core_->replicas(),
            .peers = core_->peer_transport(),
            .logger = core_->world().logger,
            .gossip = [this] { return core_->GossipView(); }});
  MakePart(
      dispatcher_,
      {.calls = core_->calls(),
       .replicas = core_->replicas(),
       .on_unknown_group = [this](GroupId group) { provisioner_->OnMessageForUnknownGroup(group); },
       .on_unreachable = [this](NodeId node) { core_->router()->OnUnreachable(node); }});
}

void NodeHosting::Stop() {
  const std::vector<std::shared_ptr<Replica>> replicas = core_->replicas()->RetireAll();
  ticker_->ForgetAll();
  // A vacuum's last compaction need not be throttled.
  if (const auto& limiter = core_->storage()->resources()->rate_limiter) {
    limiter->SetBytesPerSecond(kUnlimitedBytesPerSecond);
  }
  for (const std::shared_ptr<Replica>& replica : replicas) replica->Stop();
}

Status NodeHosting::OpenFounded(const FoundedGroup& founded) {
  if (core_->replicas()->Contains(founded.group)) return absl::OkStatus();
  return opener_->Open(founded.group, AsRecovered(founded));
}

bool NodeHosting::IsOpening() const {
  return !provisioner_->deferred().empty() || !claims_->PendingChildren().empty();
}

void NodeHosting::OnDirectoryChange() {
  provisioner_->FoundNewShards();
  remover_->RemoveStale(/*force=*/false);
}

void NodeHosting::Reconcile(bool full) {
  provisioner_->RetryPending();
  remover_->RemoveStale(full);
}

void NodeHosting::OnOpened(const std::shared_ptr<Replica>& replica) {
  resources_->ApplySpaceLimit(*replica);
  if (!core_->replicas()->Add(replica)) return;
  remover_->OnReplicaAdded();
  ticker_->OnAwake(replica->id());
}

void NodeHosting::OnRetired(GroupId group) {
  ticker_->Forget(group);
  callbacks_.on_retired(group);
}

}  // namespace flotilla
