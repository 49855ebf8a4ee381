// The changes of users and roles. The functions are pure.
//
// proto/flotilla/v1/auth.proto describes their limits and errors. After an error, the policy may be
// partly changed and must be discarded.
#pragma once

#include <cstddef>
#include <functional>
#include <set>
#include <string>
#include <string_view>

#include "base/status.h"
#include "node/auth/names.h"
#include "node/auth/policy_seed.h"
#include "node/auth/rights.h"
#include "shard/directory/edits.h"

namespace flotilla::auth {

inline constexpr std::size_t kPolicyBytesMax = 1 << 20;

// The edit that applies `change` to the image's policy. VERSION_MISMATCH before cluster version 6,
// and before 19 for what that adds.
using PolicyChange = std::function<Status(Policy&)>;
StatusOr<DirectoryEdit> EditPolicy(const DirectoryImage& image, const PolicyChange& change,
                                   const PolicySeed& seed);

// The pointers are valid until the next change of the policy's users or roles.
StatusOr<internal::StoredUser*> CreateUser(Policy& policy, const std::string& name);
StatusOr<internal::StoredUser*> EditUser(Policy& policy, const std::string& name);
Status DeleteUser(Policy& policy, const std::string& name);
Status AddUserRole(const Policy& policy, internal::StoredUser& user, const std::string& role);
Status RemoveUserRole(internal::StoredUser& user, const std::string& role);

Status CreateRole(Policy& policy, const std::string& name);
StatusOr<internal::StoredRole*> EditRole(Policy& policy, const std::string& name);
Status DeleteRole(Policy& policy, const std::string& name);
Status AddGrant(internal::StoredRole& role, const internal::StoredGrant& grant);
Status RemoveGrant(internal::StoredRole& role, const internal::StoredGrant& grant);
Status AddGrant(internal::StoredRole& role, const internal::StoredRangeGrant& grant);
Status RemoveGrant(internal::StoredRole& role, const internal::StoredRangeGrant& grant);

// Adds a role with the tenant's keyspace, and a user, all of this name. EditPolicy() refuses a
// policy with tenants unless authentication is on, and each of their users has no other role.
Status CreateTenant(Policy& policy, const std::string& name);
// Also deletes all its users.
Status DeleteTenant(Policy& policy, const std::string& name);
Status NoSuchTenant(std::string_view name);

// Adds the users and roles of a backup that `policy` lacks, except `root`. Returns them as
// "role NAME" and "user NAME".
StatusOr<std::set<std::string>> AddMissing(Policy& policy, const Policy& backup);

// The errors for a name that was not found.
Status NoSuchUser(std::string_view name);
Status NoSuchRole(std::string_view name);

}  // namespace flotilla::auth
