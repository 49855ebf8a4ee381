#include "cmd/kvctl/transfer/etcd_users.h"

#include <fmt/ranges.h>

#include <algorithm>

#include "cmd/kvctl/cluster/access_change.h"

namespace flotilla::kvctl {

Status ImportEtcdUsers(Session& session, const archive::EtcdSnapshot& snapshot,
                       const std::string& keyspace, bool dry_run) {
  v1::ImportEtcdUsersRequest request;
  request.set_keyspace(keyspace);
  request.set_dry_run(dry_run);
  for (const std::string_view user : snapshot.users) request.add_user_records(std::string(user));
  for (const std::string_view role : snapshot.roles) request.add_role_records(std::string(role));
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  ASSIGN_OR_RETURN(const v1::AuthStatus status, admin->Auth(&v1::Auth::Stub::GetAuthStatus, {}));
  ASSIGN_OR_RETURN(const auto result, admin->Auth(&v1::Auth::Stub::ImportEtcdUsers, request));
  if (!result.kept().empty()) {
    session.Warn(fmt::format("these exist already, and stay as they are: {}",
                             Escape(fmt::format("{}", fmt::join(result.kept(), ", ")))));
  }
  if (std::ranges::contains(result.added(), "user root")) {
    session.Warn(fmt::format("etcd's user root {} the whole cluster, with all its keyspaces",
                             dry_run ? "would administer" : "now administers"));
  }
  if (snapshot.auth_enabled && !status.enabled()) {
    session.Warn("authentication was on in etcd, and is off here: run `etcdctl auth enable`");
  }
  const auto list = [](const auto& names) {
    JsonArray array;
    for (const std::string& name : names) array.Add(JsonString(name));
    return array.str();
  };
  const std::string added = Escape(fmt::format("{}", fmt::join(result.added(), ", ")));
  Report(session,
         JsonObject()
             .Raw("added", list(result.added()))
             .Raw("kept", list(result.kept()))
             .Bool("dry_run", dry_run)
             .Raw("unconfirmed_nodes", WarnOfUnconfirmed(session, result.unsettled()).str()),
         fmt::format("{} {}", dry_run ? "would add" : "added",
                     added.empty() ? "no user or role" : added));
  return absl::OkStatus();
}

}  // namespace flotilla::kvctl
