// Between flotilla.v1.Auth and the stored policy. The functions are pure.
#pragma once

#include <set>
#include <string>

#include "base/status.h"
#include "flotilla/v1/auth.pb.h"
#include "node/auth/rights.h"

namespace flotilla {

// The result of Auth.ImportEtcdUsers. Both hold "role NAME" and "user NAME".
struct ImportedAccounts {
  std::set<std::string> added;
  std::set<std::string> kept;
};

// Each makes the change that the request asks for, apart from passwords.
Status Apply(const v1::CreateUserRequest& request, auth::Policy& policy);
Status Apply(const v1::AlterUserRequest& request, auth::Policy& policy);
Status Apply(const v1::DeleteUserRequest& request, auth::Policy& policy);
Status Apply(const v1::CreateRoleRequest& request, auth::Policy& policy);
Status Apply(const v1::AlterRoleRequest& request, auth::Policy& policy);
Status Apply(const v1::DeleteRoleRequest& request, auth::Policy& policy);
Status Apply(const v1::SetAuthEnabledRequest& request, auth::Policy& policy);

Status List(const v1::ListUsersRequest& request, const auth::Policy& policy,
            v1::ListUsersResponse& response);
Status List(const v1::ListRolesRequest& request, const auth::Policy& policy,
            v1::ListRolesResponse& response);
void Encode(const internal::StoredUser& user, v1::UserInfo& out);

}  // namespace flotilla
