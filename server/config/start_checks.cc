#include "server/config/start_checks.h"

#include <fmt/format.h>
#include <rocksdb/file_system.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdint>
#include <cstring>
#include <vector>

#include "server/net/listening_sockets.h"
#include "shard/datadir/identity.h"
#include "shard/peers/incarnation_file.h"

namespace flotilla {
namespace {

enum class StoredCluster : std::uint8_t {
  kNone,     // The directory is new or unreadable.
  kOneNode,  // The node bootstrapped a cluster alone and has never had a peer.
  kOther,
};

StoredCluster ReadStoredCluster(rocksdb::FileSystem& files, const std::string& directory) {
  const std::optional<Identity> identity = LoadIdentity(files, directory).value_or(std::nullopt);
  if (!identity || !identity->member()) return StoredCluster::kNone;
  if (!identity->founding || identity->founding->members.records.size() != 1) {
    return StoredCluster::kOther;
  }
  const StatusOr<IncarnationState> state = LoadIncarnations(files, directory, *identity);
  if (!state.ok()) return StoredCluster::kNone;
  // Release 0.1.0 records neither starts nor peers, so its cluster may have grown.
  const bool alone = !state->lineage.starts.empty() && state->witnesses.empty();
  return alone ? StoredCluster::kOneNode : StoredCluster::kOther;
}

Status CheckPortIsFree(const std::string& address,
                       std::string_view options = "--listen and --http-listen") {
  const StatusOr<std::vector<int>> sockets = OpenListeningSockets(address);
  if (!sockets.ok()) {
    return Error(Reason::kBadRequest,
                 fmt::format("cannot listen on {}: {}. If another kvd is running, use it or stop "
                             "it; otherwise choose other addresses with {}",
                             address, MessageOf(sockets.status()), options));
  }
  for (const int socket : *sockets) close(socket);
  return absl::OkStatus();
}

}  // namespace

bool HoldsMember(const std::string& directory) {
  if (directory.empty()) return false;
  const StatusOr<std::optional<Identity>> identity =
      LoadIdentity(*rocksdb::FileSystem::Default(), directory);
  if (identity.ok()) return identity->has_value() && (*identity)->member();
  const Reason reason = ReasonOf(identity.status());
  return reason == Reason::kDataDamaged || reason == Reason::kVersionMismatch;
}

bool HoldsEtcdData(const std::string& directory) {
  return !directory.empty() && (access((directory + "/member").c_str(), F_OK) == 0 ||
                                access((directory + "/snap/db").c_str(), F_OK) == 0);
}

mode_t UmaskFor(const std::string& directory) {
  constexpr mode_t kOthers = S_IRWXG | S_IRWXO;
  struct stat identity{};
  if (stat((directory + "/IDENTITY").c_str(), &identity) != 0) return kOthers;
  return ((identity.st_mode & S_IRGRP) == 0 ? S_IRWXG : 0) |
         ((identity.st_mode & S_IROTH) == 0 ? S_IRWXO : 0);
}

Status CheckDevStart(rocksdb::FileSystem& files, const Config& config) {
  if (ReadStoredCluster(files, config.data_dir) == StoredCluster::kOther) {
    return Error(Reason::kBadRequest,
                 fmt::format("--dev runs a one-node cluster, but {} belongs to a cluster that may "
                             "have other nodes; nothing was changed. Choose another --data-dir, or "
                             "start this node with its usual options and without --dev",
                             config.data_dir));
  }
  // The node binds its ports after it has created the data directory. Trying them first avoids
  // leaving a new directory behind in the user's working directory.
  RETURN_IF_ERROR(CheckPortIsFree(config.listen));
  for (const EtcdAddress& one : config.etcd.listen) {
    RETURN_IF_ERROR(CheckPortIsFree(one.address, "--etcd-listen"));
  }
  return config.http_listen.empty() ? Status() : CheckPortIsFree(config.http_listen);
}

std::optional<std::string> IgnoredBootstrapWarning(rocksdb::FileSystem& files,
                                                   const Config& config) {
  if (config.bootstrap_expect <= 1 ||
      ReadStoredCluster(files, config.data_dir) != StoredCluster::kOneNode) {
    return std::nullopt;
  }
  return fmt::format(
      "--bootstrap-expect {} is ignored because {} already holds a one-node cluster. Nodes with an "
      "empty data directory will join it. Clusters cannot be merged: if other nodes have also run "
      "alone, stop them and empty their data directories, which deletes their keys",
      config.bootstrap_expect, config.data_dir);
}

Status WithOwnershipAdvice(const Status& status, const std::string& directory) {
  // RocksDB gives the cause only as text. Errors about the directory itself have the remedy.
  const std::string_view message = MessageOf(status);
  if (!message.ends_with(std::strerror(EACCES))) return status;
  return Error(ReasonOf(status),
               fmt::format("{}: make uid {} the owner of everything in {} (`chown -R`); another "
                           "user may have run kvd there",
                           message, geteuid(), directory));
}

}  // namespace flotilla
