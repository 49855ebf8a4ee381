#include "shard/replica/hosting/replica_opener.h"

#include <rocksdb/file_system.h>
#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <mutex>
#include <set>
#include <utility>
#include <vector>

#include "raft/snapshot_transfer.h"
#include "shard/datadir/disk_work.h"
#include "shard/directory/codec.h"

namespace flotilla {
namespace {

// How far a follower that serves no reads may lag behind the commit index.
constexpr Duration kLateApply = std::chrono::milliseconds(50);

}  // namespace

Status AnnotateWithGroup(const Status& status, GroupId group) {
  return Annotate(status, fmt::format("group {}", group.value()));
}

ReplicaOpener::ReplicaOpener(Options options, World world)
    : options_(std::move(options)), world_(std::move(world)) {}

Status ReplicaOpener::Open(GroupId group, const raft::RecoveredGroup& logged) {
  RETURN_IF_ERROR(world_.data->MakeGroup(group));
  ASSIGN_OR_RETURN(std::unique_ptr<kv::Store> store,
                   kv::Store::Open(StoreOptionsFor(group), *world_.resources));
  // The files of any snapshot that was received earlier are gone.
  world_.replica.group.snapshots->Discard(group);
  if (options_.log_was_empty && store->applied() > raft::Index(0)) {
    return LostLogError(*world_.data, world_.identity->node());
  }
  bool reset_log = false;
  const StatusOr<raft::RestoredState> restored = raft::Reconcile(group, logged, *store, reset_log);
  if (!restored.ok()) return Annotate(restored.status(), world_.data->group(group));
  if (reset_log) {
    raft::LogWrite write;
    write.group = group;
    write.reset_to = std::pair(restored->snapshot.index, restored->snapshot.term);
    write.hard_state = restored->hard_state;
    RETURN_IF_ERROR(world_.replica.group.log->Append(std::move(write), [](const Status&) {}));
  }
  Replica::World world = world_.replica;
  if (group == kDirectoryGroup) world.timestamps = nullptr;
  world_.monitor->AddGroup(group, world_.data->group(group));
  world_.on_open(
      std::make_shared<Replica>(GroupOptionsFor(group), world, std::move(store), *restored));
  return absl::OkStatus();
}

Status ReplicaOpener::OpenIfRoom(GroupId group, const raft::RecoveredGroup& logged) {
  const std::size_t others = opening_++;
  Status status = group > kFirstDataGroup ? CheckRoom(others) : absl::OkStatus();
  if (status.ok()) status = Open(group, logged);
  --opening_;
  return status;
}

Status ReplicaOpener::OpenAll(const std::map<GroupId, raft::RecoveredGroup>& groups,
                              DeferredGroups& deferred) {
  std::mutex mutex;  // guards the four variables below
  auto next = groups.begin();
  Status failed;
  Status no_room;
  std::set<GroupId> postponed;
  const auto work = [&] {
    std::unique_lock lock(mutex);
    while (next != groups.end() && failed.ok()) {
      const auto& [group, logged] = *next++;
      Status opened = no_room;  // The oldest groups get the room, so all nodes choose alike.
      lock.unlock();
      if (opened.ok()) opened = OpenIfRoom(group, logged);
      lock.lock();
      const bool lacks_room = ReasonOf(opened) == Reason::kOverloaded || IsOutOfDescriptors(opened);
      if (lacks_room && group != kDirectoryGroup) {
        no_room = opened;
        postponed.insert(group);
      } else if (failed.ok()) {
        failed = AnnotateWithGroup(opened, group);
      }
    }
  };
  if (options_.store.inline_background_work) {
    work();
  } else {
    std::vector<std::unique_ptr<Strand>> workers;
    for (std::size_t i = 0; i < std::min(kParallelism, groups.size()); ++i) {
      workers.push_back(world_.replica.executor->NewBlockingStrand("open"));
      workers.back()->Post(work);
    }
    workers.clear();  // waits for them
  }
  RETURN_IF_ERROR(failed);
  for (const GroupId group : postponed) {
    RETURN_IF_ERROR(AnnotateWithGroup(DeferUnlessFrozen(group, groups.at(group), deferred), group));
  }
  if (!deferred.empty()) {
    world_.replica.logger->error("{} of {} replicas stay closed until resources are available: {}",
                                 deferred.size(), groups.size(), MessageOf(no_room));
  }
  return absl::OkStatus();
}

Status ReplicaOpener::CheckRoom(std::size_t opening) const {
  if (!options_.check_room) return absl::OkStatus();
  return options_.check_room(world_.replicas->CountWithRetired(), opening);
}

// An open neighbour may apply a merge with a frozen group at any time, and cannot wait for it.
Status ReplicaOpener::DeferUnlessFrozen(GroupId group, const raft::RecoveredGroup& logged,
                                        DeferredGroups& deferred) {
  if (world_.data->files().FileExists(world_.data->group(group), {}, nullptr).ok()) {
    StatusOr<std::unique_ptr<kv::Store>> store =
        kv::Store::Open(StoreOptionsFor(group), *world_.resources);
    if (!store.ok() && !IsOutOfDescriptors(store.status())) return store.status();
    if (store.ok() && (*store)->range().frozen) {
      store->reset();
      return Open(group, logged);
    }
  }
  deferred.Add(group, logged);
  return absl::OkStatus();
}

kv::StoreOptions ReplicaOpener::StoreOptionsFor(GroupId group) const {
  kv::StoreOptions options = options_.store;
  options.directory = world_.data->group(group);
  options.group = group;
  options.directory_of = [data = world_.data](GroupId other) { return data->group(other); };
  options.on_split = [this, group](GroupId child) { world_.on_split(group, child); };
  options.self = world_.identity->node();
  options.store_of = [this](GroupId other) { return StoreOf(other); };
  if (group == kDirectoryGroup) {
    options.listener = world_.directory;
    options.followed = kDirectoryKeyspace;
  } else {
    options.retention_ms = kv::kKeepAll;  // until its keyspace is known
  }
  return options;
}

raft::GroupOptions ReplicaOpener::GroupOptionsFor(GroupId group) const {
  const Identity identity = world_.identity->Get();
  raft::GroupOptions options = options_.group;
  options.group = group;
  // Every node routes by its copy of the directory, so that group applies without delay.
  if (group != kDirectoryGroup) {
    options.late_apply_ticks =
        static_cast<std::uint64_t>(std::max<Duration::rep>(1, kLateApply / options.tick));
  }
  options.core.self = identity.node;
  options.core.seed ^=
      (identity.node.value() * 0x9e3779b97f4a7c15ull) ^ group.value() ^ identity.uuid.value();
  return options;
}

std::shared_ptr<kv::Store> ReplicaOpener::StoreOf(GroupId group) const {
  std::shared_ptr<Replica> replica = world_.replicas->Find(group);
  // A stopping node retires all replicas, while one of them may still be applying a merge.
  if (!replica && world_.lifecycle->stopping()) replica = world_.replicas->FindRetired(group);
  return replica ? std::shared_ptr<kv::Store>(replica, &replica->store()) : nullptr;
}

}  // namespace flotilla
