#include <algorithm>
#include <optional>
#include <string>
#include <utility>

#include "server/auth/node_names.h"
#include "server/etcd/api/accounts.h"
#include "server/etcd/api/admission.h"
#include "server/etcd/api/methods.h"

namespace flotilla::etcd {
namespace {

using SharedPolicy = std::shared_ptr<const auth::Policy>;

bool AuthIsOn(const Context& context) {
  return context.shared->access != nullptr && context.shared->access->enforced();
}

// etcd lets open watches continue unchecked when authentication is turned on. Here they need an
// identity then, so a client with a valid password gets its token beforehand.
bool MayLogInEarly(const Context& context, std::string_view user, bool tls) {
  auth::AccessControl* const access = context.shared->access;
  return access != nullptr && access->known() && access->AcceptsCredentials(tls) &&
         accounts::FindUser(*access->policy(), user) != nullptr;
}

// While authentication is off, etcd lets every client manage users. A node that requires TLS does
// so only under etcd's rules, because a user that is planted now would outlast `auth enable`.
Status CheckMayManage(const Context& context, const auth::Permit& permit) {
  const auth::AccessControl* const access = context.shared->access;
  if (access == nullptr) return Error(Reason::kUnimplemented, "this node has no access control");
  const bool is_open = access->options().etcd_rules || !access->options().tls;
  if ((is_open ? permit : permit.Enforced()).rights().admin()) return absl::OkStatus();
  Status denied = permit.Enforced().Deny("manage users and roles, which needs the role root");
  if (permit.enforced()) return denied;
  return ErrorOf(absl::StatusCode::kPermissionDenied,
                 "flotilla: managing users needs the certificate of root even while authentication "
                 "is off, unless the nodes have --auth-rules etcd");
}

Task<Status> ChangePolicy(Context* context, const Message* request, pb::ResponseHeader* header,
                          auth::PolicyChange change) {
  CO_RETURN_IF_ERROR(CheckMayManage(*context, context->permit));
  const auto edit = [&, seed = context->shared->access->NewSeed()](
                        const DirectoryImage& image) -> StatusOr<DirectoryEdit> {
    // The edit may have waited for the directory, and its caller lost the right meanwhile.
    RETURN_IF_ERROR(CheckMayManage(*context, context->caller->permit()));
    return auth::EditPolicy(image, change, seed);
  };
  Backend& backend = context->backend();
  CO_ASSIGN_OR_RETURN(const Timestamp now, co_await backend.Present());
  Status changed = co_await backend.EditDirectory(edit);
  context->AuditChange(*request, changed);
  backend.FillHeader(context->keyspace.id ? context->RevisionOf(now) : 1, *header);
  co_return changed;
}

// `is_own` says that the caller asks about itself.
template <class Response>
Task<StatusOr<SharedPolicy>> ReadPolicy(Context* context, Response* response, bool is_own = false) {
  if (!is_own) CO_RETURN_IF_ERROR(CheckMayManage(*context, context->permit));
  Backend& backend = context->backend();
  CO_RETURN_IF_ERROR(co_await backend.client().RefreshDirectory(backend.Deadline()));
  CO_ASSIGN_OR_RETURN(const Timestamp now, co_await backend.Present());
  context->FillHeader(now, *response);
  co_return context->shared->access->policy();
}

const internal::StoredUser* OwnUserOf(const Context& context) {
  const auth::Standing& standing = context.permit.standing();
  return standing.enforced && standing.account ? &standing.account->user : nullptr;
}

// etcd has no minimum length.
template <class Request>
Task<StatusOr<internal::PasswordHash>> HashPasswordOf(Context* context, const Request* request) {
  CO_RETURN_IF_ERROR(CheckMayManage(*context, context->permit));
  if (request->password().empty() && !request->hashedpassword().empty()) {
    co_return Error(Reason::kBadRequest, "a hash cannot take the place of the password");
  }
  const Backend& backend = context->backend();
  for (const MonoTime deadline = backend.Deadline();;) {
    auto hash = co_await AwaitResult<internal::PasswordHash>([&](auto done) {
      context->shared->passwords->Hash(request->password(), context->caller->address(),
                                       std::move(done));
    });
    if (ReasonOf(hash.status()) != Reason::kLimitExceeded || backend.client().Now() >= deadline)
      co_return hash;
    CO_RETURN_IF_ERROR(co_await PauseStranger(context));
  }
}

}  // namespace

// A login waits for its turn, because some clients try only once.
Task<Status> Authenticate(Context* context, pb::AuthenticateRequest* request,
                          pb::AuthenticateResponse* response) {
  const Backend& backend = context->backend();
  const auth::Credentials credentials = context->call->credentials();
  auth::AccessControl* const access = context->shared->access;
  StatusOr<std::string> token = Error(Reason::kNotReady, "the node does not know the users yet");
  for (const MonoTime deadline = backend.Deadline();;) {
    if (!AuthIsOn(*context) && !MayLogInEarly(*context, request->name(), credentials.tls)) {
      co_return ErrorOf(Failure::kAuthNotEnabled);
    }
    if (access->known()) {
      if (!access->AcceptsCredentials(credentials.tls)) {
        co_return Error(Reason::kBadRequest, "passwords are accepted only over TLS");
      }
      token = co_await AwaitResult<std::string>([&](auto done) {
        context->shared->passwords->Login(
            {request->name(), request->password(), credentials.address, context->method->name,
             /*limits_repetitions=*/false},
            std::move(done));
      });
    }
    const Reason reason = ReasonOf(token.status());
    if ((reason != Reason::kLimitExceeded && reason != Reason::kNotReady) ||
        backend.client().Now() >= deadline)
      break;
    CO_RETURN_IF_ERROR(co_await PauseStranger(context));
  }
  if (!token.ok() && !AuthIsOn(*context)) co_return ErrorOf(Failure::kAuthNotEnabled);
  if (absl::IsUnauthenticated(token.status())) co_return ErrorOf(Failure::kLoginFailed);
  CO_RETURN_IF_ERROR(token.status());
  context->shared->on_authenticated(credentials.address);
  context->FillHeader(backend.known(), *response);
  response->set_token(*token);
  co_return absl::OkStatus();
}

Task<Status> AuthStatus(Context* context, pb::AuthStatusRequest* /*request*/,
                        pb::AuthStatusResponse* response) {
  context->FillHeader(context->backend().known(), *response);
  response->set_enabled(AuthIsOn(*context));
  if (auth::AccessControl* const access = context->shared->access) {
    response->set_authrevision(context->tenant != nullptr ? 1 : access->policy()->revision() + 1);
  }
  co_return absl::OkStatus();
}

Task<Status> AuthEnable(Context* context, pb::AuthEnableRequest* request,
                        pb::AuthEnableResponse* response) {
  return ChangePolicy(context, request, response->mutable_header(),
                      [context](auth::Policy& policy) {
                        // The caller must not lock everyone out.
                        if (accounts::FindUser(policy, auth::kRootUser) == nullptr &&
                            (context->shared->access->options().etcd_rules ||
                             context->caller->identity().user != auth::kRootUser)) {
                          return ErrorOf(Failure::kRootUserMissing);
                        }
                        policy.set_enabled(true);
                        return context->shared->access->CheckMayEnable();
                      });
}

Task<Status> AuthDisable(Context* context, pb::AuthDisableRequest* request,
                         pb::AuthDisableResponse* response) {
  return ChangePolicy(context, request, response->mutable_header(), [](auth::Policy& policy) {
    policy.set_enabled(false);
    return absl::OkStatus();
  });
}

Task<Status> UserAdd(Context* context, pb::AuthUserAddRequest* request,
                     pb::AuthUserAddResponse* response) {
  CO_RETURN_IF_ERROR(auth::CheckNotNodeName(context->shared->settings.node_names, request->name()));
  std::optional<internal::PasswordHash> hash;
  if (!request->options().no_password()) {
    CO_ASSIGN_OR_RETURN(hash, co_await HashPasswordOf(context, request));
  }
  const auto add = [&](auth::Policy& policy) -> Status {
    ASSIGN_OR_RETURN(internal::StoredUser* const user, accounts::AddUser(policy, request->name()));
    if (hash) *user->mutable_password() = *hash;
    return absl::OkStatus();
  };
  Status added = co_await ChangePolicy(context, request, response->mutable_header(), add);
  co_return added;
}

Task<Status> UserChangePassword(Context* context, pb::AuthUserChangePasswordRequest* request,
                                pb::AuthUserChangePasswordResponse* response) {
  CO_ASSIGN_OR_RETURN(const internal::PasswordHash hash, co_await HashPasswordOf(context, request));
  const auto set = [&](auth::Policy& policy) -> Status {
    ASSIGN_OR_RETURN(internal::StoredUser* const user, accounts::EditUser(policy, request->name()));
    *user->mutable_password() = hash;
    return absl::OkStatus();
  };
  Status changed = co_await ChangePolicy(context, request, response->mutable_header(), set);
  co_return changed;
}

Task<Status> UserGet(Context* context, pb::AuthUserGetRequest* request,
                     pb::AuthUserGetResponse* response) {
  const internal::StoredUser* const own = OwnUserOf(*context);
  const bool is_own = own != nullptr && own->name() == request->name();
  CO_ASSIGN_OR_RETURN(const SharedPolicy policy, co_await ReadPolicy(context, response, is_own));
  const internal::StoredUser* const user = accounts::FindUser(*policy, request->name());
  if (user == nullptr) co_return ErrorOf(Failure::kUserNotFound);
  for (std::string& role : accounts::RolesOf(*user)) response->add_roles(std::move(role));
  co_return absl::OkStatus();
}

Task<Status> UserList(Context* context, pb::AuthUserListRequest* /*request*/,
                      pb::AuthUserListResponse* response) {
  CO_ASSIGN_OR_RETURN(const SharedPolicy policy, co_await ReadPolicy(context, response));
  for (std::string& name : accounts::UserNames(*policy)) response->add_users(std::move(name));
  co_return absl::OkStatus();
}

Task<Status> RoleList(Context* context, pb::AuthRoleListRequest* /*request*/,
                      pb::AuthRoleListResponse* response) {
  CO_ASSIGN_OR_RETURN(const SharedPolicy policy, co_await ReadPolicy(context, response));
  for (std::string& name : accounts::RoleNames(*policy)) response->add_roles(std::move(name));
  co_return absl::OkStatus();
}

Task<Status> RoleGet(Context* context, pb::AuthRoleGetRequest* request,
                     pb::AuthRoleGetResponse* response) {
  const internal::StoredUser* const own = OwnUserOf(*context);
  const bool is_own =
      own != nullptr && std::ranges::count(accounts::RolesOf(*own), request->role()) > 0;
  CO_ASSIGN_OR_RETURN(const SharedPolicy policy, co_await ReadPolicy(context, response, is_own));
  CO_ASSIGN_OR_RETURN(auto permissions,
                      accounts::PermissionsOf(*policy, request->role(), context->keyspace_name()));
  for (authpb::Permission& one : permissions) *response->add_perm() = std::move(one);
  co_return absl::OkStatus();
}

Task<Status> UserDelete(Context* context, pb::AuthUserDeleteRequest* request,
                        pb::AuthUserDeleteResponse* response) {
  return ChangePolicy(
      context, request, response->mutable_header(),
      [request](auth::Policy& policy) { return accounts::DeleteUser(policy, request->name()); });
}

Task<Status> UserGrantRole(Context* context, pb::AuthUserGrantRoleRequest* request,
                           pb::AuthUserGrantRoleResponse* response) {
  return ChangePolicy(context, request, response->mutable_header(),
                      [request](auth::Policy& policy) {
                        return accounts::GrantRole(policy, request->user(), request->role());
                      });
}

Task<Status> UserRevokeRole(Context* context, pb::AuthUserRevokeRoleRequest* request,
                            pb::AuthUserRevokeRoleResponse* response) {
  return ChangePolicy(context, request, response->mutable_header(),
                      [request](auth::Policy& policy) {
                        return accounts::RevokeRole(policy, request->name(), request->role());
                      });
}

Task<Status> RoleAdd(Context* context, pb::AuthRoleAddRequest* request,
                     pb::AuthRoleAddResponse* response) {
  return ChangePolicy(
      context, request, response->mutable_header(),
      [request](auth::Policy& policy) { return accounts::AddRole(policy, request->name()); });
}

Task<Status> RoleDelete(Context* context, pb::AuthRoleDeleteRequest* request,
                        pb::AuthRoleDeleteResponse* response) {
  return ChangePolicy(
      context, request, response->mutable_header(),
      [request](auth::Policy& policy) { return accounts::DeleteRole(policy, request->role()); });
}

Task<Status> RoleGrantPermission(Context* context, pb::AuthRoleGrantPermissionRequest* request,
                                 pb::AuthRoleGrantPermissionResponse* response) {
  return ChangePolicy(context, request, response->mutable_header(), [=](auth::Policy& policy) {
    if (!request->has_perm()) return ErrorOf(Failure::kNoPermissionGiven);
    return accounts::GrantPermission(policy, request->name(), request->perm(),
                                     context->keyspace_name());
  });
}

Task<Status> RoleRevokePermission(Context* context, pb::AuthRoleRevokePermissionRequest* request,
                                  pb::AuthRoleRevokePermissionResponse* response) {
  return ChangePolicy(context, request, response->mutable_header(), [=](auth::Policy& policy) {
    authpb::Permission keys;
    keys.set_key(request->key());
    keys.set_range_end(request->range_end());
    return accounts::RevokePermission(policy, request->role(), keys, context->keyspace_name());
  });
}

}  // namespace flotilla::etcd
