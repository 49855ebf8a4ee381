#include "shard/datadir/log_owner.h"

#include <spdlog/fmt/fmt.h>

#include <optional>
#include <utility>

#include "flotilla/internal/node.pb.h"
#include "shard/datadir/small_file.h"

namespace flotilla {

LogOwner::LogOwner(const DataDirectory* directory, raft::StampFile stamp_file)
    : directory_(directory), stamp_file_(std::move(stamp_file)) {}

std::string LogOwner::FileId(const std::string& path) const {
  if (!stamp_file_) return "";
  const StatusOr<raft::FileStamp> stamp = stamp_file_(path);
  return stamp.ok() ? fmt::format("{}:{}", stamp->device, stamp->inode) : "";
}

Status LogOwner::Check(const Identity& identity, std::string_view fork) const {
  const std::string wal = directory_->wal();
  ASSIGN_OR_RETURN(const std::optional<std::string> bytes,
                   ReadSmallFile(directory_->files(), wal, DataDirectory::kLogOwnerFile));
  const std::optional<std::string_view> body = bytes ? WithoutChecksum(*bytes) : std::nullopt;
  internal::LogOwnerRecord record;
  if (!body || !record.ParseFromString(std::string(*body))) return absl::OkStatus();

  const auto foreign = [&](std::string_view whose) {
    return Error(
        Reason::kDataDamaged,
        fmt::format("{} holds the log of {}: mount or link this node's own log there", wal, whose));
  };
  if (NodeUuid(record.uuid()) != identity.uuid) return foreign("another node");
  Identity owner = identity;
  owner.cluster = ClusterId(record.cluster_id());
  if (owner.cluster == identity.cluster) return absl::OkStatus();
  if (owner.cluster && (fork.empty() || Forked(owner, fork).cluster != identity.cluster)) {
    return foreign(
        "another node, from a fork of this cluster or from the cluster it was forked from");
  }
  const bool shared = !record.wal_id().empty() && record.wal_id() == FileId(wal) &&
                      record.data_id() != FileId(directory_->path());
  if (fork.empty() || !shared) return absl::OkStatus();
  return Error(
      Reason::kBadRequest,
      fmt::format("{} points to the log of the original node, which a fork would destroy: copy the "
                  "log too (`cp -aL` follows links), and mount or link the copy there",
                  wal));
}

Status LogOwner::Mark(const Identity& identity) const {
  internal::LogOwnerRecord record;
  record.set_uuid(identity.uuid.value());
  record.set_cluster_id(identity.cluster.value());
  record.set_wal_id(FileId(directory_->wal()));
  record.set_data_id(FileId(directory_->path()));
  return ReplaceSmallFile(directory_->files(), directory_->wal(), DataDirectory::kLogOwnerFile,
                          WithChecksum(record.SerializeAsString()));
}

}  // namespace flotilla
