#include "server/etcd/api/account_transfer.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "absl/strings/escaping.h"
#include "server/auth/node_names.h"
#include "server/auth/secrets.h"
#include "server/etcd/api/requests.h"

namespace flotilla::etcd::accounts {
namespace {

// It may name a user's role without having been added.
bool IsKnownRole(const std::vector<std::string>& roles, const std::string& name) {
  return name == kRootRole || std::ranges::binary_search(roles, name);
}

// These two return whether they have changed the policy.
StatusOr<bool> ImportRole(const authpb::Role& role, const std::string& keyspace, Policy& policy) {
  if (PermissionsOf(policy, role.name(), keyspace).ok()) return false;
  RETURN_IF_ERROR(AddRole(policy, role.name()));
  if (role.name() == kRootRole) return true;
  for (authpb::Permission permission : role.keypermission()) {
    // Older versions of etcd store these two, which mean all keys up to the end, and no key.
    if (permission.key().empty() && !permission.range_end().empty())
      permission.set_key(std::string(1, '\0'));
    if (permission.key().empty() || Span::Of(permission).empty()) continue;
    RETURN_IF_ERROR(GrantPermission(policy, role.name(), permission, keyspace));
  }
  return true;
}

// `roles` are those of the snapshot. etcd ignores a user's other roles.
StatusOr<bool> ImportUser(const authpb::User& user, const std::vector<std::string>& roles,
                          Policy& policy) {
  const bool is_root = user.name() == auth::kRootUser;
  const bool has_password = !user.options().no_password() && !user.password().empty();
  const internal::StoredUser* const existing = auth::FindUser(policy, user.name());
  const bool is_new = FindUser(policy, user.name()) == nullptr;
  if (!is_new && !(is_root && has_password && !existing->has_password())) return false;
  ASSIGN_OR_RETURN(internal::StoredUser* const stored,
                   is_new ? AddUser(policy, user.name()) : EditUser(policy, user.name()));
  if (has_password) {
    ASSIGN_OR_RETURN(*stored->mutable_password(), auth::AdoptBcryptHash(user.password()));
  }
  for (const std::string& role : user.roles()) {
    if (!IsKnownRole(roles, role)) continue;
    if (const auto* const own = auth::FindRole(policy, role); own != nullptr && own->tenant())
      return Error(Reason::kBadRequest, "a tenant has the name of one of its roles");
    RETURN_IF_ERROR(GrantRole(policy, user.name(), role));
  }
  return true;
}

void NoteImport(std::string_view kind, const std::string& name, const StatusOr<bool>& changed,
                ImportedAccounts& imported, std::vector<std::string>& refused) {
  constexpr std::size_t kShownBytesMax = 64;
  if (changed.ok()) {
    (*changed ? imported.added : imported.kept).insert(fmt::format("{} {}", kind, name));
  } else {
    refused.push_back(fmt::format("{} {} ({})", kind,
                                  absl::CHexEscape(name.substr(0, kShownBytesMax)),
                                  MessageOf(changed.status())));
  }
}

// A tenant's role and keyspace have its name.
bool IsTenant(const Policy& policy, const std::string& name) {
  const internal::StoredRole* const role = auth::FindRole(policy, name);
  return role != nullptr && role->tenant();
}

// gRPC limits the size of an error.
Status ImportRefusal(std::vector<std::string> refused) {
  constexpr std::size_t kShownRefusalsMax = 6;
  if (refused.size() > kShownRefusalsMax) {
    refused[kShownRefusalsMax] = fmt::format("{} more", refused.size() - kShownRefusalsMax);
    refused.resize(kShownRefusalsMax + 1);
  }
  return Error(Reason::kBadRequest,
               fmt::format("cannot import {}: change them in etcd, and save another snapshot",
                           fmt::join(refused, "; ")));
}

}  // namespace

archive::EtcdAccounts Export(const Policy& policy, const std::string& keyspace) {
  archive::EtcdAccounts accounts{.enabled = policy.enabled()};
  // Tenants have nothing to do with this keyspace.
  const auto is_tenant = [&](const std::string& name) { return IsTenant(policy, name); };
  std::vector<std::string> roles = RoleNames(policy);
  std::erase_if(roles, is_tenant);
  for (const std::string& name : roles) {
    authpb::Role& role = accounts.roles.emplace_back();
    role.set_name(name);
    const auto permissions = PermissionsOf(policy, name, keyspace);
    if (name == kRootRole || !permissions.ok()) continue;
    for (const authpb::Permission& one : *permissions) *role.add_keypermission() = one;
  }
  for (const std::string& name : UserNames(policy)) {
    const internal::StoredUser& stored = *FindUser(policy, name);
    if (std::ranges::any_of(stored.roles(), is_tenant)) continue;
    authpb::User& user = accounts.users.emplace_back();
    user.set_name(name);
    user.set_password(auth::BcryptHashOf(stored.password()).value_or(""));
    user.mutable_options()->set_no_password(!stored.has_password());
    for (const std::string& role : RolesOf(stored)) {
      if (IsKnownRole(roles, role)) user.add_roles(role);
    }
  }
  return accounts;
}

StatusOr<ImportedAccounts> Import(const v1::ImportEtcdUsersRequest& request,
                                  const std::string& node_names, Policy& policy) {
  Status corrupt = Error(Reason::kBadRequest, "the record of a user or role is corrupt");
  if (request.keyspace().empty()) return Error(Reason::kBadRequest, "the keyspace is missing");
  if (IsTenant(policy, request.keyspace())) {
    return Error(Reason::kBadRequest,
                 fmt::format("{0} is a tenant, and imported users would belong to the whole "
                             "cluster: add its users with `kvctl user add NAME --role {0}`",
                             request.keyspace()));
  }
  if (request.ByteSizeLong() > auth::kPolicyBytesMax)
    return Error(Reason::kBadRequest, "users and roles may take 1 MiB in all");
  ImportedAccounts imported;
  std::vector<std::string> refused;
  std::vector<std::string> roles;
  for (const std::string& record : request.role_records()) {
    authpb::Role role;
    if (!role.ParseFromString(record)) return corrupt;
    const StatusOr<bool> changed = ImportRole(role, request.keyspace(), policy);
    NoteImport("role", role.name(), changed, imported, refused);
    if (changed.ok()) roles.push_back(role.name());
  }
  std::ranges::sort(roles);
  for (const std::string& record : request.user_records()) {
    authpb::User user;
    if (!user.ParseFromString(record)) return corrupt;
    const Status allowed = auth::CheckNotNodeName(node_names, user.name());
    NoteImport("user", user.name(), allowed.ok() ? ImportUser(user, roles, policy) : allowed,
               imported, refused);
  }
  if (!refused.empty()) return ImportRefusal(std::move(refused));
  return imported;
}

}  // namespace flotilla::etcd::accounts
