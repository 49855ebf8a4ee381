// etcd's users, roles and permissions, as views and changes of the policy. The functions are pure.
//
// etcd's role `root` is the built-in role `admin`. An etcd role with the name of a built-in role is
// stored as `etcd:NAME`, and etcd's clients see the other built-in roles, and a role that Flotilla
// calls `root`, as `flotilla:NAME`. The user `root` always exists, but etcd's clients see it only
// once it was changed, or while authentication is on.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "etcd/server.pb.h"
#include "node/auth/policy_edits.h"

namespace flotilla::etcd::accounts {

using auth::Policy;

inline constexpr std::string_view kRootRole = "root";

// Null if etcd's clients do not see it.
const internal::StoredUser* FindUser(const Policy& policy, std::string_view name);
// The lists are sorted.
std::vector<std::string> UserNames(const Policy& policy);
std::vector<std::string> RoleNames(const Policy& policy);
std::vector<std::string> RolesOf(const internal::StoredUser& user);
// What the role may do in `keyspace`, in the order of the keys.
StatusOr<std::vector<authpb::Permission>> PermissionsOf(const Policy& policy,
                                                        const std::string& role,
                                                        std::string_view keyspace);

// The pointers are as in node/auth/policy_edits.h.
StatusOr<internal::StoredUser*> AddUser(Policy& policy, const std::string& name);
StatusOr<internal::StoredUser*> EditUser(Policy& policy, const std::string& name);
Status DeleteUser(Policy& policy, const std::string& name);
Status GrantRole(Policy& policy, const std::string& user, const std::string& role);
Status RevokeRole(Policy& policy, const std::string& user, const std::string& role);
Status AddRole(Policy& policy, const std::string& name);
Status DeleteRole(Policy& policy, const std::string& name);
// It replaces a permission on the same keys.
Status GrantPermission(Policy& policy, const std::string& role,
                       const authpb::Permission& permission, const std::string& keyspace);
// It ignores the permission's type.
Status RevokePermission(Policy& policy, const std::string& role,
                        const authpb::Permission& permission, const std::string& keyspace);

}  // namespace flotilla::etcd::accounts
