#include "node/node_storage.h"

#include <rocksdb/env.h>

#include <string>
#include <utility>

#include "shard/datadir/log_owner.h"
#include "shard/peers/peer_verifier.h"

namespace flotilla {

NodeStorage::NodeStorage(const NodeOptions& options, const World& world, NodeLifecycle* lifecycle)
    : options_(options),
      world_(world),
      lifecycle_(lifecycle),
      disk_(world.executor->NewThreadStrand("disk")),
      catch_up_(world.executor->NewThreadStrand("catch-up")),
      monitor_(options.log.stamp_file) {}

StatusOr<NodeStorage::Recovered> NodeStorage::Open(Random& random) {
  const std::shared_ptr<rocksdb::FileSystem>& files = world_.env->GetFileSystem();
  ASSIGN_OR_RETURN(
      data_, DataDirectory::Open(files, options_.data_directory, options_.disk_reserve_bytes));
  const OpenIdentityOptions expected{.fork_cluster = options_.fork_cluster,
                                     .newest_version = options_.newest_cluster_version,
                                     .stamp_file = options_.log.stamp_file};
  ASSIGN_OR_RETURN(const Identity identity, OpenIdentity(*data_, expected, random, *world_.logger));
  identity_.Set(identity);
  ASSIGN_OR_RETURN(const IncarnationState incarnations,
                   LoadIncarnations(*files, data_->path(), identity));
  RETURN_IF_ERROR(recovery_.Load(*data_));
  ASSIGN_OR_RETURN(lost_writes_, LostWrites::Open(files, data_->lost_writes(), world_.logger));
  resources_ = kv::MakeStoreResources(
      world_.env, {.cache_bytes = options_.block_cache_bytes,
                   .write_buffer_bytes = options_.write_buffer_bytes,
                   .background_bytes_per_second_max = options_.background_bytes_per_second_max,
                   .cores = world_.cores,
                   .inline_background_work = world_.inline_background_work,
                   .logger = world_.logger});
  if (!world_.inline_background_work) {
    resources_.post_disk_read = [executor = world_.executor](std::function<void()> read) {
      executor->PostDiskRead(std::move(read));
    };
  }
  Recovered recovered;
  RETURN_IF_ERROR(OpenLog(recovered.log));
  // A founder's log is older than its identity. A node that joined may have received nothing yet.
  recovered.log_was_empty = identity.member() && recovered.log.segments_read == 0;
  if (recovered.log_was_empty && identity.founding) return LostLogError(*data_, identity.node);
  if (options_.newest_cluster_version >= kVerifiedPeersVersion) {
    const Lineage::Start start{.incarnation = raft::Incarnation(random.Next() | 1),
                               .log_position = log_->durable_position()};
    ASSIGN_OR_RETURN(recovered.incarnations, BeginIncarnation(*data_, incarnations, start));
  }
  lease_promise_ =
      std::make_unique<LeasePromise>(options_.leases ? options_.election_timeout : Duration(0),
                                     LeasePromise::World{.files = files,
                                                         .directory = data_->path(),
                                                         .clock = world_.clock,
                                                         .disk = disk_.get(),
                                                         .logger = world_.logger});
  return recovered;
}

Status NodeStorage::OpenLog(raft::LogRecovery& recovery) {
  raft::LogOptions options = options_.log;
  options.directory = data_->wal();
  options.direct_io = !world_.inline_background_work;
  raft::Log::World world;
  world.files = world_.env->GetFileSystem().get();
  world.clock = world_.clock;
  world.writer = world_.executor->NewThreadStrand("log");
  world.on_fatal = [this](const Status& status) { lifecycle_->Fatal(status); };
  ASSIGN_OR_RETURN(log_, raft::Log::Open(options, std::move(world), recovery));
  RETURN_IF_ERROR(data_->LockLog());
  // A node with a full disk must still start. The next start tries again.
  LogOwner(data_.get(), options_.log.stamp_file).Mark(identity_.Get()).IgnoreError();
  for (const std::string& path : {data_->path(), data_->wal(), data_->groups()}) monitor_.Add(path);
  return absl::OkStatus();
}

}  // namespace flotilla
