// Builds policies, and directory images that hold them, for tests.
#pragma once

#include <initializer_list>
#include <string>
#include <vector>

#include "base/check.h"
#include "node/auth/policy_edits.h"
#include "shard/directory/codec.h"
#include "shard/directory/image.h"

namespace flotilla::auth {

inline constexpr auto kReadGrant = internal::StoredGrant::PERMISSION_READ;
inline constexpr auto kWriteGrant = internal::StoredGrant::PERMISSION_WRITE;
inline constexpr auto kAdminGrant = internal::StoredGrant::PERMISSION_ADMIN;

inline internal::StoredGrant GrantOf(internal::StoredGrant::Permission permission,
                                     const std::string& keyspace, const std::string& prefix = "") {
  internal::StoredGrant grant;
  grant.set_permission(permission);
  grant.set_keyspace(keyspace);
  grant.set_prefix(prefix);
  return grant;
}

inline internal::StoredRangeGrant RangeGrantOf(internal::StoredGrant::Permission permission,
                                               const std::string& keyspace,
                                               const std::string& start, const std::string& end) {
  internal::StoredRangeGrant grant;
  grant.set_permission(permission);
  grant.set_keyspace(keyspace);
  grant.set_start(start);
  grant.set_end(end);
  return grant;
}

inline void PutRole(Policy& policy, const std::string& name,
                    std::initializer_list<internal::StoredGrant> grants = {}) {
  CHECK(CreateRole(policy, name).ok());
  for (const auto& grant : grants) CHECK(AddGrant(**EditRole(policy, name), grant).ok());
}

inline internal::StoredUser& PutUser(Policy& policy, const std::string& name,
                                     const std::vector<std::string>& roles = {}) {
  internal::StoredUser& user = *CreateUser(policy, name).value();
  for (const std::string& role : roles) CHECK(AddUserRole(policy, user, role).ok());
  return user;
}

// The row passes through its stored format.
inline void PutRow(DirectoryImage& image, const DirectoryRow& row) {
  CHECK(image.Apply({{RowKey(row), EncodeRow(row)}}, image.version() + 1).ok());
}

}  // namespace flotilla::auth
