#include "node/backup/restore_users.h"

#include <fmt/ranges.h>

#include <set>
#include <utility>

#include "archive/catalog_reader.h"
#include "node/auth/policy_edits.h"

namespace flotilla {

Task<Status> RestoreUsers(ClusterAccess* cluster, BackupOperation* operation,
                          RestoreRequest request) {
  if (!request.keyspace.empty() || !request.into.empty() || request.lost ||
      request.ignore_placement) {
    co_return Error(Reason::kBadRequest, "--users restores no keyspace: combine it only with --at");
  }
  const std::vector<std::string> all;
  const StatusOr<archive::Catalog> catalog =
      co_await archive::ReadCatalogFor(operation->store(), all, request.timestamp);
  if (!catalog.ok()) co_return catalog.status();
  const StatusOr<archive::Manifest>* newest = nullptr;
  for (const auto& [timestamp, manifest] : catalog->backups) {
    if (request.timestamp && timestamp > request.timestamp) break;
    if (!manifest.ok() || !manifest->selective()) newest = &manifest;
  }
  if (newest != nullptr && !newest->ok()) co_return newest->status();
  if (newest == nullptr || !(*newest)->has_access()) {
    co_return Error(Reason::kBackupNotFound,
                    "the location has no backup of the whole cluster with users or roles");
  }
  const archive::Manifest& manifest = **newest;
  // An attempt after one with an unknown outcome may find nothing missing.
  std::set<std::string> added;
  const auto add = [&](auth::Policy& policy) {
    auto names = auth::AddMissing(policy, manifest.access());
    if (names.ok()) added.merge(*names);
    return names.status();
  };
  DirectoryEditor::Change change = [&](const DirectoryImage& image) {
    return auth::EditPolicy(image, add, request.policy_seed);
  };
  const Status edited = co_await cluster->Edit(operation, std::move(change));
  if (edited.ok()) {
    operation->Report(added.empty() ? "the cluster has all of the backup's users and roles"
                                    : fmt::format("added {}", fmt::join(added, ", ")));
  }
  operation->progress().timestamp = Timestamp(manifest.timestamp());
  operation->progress().complete = edited.ok();
  operation->Report();
  co_return edited;
}

}  // namespace flotilla
