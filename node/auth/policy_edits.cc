#include "node/auth/policy_edits.h"

#include <fmt/format.h>

#include <algorithm>
#include <memory>
#include <utility>

#include "shard/directory/tenancy.h"

namespace flotilla::auth {
namespace {

using google::protobuf::RepeatedPtrField;
using internal::StoredGrant;
using internal::StoredRangeGrant;
using internal::StoredRole;
using internal::StoredUser;

constexpr std::size_t kGrantKeyspaceBytesMax = 128;
constexpr std::size_t kGrantPrefixBytesMax = 1024;
constexpr int kRolesOfUserMax = 32;
constexpr int kGrantsOfRoleMax = 8192;

std::string_view SortKey(const std::string& name) { return name; }
template <class Entry>
std::string_view SortKey(const Entry& entry) {
  return entry.name();
}

template <class Entry>
Entry* InsertSorted(RepeatedPtrField<Entry>& sorted, Entry entry) {
  int at = sorted.size();
  *sorted.Add() = std::move(entry);
  for (; at > 0 && SortKey(sorted[at]) < SortKey(sorted[at - 1]); --at) {
    sorted.SwapElements(at, at - 1);
  }
  return sorted.Mutable(at);
}

template <class Entry>
auto PlaceOf(RepeatedPtrField<Entry>& entries, std::string_view name) {
  return std::find_if(entries.begin(), entries.end(),
                      [name](const Entry& one) { return SortKey(one) == name; });
}

template <class Entry>
bool EraseByName(RepeatedPtrField<Entry>& entries, std::string_view name) {
  const auto found = PlaceOf(entries, name);
  if (found == entries.end()) return false;
  entries.erase(found);
  return true;
}

bool IsBuiltInRole(std::string_view name) {
  return std::ranges::contains(kBuiltInRoles, name, &BuiltInRole::name);
}

Status RefuseEdit(std::string_view message) { return Error(Reason::kBadRequest, message); }

template <class Grant>
Status CheckPermissionAndKeyspace(const Grant& grant) {
  if (grant.permission() < StoredGrant::PERMISSION_READ ||
      grant.permission() > StoredGrant::PERMISSION_ADMIN) {
    return RefuseEdit("unknown permission: use READ, WRITE or ADMIN");
  }
  const std::string& keyspace = grant.keyspace();
  const bool plain =
      keyspace.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789_-.") == std::string::npos;
  if (keyspace != kAllKeyspaces &&
      (!plain || keyspace.empty() || keyspace.size() > kGrantKeyspaceBytesMax)) {
    return RefuseEdit(
        "the keyspace of a grant must be `*`, or have 1 to 128 of a-z, 0-9, `_`, `-` and `.`");
  }
  return absl::OkStatus();
}

Status CheckGrant(const StoredGrant& grant) {
  RETURN_IF_ERROR(CheckPermissionAndKeyspace(grant));
  if (grant.prefix().size() <= kGrantPrefixBytesMax) return absl::OkStatus();
  return RefuseEdit(fmt::format("the prefix has {} bytes; at most {} are allowed",
                                grant.prefix().size(), kGrantPrefixBytesMax));
}

Status CheckGrant(const StoredRangeGrant& grant) {
  RETURN_IF_ERROR(CheckPermissionAndKeyspace(grant));
  if (!grant.end().empty() && grant.end() <= grant.start()) {
    return RefuseEdit("the range of a grant must end after its start");
  }
  // The end of a single key's range is one byte longer.
  if (grant.start().size() <= kGrantPrefixBytesMax &&
      grant.end().size() <= kGrantPrefixBytesMax + 1) {
    return absl::OkStatus();
  }
  return RefuseEdit(
      fmt::format("the keys of a grant may have at most {} bytes", kGrantPrefixBytesMax));
}

bool HaveSameKeys(const StoredGrant& a, const StoredGrant& b) { return a.prefix() == b.prefix(); }
bool HaveSameKeys(const StoredRangeGrant& a, const StoredRangeGrant& b) {
  return a.start() == b.start() && a.end() == b.end();
}

template <class Grant>
auto FindGrant(RepeatedPtrField<Grant>& grants, const Grant& grant) {
  return std::find_if(grants.begin(), grants.end(), [&](const Grant& one) {
    return one.permission() == grant.permission() && HaveSameKeys(one, grant) &&
           one.keyspace() == grant.keyspace();
  });
}

template <class Grant>
Status AddGrantTo(const StoredRole& role, RepeatedPtrField<Grant>& grants, const Grant& grant) {
  RETURN_IF_ERROR(CheckGrant(grant));
  if (FindGrant(grants, grant) != grants.end()) return absl::OkStatus();
  if (role.grants_size() + role.ranges_size() >= kGrantsOfRoleMax) {
    return RefuseEdit(fmt::format("a role can have at most {} grants", kGrantsOfRoleMax));
  }
  *grants.Add() = grant;
  return absl::OkStatus();
}

template <class Grant>
Status RemoveGrantFrom(const StoredRole& role, RepeatedPtrField<Grant>& grants, const Grant& grant,
                       std::string_view keys) {
  const auto found = FindGrant(grants, grant);
  if (found == grants.end()) {
    return RefuseEdit(fmt::format(
        "role {0} has no grant with exactly that permission, keyspace and {1}: see `kvctl role "
        "list {0}`",
        role.name(), keys));
  }
  grants.erase(found);
  return absl::OkStatus();
}

Status CheckVersion(const DirectoryImage& image, ClusterVersion needed, std::string_view what) {
  if (image.cluster_version() >= needed) return absl::OkStatus();
  return Error(Reason::kVersionMismatch,
               fmt::format("{} need cluster version {}, and the cluster is at {}: upgrade all "
                           "nodes, then run `kvctl upgrade finalize`",
                           what, needed.value(), image.cluster_version().value()));
}

bool NeedsRosterVersion(const Policy& policy) {
  return std::ranges::any_of(policy.users(),
                             [](const auto& user) { return !IsPlainName(user.name()); }) ||
         std::ranges::any_of(policy.roles(), [](const StoredRole& role) {
           return !IsPlainName(role.name()) || !role.ranges().empty();
         });
}

// Without authentication, a client whose credentials have lapsed would silently get the keyspace of
// the clients without a tenant.
Status CheckTenants(const DirectoryImage& image, const Policy& policy) {
  if (std::ranges::none_of(policy.roles(), &StoredRole::tenant)) return absl::OkStatus();
  RETURN_IF_ERROR(CheckTenantsVersion(image));
  if (!policy.enabled()) {
    const bool was_on = image.access() != nullptr && image.access()->enabled();
    return RefuseEdit(was_on ? "tenants need authentication: drop all tenants first"
                             : "tenants need authentication: run `kvctl auth enable` first");
  }
  for (const StoredUser& user : policy.users()) {
    for (const std::string& name : user.roles()) {
      const StoredRole* const role = user.roles_size() > 1 ? FindRole(policy, name) : nullptr;
      if (role == nullptr || !role->tenant()) continue;
      return RefuseEdit(fmt::format("user {} cannot have the role of tenant {} beside another role",
                                    user.name(), name));
    }
  }
  return absl::OkStatus();
}

}  // namespace

Status NoSuchTenant(std::string_view name) {
  RETURN_IF_ERROR(CheckName("tenant", name));
  return Error(Reason::kRoleNotFound,
               fmt::format("there is no tenant {}: see `kvctl tenant list`", name));
}

Status NoSuchUser(std::string_view name) {
  RETURN_IF_ERROR(CheckName("user", name));
  return Error(Reason::kUserNotFound,
               fmt::format("there is no user {}: see `kvctl user list`", name));
}

Status NoSuchRole(std::string_view name) {
  RETURN_IF_ERROR(CheckName("role", name));
  return Error(Reason::kRoleNotFound,
               fmt::format("there is no role {}: see `kvctl role list`", name));
}

StatusOr<DirectoryEdit> EditPolicy(const DirectoryImage& image, const PolicyChange& change,
                                   const PolicySeed& seed) {
  RETURN_IF_ERROR(CheckVersion(image, kAccessVersion, "users and roles"));
  const Policy& before = image.access() ? *image.access() : Policy::default_instance();
  auto policy = std::make_shared<Policy>(before);
  // That is stored even if `change` undoes it, because nodes go by their default until then.
  const bool starts_enabled = image.access() == nullptr && seed.enabled;
  if (starts_enabled) policy->set_enabled(true);
  RETURN_IF_ERROR(change(*policy));
  DirectoryEdit edit;
  if (!starts_enabled && policy->SerializeAsString() == before.SerializeAsString()) return edit;
  RETURN_IF_ERROR(CheckTenants(image, *policy));
  if (NeedsRosterVersion(*policy)) {
    RETURN_IF_ERROR(CheckVersion(image, kRosterVersion, "such names, and grants on ranges,"));
  }
  if (image.cluster_version() >= kRosterVersion) policy->set_revision(before.revision() + 1);
  if (policy->token_key().empty()) policy->set_token_key(seed.token_key);
  if (policy->ByteSizeLong() > std::max(kPolicyBytesMax, before.ByteSizeLong())) {
    return RefuseEdit("users and roles may take 1 MiB in all: delete some first");
  }
  edit.put.emplace_back(AccessRecord{std::move(policy)});
  return edit;
}

StatusOr<StoredUser*> CreateUser(Policy& policy, const std::string& name) {
  RETURN_IF_ERROR(CheckName("user", name));
  if (FindUser(policy, name) != nullptr) {
    return Error(Reason::kUserExists, fmt::format("user {} already exists", name));
  }
  StoredUser user;
  user.set_name(name);
  return InsertSorted(*policy.mutable_users(), std::move(user));
}

StatusOr<StoredUser*> EditUser(Policy& policy, const std::string& name) {
  RepeatedPtrField<StoredUser>& users = *policy.mutable_users();
  if (const auto found = PlaceOf(users, name); found != users.end()) return &*found;
  const StoredUser* const root = FindUser(policy, name);
  if (root == nullptr) return NoSuchUser(name);
  return InsertSorted(users, *root);
}

Status DeleteUser(Policy& policy, const std::string& name) {
  if (name == kRootUser) return RefuseEdit("the user root cannot be deleted");
  return EraseByName(*policy.mutable_users(), name) ? absl::OkStatus() : NoSuchUser(name);
}

Status AddUserRole(const Policy& policy, StoredUser& user, const std::string& role) {
  if (!IsBuiltInRole(role) && FindRole(policy, role) == nullptr) return NoSuchRole(role);
  RepeatedPtrField<std::string>& roles = *user.mutable_roles();
  if (PlaceOf(roles, role) != roles.end()) return absl::OkStatus();
  if (roles.size() >= kRolesOfUserMax) {
    return RefuseEdit(fmt::format("a user can have at most {} roles", kRolesOfUserMax));
  }
  InsertSorted(roles, role);
  return absl::OkStatus();
}

Status RemoveUserRole(StoredUser& user, const std::string& role) {
  RETURN_IF_ERROR(CheckName("role", role));
  if (user.name() == kRootUser && role == kAdminRole.name) {
    return RefuseEdit("the user root always has the role admin");
  }
  if (EraseByName(*user.mutable_roles(), role)) return absl::OkStatus();
  return RefuseEdit(fmt::format("user {} does not have the role {}", user.name(), role));
}

Status CreateRole(Policy& policy, const std::string& name) {
  RETURN_IF_ERROR(CheckName("role", name));
  if (IsBuiltInRole(name) || FindRole(policy, name) != nullptr) {
    return Error(Reason::kRoleExists, fmt::format("role {} already exists", name));
  }
  StoredRole role;
  role.set_name(name);
  InsertSorted(*policy.mutable_roles(), std::move(role));
  return absl::OkStatus();
}

StatusOr<StoredRole*> EditRole(Policy& policy, const std::string& name) {
  if (IsBuiltInRole(name)) {
    return RefuseEdit(fmt::format("the built-in role {} cannot be changed", name));
  }
  const auto found = PlaceOf(*policy.mutable_roles(), name);
  if (found == policy.mutable_roles()->end()) return NoSuchRole(name);
  if (found->tenant()) {
    return RefuseEdit(fmt::format(
        "role {} is a tenant's, and cannot be changed: `kvctl tenant drop` deletes it", name));
  }
  return &*found;
}

Status DeleteRole(Policy& policy, const std::string& name) {
  RETURN_IF_ERROR(EditRole(policy, name).status());
  EraseByName(*policy.mutable_roles(), name);
  for (StoredUser& user : *policy.mutable_users()) EraseByName(*user.mutable_roles(), name);
  return absl::OkStatus();
}

Status AddGrant(StoredRole& role, const StoredGrant& grant) {
  return AddGrantTo(role, *role.mutable_grants(), grant);
}

Status RemoveGrant(StoredRole& role, const StoredGrant& grant) {
  return RemoveGrantFrom(role, *role.mutable_grants(), grant, "prefix");
}

Status AddGrant(StoredRole& role, const StoredRangeGrant& grant) {
  return AddGrantTo(role, *role.mutable_ranges(), grant);
}

Status RemoveGrant(StoredRole& role, const StoredRangeGrant& grant) {
  return RemoveGrantFrom(role, *role.mutable_ranges(), grant, "range");
}

Status CreateTenant(Policy& policy, const std::string& name) {
  // The name is a certificate's common name, and that of its files too.
  constexpr std::size_t kTenantNameBytesMax = 64;
  if (!IsNameOf(name, kTenantNameBytesMax, "_-.") || !CheckKeyspaceName(name).ok() ||
      name.front() == '_') {
    return RefuseEdit(
        "a tenant name must have 1 to 64 of a-z, 0-9, `_`, `-` and `.`, and start with a letter or "
        "a digit");
  }
  if (name == "default" || name == "etcd" || name == "ca" || name == "node")
    return RefuseEdit(fmt::format("the name {} is reserved", name));
  if (const StoredRole* const role = FindRole(policy, name); role != nullptr && role->tenant())
    return Error(Reason::kRoleExists, fmt::format("tenant {} already exists", name));
  RETURN_IF_ERROR(CreateRole(policy, name));
  ASSIGN_OR_RETURN(StoredRole* const role, EditRole(policy, name));
  role->set_tenant(true);
  for (const auto permission : {StoredGrant::PERMISSION_READ, StoredGrant::PERMISSION_WRITE}) {
    StoredGrant& grant = *role->add_grants();
    grant.set_permission(permission);
    grant.set_keyspace(name);
  }
  ASSIGN_OR_RETURN(StoredUser* const user, CreateUser(policy, name));
  return AddUserRole(policy, *user, name);
}

Status DeleteTenant(Policy& policy, const std::string& name) {
  const StoredRole* const role = FindRole(policy, name);
  if (role == nullptr || !role->tenant()) return NoSuchTenant(name);
  EraseByName(*policy.mutable_roles(), name);
  RepeatedPtrField<StoredUser>& users = *policy.mutable_users();
  const auto has_role = [&](const StoredUser& user) {
    return std::ranges::contains(user.roles(), name);
  };
  users.erase(std::remove_if(users.begin(), users.end(), has_role), users.end());
  return absl::OkStatus();
}

StatusOr<std::set<std::string>> AddMissing(Policy& policy, const Policy& backup) {
  std::set<std::string> added;
  for (const StoredRole& saved : backup.roles()) {
    if (FindRole(policy, saved.name()) != nullptr) continue;
    added.insert("role " + saved.name());
    RETURN_IF_ERROR(CreateRole(policy, saved.name()));
    ASSIGN_OR_RETURN(StoredRole* const role, EditRole(policy, saved.name()));
    for (const StoredGrant& grant : saved.grants()) RETURN_IF_ERROR(AddGrant(*role, grant));
    for (const StoredRangeGrant& grant : saved.ranges()) RETURN_IF_ERROR(AddGrant(*role, grant));
    role->set_tenant(saved.tenant());
  }
  for (const StoredUser& saved : backup.users()) {
    if (FindUser(policy, saved.name()) != nullptr) continue;
    ASSIGN_OR_RETURN(StoredUser* const user, CreateUser(policy, saved.name()));
    added.insert("user " + saved.name());
    *user = saved;
    user->clear_roles();
    for (const std::string& role : saved.roles()) {
      const StoredRole* const then = FindRole(backup, role);
      const StoredRole* const now = FindRole(policy, role);
      if (then != nullptr && now != nullptr && then->tenant() != now->tenant()) {
        return RefuseEdit(fmt::format(
            "{} is a tenant on one side and an ordinary role on the other: remove it here", role));
      }
      RETURN_IF_ERROR(AddUserRole(policy, *user, role));
    }
  }
  // A node could not read the row again if it had a field of a later release.
  policy.DiscardUnknownFields();
  return added;
}

}  // namespace flotilla::auth
