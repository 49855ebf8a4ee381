#include "server/v1/codec/auth_codec.h"

#include <algorithm>
#include <string>

#include "node/auth/policy_edits.h"

// The permissions of both protocols have the same numbers.

namespace flotilla {
namespace {

internal::StoredGrant DecodeGrant(const v1::Grant& grant) {
  internal::StoredGrant stored;
  stored.set_permission(static_cast<internal::StoredGrant::Permission>(grant.permission()));
  stored.set_keyspace(grant.keyspace());
  stored.set_prefix(grant.prefix());
  return stored;
}

template <class To, class From>
To ConvertRangeGrant(const From& grant) {
  To converted;
  converted.set_permission(static_cast<decltype(converted.permission())>(grant.permission()));
  converted.set_keyspace(grant.keyspace());
  converted.set_start(grant.start());
  converted.set_end(grant.end());
  return converted;
}

template <class From, class To>
void CopyPresentLimits(const From& from, To& to) {
  if (from.has_requests_per_second()) to.set_requests_per_second(from.requests_per_second());
  if (from.has_streams()) to.set_streams(from.streams());
  if (from.has_transactions()) to.set_transactions(from.transactions());
}

template <class Rows>
void SortRowsByName(Rows& rows) {
  std::sort(rows.pointer_begin(), rows.pointer_end(),
            [](const auto* a, const auto* b) { return a->name() < b->name(); });
}

}  // namespace

Status Apply(const v1::CreateUserRequest& request, auth::Policy& policy) {
  ASSIGN_OR_RETURN(internal::StoredUser* const user, auth::CreateUser(policy, request.name()));
  for (const std::string& role : request.roles()) {
    RETURN_IF_ERROR(auth::AddUserRole(policy, *user, role));
  }
  return absl::OkStatus();
}

Status Apply(const v1::AlterUserRequest& request, auth::Policy& policy) {
  ASSIGN_OR_RETURN(internal::StoredUser* const user, auth::EditUser(policy, request.name()));
  for (const std::string& role : request.remove_roles()) {
    RETURN_IF_ERROR(auth::RemoveUserRole(*user, role));
  }
  for (const std::string& role : request.add_roles()) {
    RETURN_IF_ERROR(auth::AddUserRole(policy, *user, role));
  }
  if (request.reset_limits()) {
    user->clear_requests_per_second();
    user->clear_streams();
    user->clear_transactions();
  }
  CopyPresentLimits(request.limits(), *user);
  return absl::OkStatus();
}

Status Apply(const v1::DeleteUserRequest& request, auth::Policy& policy) {
  return auth::DeleteUser(policy, request.name());
}

Status Apply(const v1::CreateRoleRequest& request, auth::Policy& policy) {
  return auth::CreateRole(policy, request.name());
}

Status Apply(const v1::AlterRoleRequest& request, auth::Policy& policy) {
  ASSIGN_OR_RETURN(internal::StoredRole* const role, auth::EditRole(policy, request.name()));
  for (const v1::Grant& grant : request.revoke()) {
    RETURN_IF_ERROR(auth::RemoveGrant(*role, DecodeGrant(grant)));
  }
  for (const v1::RangeGrant& grant : request.revoke_ranges()) {
    RETURN_IF_ERROR(auth::RemoveGrant(*role, ConvertRangeGrant<internal::StoredRangeGrant>(grant)));
  }
  for (const v1::RangeGrant& grant : request.grant_ranges()) {
    RETURN_IF_ERROR(auth::AddGrant(*role, ConvertRangeGrant<internal::StoredRangeGrant>(grant)));
  }
  for (const v1::Grant& grant : request.grant()) {
    RETURN_IF_ERROR(auth::AddGrant(*role, DecodeGrant(grant)));
  }
  return absl::OkStatus();
}

Status Apply(const v1::DeleteRoleRequest& request, auth::Policy& policy) {
  return auth::DeleteRole(policy, request.name());
}

Status Apply(const v1::SetAuthEnabledRequest& request, auth::Policy& policy) {
  policy.set_enabled(request.enabled());
  return absl::OkStatus();
}

void Encode(const internal::StoredUser& user, v1::UserInfo& out) {
  out.set_name(user.name());
  *out.mutable_roles() = user.roles();
  out.set_has_password(user.has_password());
  CopyPresentLimits(user, *out.mutable_limits());
}

Status List(const v1::ListUsersRequest& request, const auth::Policy& policy,
            v1::ListUsersResponse& response) {
  const bool all = request.name().empty();
  const internal::StoredUser* const first =
      auth::FindUser(policy, all ? auth::kRootUser : request.name());
  if (first == nullptr) return auth::NoSuchUser(request.name());
  Encode(*first, *response.add_users());
  for (const internal::StoredUser& user : policy.users()) {
    if (all && &user != first) Encode(user, *response.add_users());
  }
  SortRowsByName(*response.mutable_users());
  return absl::OkStatus();
}

Status List(const v1::ListRolesRequest& request, const auth::Policy& policy,
            v1::ListRolesResponse& response) {
  const auto wanted = [&](std::string_view name) {
    return request.name().empty() || request.name() == name;
  };
  for (const auth::BuiltInRole& role : auth::kBuiltInRoles) {
    if (!wanted(role.name)) continue;
    v1::RoleInfo& out = *response.add_roles();
    out.set_name(std::string(role.name));
    out.set_description(std::string(role.description));
    out.set_built_in(true);
  }
  for (const internal::StoredRole& role : policy.roles()) {
    if (!wanted(role.name())) continue;
    v1::RoleInfo& out = *response.add_roles();
    out.set_name(role.name());
    out.set_tenant(role.tenant());
    for (const internal::StoredGrant& grant : role.grants()) {
      v1::Grant& added = *out.add_grants();
      added.set_permission(static_cast<v1::Permission>(grant.permission()));
      added.set_keyspace(grant.keyspace());
      added.set_prefix(grant.prefix());
    }
    for (const internal::StoredRangeGrant& grant : role.ranges()) {
      *out.add_range_grants() = ConvertRangeGrant<v1::RangeGrant>(grant);
    }
  }
  SortRowsByName(*response.mutable_roles());
  return response.roles().empty() ? auth::NoSuchRole(request.name()) : absl::OkStatus();
}

}  // namespace flotilla
