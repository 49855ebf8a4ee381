#include "server/etcd/api/accounts.h"

#include <algorithm>
#include <map>
#include <utility>

#include "server/etcd/api/errors.h"
#include "server/etcd/api/requests.h"

namespace flotilla::etcd::accounts {
namespace {

using internal::StoredGrant;
using internal::StoredRangeGrant;
using internal::StoredRole;
using internal::StoredUser;

constexpr char kStoredRolePrefix[] = "etcd:";
constexpr char kShownRolePrefix[] = "flotilla:";

std::string_view WithoutPrefix(std::string_view text, std::string_view prefix) {
  return text.substr(text.starts_with(prefix) ? prefix.size() : 0);
}

bool IsReservedRole(std::string_view name) {
  return name == kRootRole ||
         std::ranges::contains(auth::kBuiltInRoles, name, &auth::BuiltInRole::name);
}

// The role that holds the permissions. For `root` it only records that a client has added it.
std::string StoredRoleOf(const std::string& name) {
  if (IsReservedRole(name)) return kStoredRolePrefix + name;
  const std::string_view own = WithoutPrefix(name, kShownRolePrefix);
  return IsReservedRole(own) ? std::string(own) : name;
}

std::string GrantedRoleOf(const std::string& name) {
  return name == kRootRole ? std::string(auth::kAdminRole.name) : StoredRoleOf(name);
}

std::string ShownRoleOf(const std::string& stored) {
  if (stored == auth::kAdminRole.name) return std::string(kRootRole);
  if (IsReservedRole(stored)) return kShownRolePrefix + stored;
  const std::string_view own = WithoutPrefix(stored, kStoredRolePrefix);
  return IsReservedRole(own) ? std::string(own) : stored;
}

bool HasRootEntry(const Policy& policy) {
  return std::ranges::contains(policy.users(), auth::kRootUser, &StoredUser::name);
}

// etcd has no empty key, so its first key stands for the start of the keyspace.
auth::KeyRange RangeOf(const authpb::Permission& permission) {
  Span span = Span::Of(permission);
  if (span.start == std::string_view("\0", 1) && span.end.empty()) span.start.clear();
  return {std::move(span.start), std::move(span.end)};
}

auth::KeyRange RangeOf(const StoredGrant& grant) {
  return auth::KeyRange::OfPrefix(grant.prefix());
}
auth::KeyRange RangeOf(const StoredRangeGrant& grant) { return {grant.start(), grant.end()}; }

// Returns whether there were any.
bool EraseGrants(StoredRole& role, const auth::KeyRange& range, std::string_view keyspace) {
  const int before = role.grants_size() + role.ranges_size();
  const auto erase = [&](auto& grants) {
    const auto matches = [&](const auto& one) {
      return one.keyspace() == keyspace && RangeOf(one) == range;
    };
    grants.erase(std::remove_if(grants.begin(), grants.end(), matches), grants.end());
  };
  erase(*role.mutable_grants());
  erase(*role.mutable_ranges());
  return role.grants_size() + role.ranges_size() < before;
}

Status AddRangeOrPrefix(StoredRole& role, StoredGrant::Permission permission,
                        const auth::KeyRange& range, const std::string& keyspace) {
  const auto add = [&](auto grant) {
    grant.set_permission(permission);
    grant.set_keyspace(keyspace);
    return auth::AddGrant(role, grant);
  };
  StoredGrant prefix;
  prefix.set_prefix(range.start);
  if (RangeOf(prefix) == range) return add(prefix);
  StoredRangeGrant bounds;
  bounds.set_start(range.start);
  bounds.set_end(range.end);
  return add(bounds);
}

StatusOr<StoredRole*> EditRole(Policy& policy, const std::string& name) {
  if (auth::FindRole(policy, StoredRoleOf(name)) == nullptr) return ErrorOf(Failure::kRoleNotFound);
  return auth::EditRole(policy, StoredRoleOf(name));
}

}  // namespace

const StoredUser* FindUser(const Policy& policy, std::string_view name) {
  const bool hidden = name == auth::kRootUser && !policy.enabled() && !HasRootEntry(policy);
  return hidden ? nullptr : auth::FindUser(policy, name);
}

std::vector<std::string> UserNames(const Policy& policy) {
  std::vector<std::string> names;
  if (policy.enabled() && !HasRootEntry(policy)) names.emplace_back(auth::kRootUser);
  for (const StoredUser& user : policy.users()) names.push_back(user.name());
  std::ranges::sort(names);
  return names;
}

std::vector<std::string> RoleNames(const Policy& policy) {
  std::vector<std::string> names;
  for (const StoredRole& role : policy.roles()) names.push_back(ShownRoleOf(role.name()));
  std::ranges::sort(names);
  return names;
}

std::vector<std::string> RolesOf(const StoredUser& user) {
  std::vector<std::string> names;
  for (const std::string& role : user.roles()) names.push_back(ShownRoleOf(role));
  std::ranges::sort(names);
  return names;
}

StatusOr<std::vector<authpb::Permission>> PermissionsOf(const Policy& policy,
                                                        const std::string& role,
                                                        std::string_view keyspace) {
  const StoredRole* const stored = auth::FindRole(policy, StoredRoleOf(role));
  if (stored == nullptr) return ErrorOf(Failure::kRoleNotFound);
  // The numbers of reading, writing and administering combine as bits.
  std::map<std::pair<std::string, std::string>, unsigned> granted;
  const auto add = [&](const auto& grants) {
    for (const auto& grant : grants) {
      if (grant.keyspace() != keyspace && grant.keyspace() != auth::kAllKeyspaces) continue;
      auth::KeyRange range = RangeOf(grant);
      granted[{std::move(range.start), std::move(range.end)}] |=
          static_cast<unsigned>(grant.permission());
    }
  };
  add(stored->grants());
  add(stored->ranges());
  if (role == kRootRole) granted = {{{"", ""}, StoredGrant::PERMISSION_ADMIN}};
  std::vector<authpb::Permission> permissions;
  for (const auto& [keys, bits] : granted) {
    const Span span{keys.first, keys.second};
    const std::string zero(1, '\0');
    authpb::Permission& permission = permissions.emplace_back();
    permission.set_permtype(static_cast<authpb::Permission::Type>(bits - 1));
    permission.set_key(span.start.empty() && role != kRootRole ? zero : span.start);
    if (!span.is_key()) permission.set_range_end(span.end.empty() ? zero : span.end);
  }
  return permissions;
}

StatusOr<StoredUser*> AddUser(Policy& policy, const std::string& name) {
  if (name.empty()) return ErrorOf(Failure::kEmptyUser);
  if (FindUser(policy, name) != nullptr) return ErrorOf(Failure::kUserExists);
  return name == auth::kRootUser ? auth::EditUser(policy, name) : auth::CreateUser(policy, name);
}

StatusOr<StoredUser*> EditUser(Policy& policy, const std::string& name) {
  if (FindUser(policy, name) == nullptr) return ErrorOf(Failure::kUserNotFound);
  return auth::EditUser(policy, name);
}

Status DeleteUser(Policy& policy, const std::string& name) {
  if (name == auth::kRootUser && policy.enabled()) return ErrorOf(Failure::kInvalidAuthChange);
  RETURN_IF_ERROR(EditUser(policy, name).status());
  auto& users = *policy.mutable_users();
  users.erase(std::find_if(users.begin(), users.end(),
                           [&](const auto& one) { return one.name() == name; }));
  return absl::OkStatus();
}

Status GrantRole(Policy& policy, const std::string& user, const std::string& role) {
  ASSIGN_OR_RETURN(StoredUser* const stored, EditUser(policy, user));
  if (!auth::CheckName("role", role).ok()) return ErrorOf(Failure::kRoleNotFound);
  return auth::AddUserRole(policy, *stored, GrantedRoleOf(role));
}

Status RevokeRole(Policy& policy, const std::string& user, const std::string& role) {
  ASSIGN_OR_RETURN(StoredUser* const stored, EditUser(policy, user));
  if (user == auth::kRootUser && role == kRootRole) return ErrorOf(Failure::kInvalidAuthChange);
  if (std::ranges::count(stored->roles(), GrantedRoleOf(role)) == 0)
    return ErrorOf(Failure::kRoleNotGranted);
  return auth::RemoveUserRole(*stored, GrantedRoleOf(role));
}

Status AddRole(Policy& policy, const std::string& name) {
  if (name.empty()) return ErrorOf(Failure::kEmptyRole);
  if (ShownRoleOf(StoredRoleOf(name)) != name)
    return Error(Reason::kBadRequest, "this role name is reserved");
  return auth::CreateRole(policy, StoredRoleOf(name));
}

Status DeleteRole(Policy& policy, const std::string& name) {
  if (name == kRootRole && policy.enabled()) return ErrorOf(Failure::kInvalidAuthChange);
  RETURN_IF_ERROR(EditRole(policy, name).status());
  for (StoredUser& user : *policy.mutable_users()) {
    if (name == kRootRole) auth::RemoveUserRole(user, GrantedRoleOf(name)).IgnoreError();
  }
  return auth::DeleteRole(policy, StoredRoleOf(name));
}

Status GrantPermission(Policy& policy, const std::string& role,
                       const authpb::Permission& permission, const std::string& keyspace) {
  const authpb::Permission::Type type = permission.permtype();
  if (permission.key().empty() || Span::Of(permission).empty() ||
      !authpb::Permission::Type_IsValid(type)) {
    return ErrorOf(Failure::kInvalidAuthChange);
  }
  ASSIGN_OR_RETURN(StoredRole* const stored, EditRole(policy, role));
  const auth::KeyRange range = RangeOf(permission);
  EraseGrants(*stored, range, keyspace);
  if (type != authpb::Permission::WRITE) {
    RETURN_IF_ERROR(AddRangeOrPrefix(*stored, StoredGrant::PERMISSION_READ, range, keyspace));
  }
  if (type == authpb::Permission::READ) return absl::OkStatus();
  return AddRangeOrPrefix(*stored, StoredGrant::PERMISSION_WRITE, range, keyspace);
}

Status RevokePermission(Policy& policy, const std::string& role,
                        const authpb::Permission& permission, const std::string& keyspace) {
  ASSIGN_OR_RETURN(StoredRole* const stored, EditRole(policy, role));
  const auth::KeyRange range = RangeOf(permission);
  // The client could not tell that the role keeps the right.
  if (EraseGrants(*stored, range, auth::kAllKeyspaces)) {
    return Error(Reason::kBadRequest,
                 "the role has this permission in all keyspaces: use `kvctl role revoke`");
  }
  return EraseGrants(*stored, range, keyspace) ? Status() : ErrorOf(Failure::kPermissionNotGranted);
}

}  // namespace flotilla::etcd::accounts
