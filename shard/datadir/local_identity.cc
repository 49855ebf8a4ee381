#include "shard/datadir/local_identity.h"

#include <spdlog/fmt/fmt.h>

#include <optional>

#include "shard/datadir/log_owner.h"

namespace flotilla {
namespace {

// If there is a log, checks that it belongs to `identity`, and locks it.
Status CheckAndLockLog(DataDirectory& directory, const OpenIdentityOptions& options,
                       const Identity& identity) {
  ASSIGN_OR_RETURN(const bool has_log, directory.HasLog());
  if (!has_log) return absl::OkStatus();
  RETURN_IF_ERROR(LogOwner(&directory, options.stamp_file).Check(identity, options.fork_cluster));
  return directory.LockLog();
}

StatusOr<Identity> ForkIdentity(DataDirectory& directory, const OpenIdentityOptions& options,
                                const std::optional<Identity>& identity, spdlog::logger& logger) {
  if (!identity || !identity->member()) {
    return Error(Reason::kBadRequest,
                 fmt::format("--fork-cluster needs the data of a member, and {} has none: copy the "
                             "data there, or start a new node without that option",
                             directory.path()));
  }
  Identity forked = Forked(*identity, options.fork_cluster);
  if (forked == *identity) return forked;
  RETURN_IF_ERROR(CheckAndLockLog(directory, options, forked));
  RETURN_IF_ERROR(directory.StoreIdentity(forked));
  logger.warn("node {} has left cluster {:016x} and now belongs to its fork {:016x}",
              forked.node.value(), identity->cluster.value(), forked.cluster.value());
  return forked;
}

// The identity is the first file that a node writes, so a directory without one must have no data.
StatusOr<Identity> CreateIdentity(const DataDirectory& directory, Random& random) {
  ASSIGN_OR_RETURN(const bool has_log, directory.HasLog());
  if (has_log) {
    return Error(
        Reason::kDataDamaged,
        fmt::format(
            "{}/IDENTITY is missing, but {} holds a node's log: restore the file; or remove that "
            "node from the cluster, empty {} and let it join again as a new node",
            directory.path(), directory.wal(), directory.path()));
  }
  ASSIGN_OR_RETURN(const bool has_groups, directory.HasGroupFiles());
  if (has_groups) {
    return Error(
        Reason::kDataDamaged,
        fmt::format("{} is not a node's data directory, but {} contains files that a new node "
                    "would delete: choose another --data-dir, or empty this one",
                    directory.path(), directory.groups()));
  }
  Identity identity;
  identity.uuid = NodeUuid(random.Next() | 1);
  RETURN_IF_ERROR(directory.StoreIdentity(identity));
  return identity;
}

}  // namespace

Identity LocalIdentity::Get() const {
  const MutexLock lock(mutex_);
  return identity_;
}

void LocalIdentity::Set(const Identity& identity) {
  const MutexLock lock(mutex_);
  identity_ = identity;
  node_.store(identity.node.value());
}

ClusterVersion LocalIdentity::cluster_version() const {
  const MutexLock lock(mutex_);
  return identity_.cluster_version;
}

StatusOr<Identity> OpenIdentity(DataDirectory& directory, const OpenIdentityOptions& options,
                                Random& random, spdlog::logger& logger) {
  ASSIGN_OR_RETURN(std::optional<Identity> identity,
                   LoadIdentity(directory.files(), directory.path(), options.newest_version));
  if (!options.fork_cluster.empty()) {
    ASSIGN_OR_RETURN(identity, ForkIdentity(directory, options, identity, logger));
  }
  if (identity) {
    RETURN_IF_ERROR(CheckAndLockLog(directory, options, *identity));
  } else {
    ASSIGN_OR_RETURN(identity, CreateIdentity(directory, random));
  }
  if (identity->member()) {
    ASSIGN_OR_RETURN(const bool has_log, directory.HasLog());
    if (!has_log) return LostLogError(directory, identity->node);
  } else {
    // Any other file was written before the node had told a peer that it founded the cluster.
    RETURN_IF_ERROR(directory.RemoveUnfounded());
  }
  return *identity;
}

Status LostLogError(const DataDirectory& directory, NodeId node) {
  return Error(Reason::kDataDamaged,
               fmt::format("{} is missing or empty, but this is node {} of a cluster. If the log "
                           "has its own disk, mount it and start again. Otherwise, because a node "
                           "that lost its log must not vote again, remove it from the cluster "
                           "(`kvctl member remove {}`), empty {} and let it join again",
                           directory.wal(), node.value(), node.value(), directory.path()));
}

}  // namespace flotilla
