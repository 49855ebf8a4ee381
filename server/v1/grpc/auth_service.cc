#include "server/v1/grpc/auth_service.h"

#include <optional>
#include <set>
#include <utility>

#include "base/cluster_header.h"
#include "node/auth/policy_edits.h"
#include "server/auth/node_names.h"
#include "server/auth/secrets.h"
#include "server/v1/codec/auth_codec.h"
#include "server/v1/codec/directory_codec.h"
#include "server/v1/codec/replication_codec.h"
#include "server/v1/codec/tenant_codec.h"

namespace flotilla {
namespace {

class AuthService final : public v1::Auth::CallbackService {
 public:
  using Context = grpc::CallbackServerContext;
  using Reactor = grpc::ServerUnaryReactor;

  AuthService(AuthServiceOptions options, Node* node, auth::AccessControl* control,
              auth::Passwords* passwords, CallGate gate)
      : options_(std::move(options)),
        node_(node),
        control_(control),
        passwords_(passwords),
        gate_(std::move(gate)) {}

  Reactor* Login(Context* context, const v1::LoginRequest* request,
                 v1::LoginResponse* response) override {
    GuardedCall* const call = gate_.Begin(context, request);
    if (call->refused()) return call;
    if (!control_->AcceptsCredentials(call->admission().tls)) {
      call->End(call->permit().Deny("log in"));
      return call;
    }
    context->AddInitialMetadata(kClusterIdHeader, std::to_string(node_->cluster_id().value()));
    passwords_->Login(AttemptOf(*call, request->user(), request->password()),
                      [this, call, response](StatusOr<std::string> token) {
                        if (!token.ok()) return call->End(token.status());
                        response->set_token(*std::move(token));
                        EncodeDuration(passwords_->token_lifetime(), *response->mutable_lifetime());
                        call->End(absl::OkStatus());
                      });
    return call;
  }

  Reactor* GetAuthStatus(Context* context, const v1::GetAuthStatusRequest* request,
                         v1::AuthStatus* response) override {
    GuardedCall* const call = gate_.Begin(context, request);
    if (call->refused()) return call;
    const auth::Standing& standing = call->permit().standing();
    response->set_enabled(standing.enforced);
    response->set_tls_required(options_.tls_required);
    if (standing.account) Encode(standing.account->user, *response->mutable_user());
    for (const std::string& name : response->user().roles()) {
      v1::ListRolesRequest one;
      one.set_name(name);
      v1::ListRolesResponse listed;
      // The role may have just been deleted.
      List(one, *control_->policy(), listed).IgnoreError();
      response->mutable_roles()->MergeFrom(listed.roles());
    }
    call->End(control_->known() ? absl::OkStatus() : control_->StandingOf({}).refusal);
    return call;
  }

  Reactor* SetAuthEnabled(Context* context, const v1::SetAuthEnabledRequest* request,
                          v1::AuthChange* response) override {
    return ApplyRequest(context, request, response,
                        request->enabled() ? control_->CheckMayEnable() : Status());
  }

  Reactor* CreateUser(Context* context, const v1::CreateUserRequest* request,
                      v1::AuthChange* response) override {
    GuardedCall* const call = gate_.Begin(context, request);
    if (call->Refuse(auth::CheckNotNodeName(options_.node_names, request->name()))) return call;
    ChangeWithPassword(call, Deadline(*context), request, response,
                       [request](auth::Policy& policy) { return Apply(*request, policy); });
    return call;
  }

  Reactor* SetPassword(Context* context, const v1::SetPasswordRequest* request,
                       v1::AuthChange* response) override {
    GuardedCall* const call = gate_.Begin(context, request);
    if (call->refused()) return call;
    const auth::Caller::Identity& caller = call->admission().caller->identity();
    const auto change = [this, call, deadline = Deadline(*context), request, response] {
      ChangeWithPassword(call, deadline, request, response,
                         [](auth::Policy&) { return absl::OkStatus(); });
    };
    if (caller.user != request->name() && !call->permit().rights().admin()) {
      call->End(call->permit().Deny("set another user's password, which needs the role admin"));
    } else if (caller.user == request->name() && caller.salt) {
      // A stolen token must not become a password.
      passwords_->Login(AttemptOf(*call, caller.user, request->current_password()),
                        [call, change](const StatusOr<std::string>& token) {
                          if (!call->Refuse(token.status())) change();
                        });
    } else {
      change();
    }
    return call;
  }

