#include "server/v1/codec/keyspace_names.h"

#include <spdlog/fmt/fmt.h>

#include <optional>

#include "shard/api/leases.h"

namespace flotilla {

StatusOr<kv::KeyspaceId> KeyspaceNames::Find(const std::string& name) {
  if (id_ && name == name_) return id_;
  const std::optional<kv::KeyspaceId> found = gateway_->FindKeyspace(name);
  if (found) {
    name_ = name;
    id_ = *found;
    return id_;
  }
  if (name == kLeaseKeyspaceName) {
    return Error(Reason::kBadRequest,
                 "the keys of @leases belong to the cluster: see `kvctl lease list` instead");
  }
  if (gateway_->AwaitsReplacement(name))
    return Error(Reason::kNotReady, "the keyspace is being replaced: try again");
  // Only a restore hides `default`, also if its job has ended since the lookup above.
  if (const std::uint64_t job = gateway_->FindRestoreJob(name);
      job != 0 || name.empty() || name == "default") {
    return Error(
        Reason::kKeyspaceNotFound,
        fmt::format("keyspace {} is being restored: wait for its job, see `kvctl job list`",
                    name.empty() ? "default" : name),
        job == 0 ? ErrorMetadata() : ErrorMetadata{{"job", std::to_string(job)}});
  }
  constexpr std::size_t kShown = 128;
  return Error(Reason::kKeyspaceNotFound,
               (name.size() <= kShown
                    ? fmt::format("there is no keyspace {}", name)
                    : fmt::format("there is no keyspace with a name of {} bytes", name.size())) +
                   ": create it, or run `kvctl keyspace list` to see the keyspaces");
}

StatusOr<kv::KeyspaceId> KeyspaceNames::Admit(const std::string& name) {
  ASSIGN_OR_RETURN(const kv::KeyspaceId id, Find(name));
  if (id == unmetered_) return id;
  KeyspaceMeters& meters = gateway_->meters();
  if (!meters.IsMetered(id)) return unmetered_ = id;
  const Status counted = meters.CountRequest(id);
  if (counted.ok()) return id;
  meters.CountRefusal(id);
  return counted;
}

}  // namespace flotilla
