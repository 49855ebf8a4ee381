#include "cmd/kvctl/transfer/etcd_keyspace.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/revisions.h"
#include "cmd/kvctl/transfer/transfer_support.h"

namespace flotilla::kvctl {
namespace {

using EtcdDirectory = v1::Directory::Stub;

// The revisions of a source that is Flotilla grow with its clock, so a new keyspace leads by a
// minute.
constexpr auto kEtcdRevisionLead = static_cast<std::int64_t>(60'000 * kRevisionsPerMs);
// A little below the server's limit, so that a refusal comes before any change.
constexpr std::int64_t kEtcdSourceRevisionMax = kStartRevisionMax - kEtcdRevisionLead;
// Any call to the etcd API creates a missing keyspace, which may then have to be dropped again.
constexpr int kEtcdKeyspaceAttempts = 10;
constexpr Duration kEtcdDropPollInterval = std::chrono::milliseconds(10);

}  // namespace

StatusOr<std::optional<v1::Keyspace>> EtcdKeyspace::Find() {
  v1::ListKeyspacesRequest request;
  request.set_name(name());
  const auto found = admin_.Directory(&EtcdDirectory::ListKeyspaces, request);
  if (ReasonOf(found.status()) == Reason::kKeyspaceNotFound) return std::nullopt;
  RETURN_IF_ERROR(found.status());
  return found->keyspaces(0);
}

Status EtcdKeyspace::Check() {
  ASSIGN_OR_RETURN(found_, Find());
  ASSIGN_OR_RETURN(const Timestamp now, FetchClusterTimestamp(session_));
  // The source is read second, so that a keyspace that passes is ahead of it and stays so.
  ASSIGN_OR_RETURN(floor_, source_.Revision());
  // The saved keyspace may have served clients long after its snapshot.
  if (source_origin_) floor_ = std::max(floor_, Revisions(source_origin_).Of(now) - 1);
  if (floor_ > kEtcdSourceRevisionMax) {
    return Error(Reason::kConditionFailed,
                 fmt::format("the source's revision {} is too high: Flotilla's revisions must "
                             "continue above it, and stay below 2^53",
                             floor_));
  }
  if (!found_) {
    revision_ = std::max(kFirstRevision, floor_ + 1);
    return absl::OkStatus();
  }
  revision_ = Revisions(Timestamp(found_->revision_origin())).Of(now);
  return CheckUsable(*found_);
}

Status EtcdKeyspace::CheckUsable(const v1::Keyspace& keyspace) {
  if (keyspace.revision_origin() == 0) {
    return Error(Reason::kBadRequest,
                 fmt::format("keyspace {} has no revisions: import into a new keyspace, or one "
                             "from `kvctl keyspace create --revisions`",
                             name()));
  }
  if (keyspace.own_leases() && keyspace.lease_id_mask() == 0)
    return Error(Reason::kPermissionDenied, "an import into a tenant needs the role admin");
  if (replace_) return absl::OkStatus();
  ASSIGN_OR_RETURN(const auto client, client::Client::Create(options_));
  client::Scanner scanner = client->Scan({.keys_only = true, .limit = 1});
  if (!scanner.Next()) return scanner.status();
  return Error(Reason::kConditionFailed,
               fmt::format("keyspace {} is not empty: add --replace to overwrite it and to "
                           "delete the keys that etcd does not have",
                           name()));
}

Status EtcdKeyspace::Prepare() {
  for (int attempt = 0; !exists() || is_too_low(); ++attempt) {
    if (attempt == kEtcdKeyspaceAttempts) {
      return Error(Reason::kConditionFailed,
                   fmt::format("keyspace {} keeps being created with revisions that are too low: "
                               "stop the clients of this cluster's etcd API",
                               name()));
    }
    if (found_) {
      if (attempt == 0) RETURN_IF_ERROR(CopySettings(*found_));
      RETURN_IF_ERROR(Drop(found_->id()));
    } else if (attempt == 0) {
      session_.Note(fmt::format("there is no keyspace {}: creating it", name()));
    }
    const Status created = Create();
    if (ReasonOf(created) != Reason::kKeyspaceExists) RETURN_IF_ERROR(created);
    RETURN_IF_ERROR(Check());
    if (created.ok() && is_too_low()) {
      return Error(Reason::kVersionMismatch,
                   fmt::format("this cluster's release cannot continue above revision {}: upgrade "
                               "the cluster",
                               floor_));
    }
  }
  return absl::OkStatus();
}

Status EtcdKeyspace::CopySettings(const v1::Keyspace& keyspace) {
  create_.set_replicas(keyspace.replicas());
  create_.set_learners(keyspace.learners());
  *create_.mutable_apart() = keyspace.apart();
  *create_.mutable_require() = keyspace.require();
  *create_.mutable_retention() = keyspace.retention();
  if (keyspace.has_quota()) *create_.mutable_quota() = keyspace.quota();
  if (keyspace.shards_min() <= 1) return absl::OkStatus();
  // It was split when it was created.
  v1::ListShardsRequest request;
  request.set_keyspace(name());
  ASSIGN_OR_RETURN(const auto listed, admin_.Directory(&EtcdDirectory::ListShards, request));
  for (const v1::Shard& shard : listed.shards()) {
    if (!shard.start().empty()) create_.add_split_keys(shard.start());
  }
  return absl::OkStatus();
}

Status EtcdKeyspace::Drop(std::uint32_t id) {
  session_.Note(fmt::format(
      "keyspace {} is at revision {}, but must continue above {}: dropping it and creating it "
      "again with the same settings",
      name(), revision_, floor_));
  v1::DropKeyspaceRequest drop;
  drop.set_name(name());
  RETURN_IF_ERROR(admin_.Directory(&EtcdDirectory::DropKeyspace, drop).status());
  for (const MonoTime deadline = client::MonotonicNow() + options_.timeout;;) {
    ASSIGN_OR_RETURN(const auto present, Find());
    if (!present || present->id() != id) return absl::OkStatus();
    if (client::MonotonicNow() >= deadline) {
      return Error(Reason::kShardBusy, fmt::format("keyspace {} is still being dropped", name()));
    }
    client::PauseUntil(client::MonotonicNow() + kEtcdDropPollInterval, {});
  }
}

Status EtcdKeyspace::Create() {
  create_.set_name(name());
  create_.set_revisions(true);
  if (floor_ + kEtcdRevisionLead >= kFirstRevision) {
    create_.set_min_revision(floor_ + kEtcdRevisionLead);
  }
  ASSIGN_OR_RETURN(const auto created, admin_.Directory(&EtcdDirectory::CreateKeyspace, create_));
  if (created.keyspace().revision_origin() != 0) return absl::OkStatus();
  return Error(Reason::kVersionMismatch,
               fmt::format("this cluster's release has no revisions: drop the new keyspace {}, and "
                           "upgrade the cluster",
                           name()));
}

}  // namespace flotilla::kvctl