  Reactor* AlterUser(Context* context, const v1::AlterUserRequest* request,
                     v1::AuthChange* response) override {
    return ApplyRequest(context, request, response);
  }
  Reactor* DeleteUser(Context* context, const v1::DeleteUserRequest* request,
                      v1::AuthChange* response) override {
    return ApplyRequest(context, request, response);
  }
  Reactor* CreateRole(Context* context, const v1::CreateRoleRequest* request,
                      v1::AuthChange* response) override {
    return ApplyRequest(context, request, response);
  }
  Reactor* AlterRole(Context* context, const v1::AlterRoleRequest* request,
                     v1::AuthChange* response) override {
    return ApplyRequest(context, request, response);
  }
  Reactor* DeleteRole(Context* context, const v1::DeleteRoleRequest* request,
                      v1::AuthChange* response) override {
    return ApplyRequest(context, request, response);
  }
  Reactor* ImportEtcdUsers(Context* context, const v1::ImportEtcdUsersRequest* request,
                           v1::ImportEtcdUsersResponse* response) override {
    GuardedCall* const call = gate_.Begin(context, request);
    if (call->refused()) return call;
    // An attempt after one with an unknown outcome may find nothing missing.
    const auto added = std::make_shared<std::set<std::string>>();
    const auto import = [=, this](auth::Policy& policy) -> Status {
      ASSIGN_OR_RETURN(auto imported,
                       options_.import_etcd_users(*request, options_.node_names, policy));
      added->merge(imported.added);
      std::erase_if(imported.kept, [&](const std::string& one) { return added->contains(one); });
      *response->mutable_added() = {added->begin(), added->end()};
      *response->mutable_kept() = {imported.kept.begin(), imported.kept.end()};
      return absl::OkStatus();
    };
    Change(call, Deadline(*context), response, import, request->dry_run());
    return call;
  }
  Reactor* ListUsers(Context* context, const v1::ListUsersRequest* request,
                     v1::ListUsersResponse* response) override {
    return ListFromPolicy(context, request, response);
  }
  Reactor* ListRoles(Context* context, const v1::ListRolesRequest* request,
                     v1::ListRolesResponse* response) override {
    return ListFromPolicy(context, request, response);
  }

  Reactor* CreateTenant(Context* context, const v1::CreateTenantRequest* request,
                        v1::CreateTenantResponse* response) override {
    GuardedCall* const call = gate_.Begin(context, request);
    const std::string& name = request->keyspace().name();
    if (call->Refuse(auth::CheckNotNodeName(options_.node_names, name))) return call;
    ChangeAccessCall access = AccessCall(
        call, [&name](auth::Policy& policy) { return auth::CreateTenant(policy, name); });
    DirectoryCall change;
    if (request->adopt()) {
      change =
          ChangeAccessCall{[&name, access](const DirectoryImage& image) -> StatusOr<DirectoryEdit> {
            ASSIGN_OR_RETURN(DirectoryEdit edit, access.edit(image));
            RETURN_IF_ERROR(CheckAdoptable(image, name));
            return edit;
          }};
    } else {
      StatusOr<CreateKeyspaceCall> create =
          DecodeTenantKeyspace(request->keyspace(), *node_->DirectoryView());
      if (call->Refuse(create.status())) return call;
      change = ChangeTenantCall{std::move(access), *std::move(create)};
    }
    node_->ChangeDirectory(std::move(change), Deadline(*context),
                           [this, call, &name, response](const DirectoryAnswer& answer) {
                             Encode(answer.unsettled, *response->mutable_unsettled());
                             v1::ListTenantsResponse listed;
                             if (answer.status.ok() &&
                                 flotilla::ListTenants(*node_->DirectoryView(), name, listed).ok())
                               response->mutable_tenant()->Swap(listed.mutable_tenants(0));
                             response->mutable_etcd_urls()->Swap(listed.mutable_etcd_urls());
                             call->End(answer.status);
                           });
    return call;
  }
  Reactor* ListTenants(Context* context, const v1::ListTenantsRequest* request,
                       v1::ListTenantsResponse* response) override {
    GuardedCall* const call = gate_.Begin(context, request);
    if (call->refused()) return call;
    node_->RefreshDirectory(Deadline(*context), [=, this](const Status& refreshed) {
      call->End(refreshed.ok()
                    ? flotilla::ListTenants(*node_->DirectoryView(), request->name(), *response)
                    : refreshed);
    });
    return call;
  }
  Reactor* DropTenant(Context* context, const v1::DropTenantRequest* request,
                      v1::DropTenantResponse* response) override {
    GuardedCall* const call = gate_.Begin(context, request);
    if (call->refused()) return call;
    const auto remove = [request](auth::Policy& policy) {
      return auth::DeleteTenant(policy, request->name());
    };
    node_->ChangeDirectory(
        ChangeTenantCall{AccessCall(call, remove),
                         DropKeyspaceCall{.name = request->name(), .retain = !request->purge()}},
        Deadline(*context), [call, response](const DirectoryAnswer& answer) {
          response->set_job_id(answer.job.value());
          Encode(answer.unsettled, *response->mutable_unsettled());
          call->End(answer.status);
        });
    return call;
  }

 private:
  static auth::Passwords::Attempt AttemptOf(const GuardedCall& call, const std::string& user,
                                            const std::string& password) {
    const auth::Caller& caller = *call.admission().caller;
    return {user, password, caller.address(), caller.action()};
  }

  MonoTime Deadline(const Context& context) const {
    return DeadlineOf(context, control_->clock(), options_.default_timeout);
  }

  ChangeAccessCall AccessCall(GuardedCall* call, auth::PolicyChange change, bool dry_run = false) {
    return {[call, change = std::move(change), dry_run,
             seed = control_->NewSeed()](const DirectoryImage& image) -> StatusOr<DirectoryEdit> {
      // The edit may have waited for the directory, and its caller been removed meanwhile.
      const auth::Standing now = call->admission().caller->permit().standing();
      if (now.enforced || call->permit().enforced()) {
        if (!now.account) return now.refusal;
        if (call->permit().rights().admin() && !now.account->rights.admin())
          return call->permit().Deny("change users and roles any more");
      }
      StatusOr<DirectoryEdit> made = auth::EditPolicy(image, change, seed);
      return dry_run && made.ok() ? DirectoryEdit() : made;
    }};
  }

  template <class Response>
  void Change(GuardedCall* call, MonoTime deadline, Response* response, auth::PolicyChange change,
              bool dry_run = false) {
    node_->ChangeDirectory(AccessCall(call, std::move(change), dry_run), deadline,
                           [call, response](const DirectoryAnswer& answer) {
                             Encode(answer.unsettled, *response->mutable_unsettled());
                             call->End(answer.status);
                           });
  }

  // Runs `prepare`, and gives the request's user the request's password, in one change.
  template <class Request>
  void ChangeWithPassword(GuardedCall* call, MonoTime deadline, const Request* request,
                          v1::AuthChange* response, const auth::PolicyChange& prepare) {
    const auto store = [=, this](const std::optional<internal::PasswordHash>& hash) {
      Change(call, deadline, response, [=](auth::Policy& policy) -> Status {
        RETURN_IF_ERROR(prepare(policy));
        ASSIGN_OR_RETURN(internal::StoredUser* const user, auth::EditUser(policy, request->name()));
        user->clear_password();
        if (hash) *user->mutable_password() = *hash;
        return absl::OkStatus();
      });
    };
    if (request->password().empty()) return store(std::nullopt);
    if (call->Refuse(auth::CheckNewPassword(request->password()))) return;
    passwords_->Hash(request->password(), call->admission().caller->address(),
                     [call, store](const StatusOr<internal::PasswordHash>& hash) {
                       if (!call->Refuse(hash.status())) store(*hash);
                     });
  }

  template <class Request>
  Reactor* ApplyRequest(Context* context, const Request* request, v1::AuthChange* response,
                        const Status& precondition = {}) {
    GuardedCall* const call = gate_.Begin(context, request);
    if (call->Refuse(precondition)) return call;
    Change(call, Deadline(*context), response,
           [request](auth::Policy& policy) { return Apply(*request, policy); });
    return call;
  }

  template <class Request, class Response>
  Reactor* ListFromPolicy(Context* context, const Request* request, Response* response) {
    GuardedCall* const call = gate_.Begin(context, request);
    if (call->refused()) return call;
    node_->RefreshDirectory(Deadline(*context), [=, this](const Status& refreshed) {
      call->End(refreshed.ok() ? List(*request, *control_->policy(), *response) : refreshed);
    });
    return call;
  }

  const AuthServiceOptions options_;
  Node* const node_;
  auth::AccessControl* const control_;
  auth::Passwords* const passwords_;
  const CallGate gate_;
};

}  // namespace

std::unique_ptr<v1::Auth::CallbackService> MakeAuthService(AuthServiceOptions options, Node* node,
                                                           auth::AccessControl* control,
                                                           auth::Passwords* passwords,
                                                           CallGate gate) {
  return std::make_unique<AuthService>(std::move(options), node, control, passwords,
                                       std::move(gate));
}

}  // namespace flotilla
