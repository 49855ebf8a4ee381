#include "server/v1/grpc/call_gate.h"

#include <fmt/format.h>

#include <string_view>

#include "base/cluster_header.h"
#include "server/auth/http_access.h"

namespace flotilla {
namespace {

auth::Credentials CredentialsOf(const grpc::CallbackServerContext& context) {
  RemoteClient client = GrpcClientOf(context);
  auth::Credentials credentials{std::move(client.address), client.tls,
                                std::move(client.certificate_name)};
  const auto header = context.client_metadata().find("authorization");
  if (header != context.client_metadata().end()) {
    const auto given = auth::ParseAuthorization({header->second.data(), header->second.size()});
    credentials.token = given ? given->token.value_or("") : "";
  }
  return credentials;
}

Status CheckNeed(const auth::Permit& permit, std::string_view method, Need need) {
  if (need == Need::kNothing) return absl::OkStatus();
  const bool anonymous = permit.enforced() && permit.standing().account == nullptr;
  if (!anonymous && Satisfies(permit.rights(), need)) return absl::OkStatus();
  if (!permit.rights().tenant().empty())
    return permit.Deny(fmt::format("call {}: a tenant's users have only the etcd API", method));
  return permit.Deny(fmt::format("call {}, which needs {}", method, Describe(need)));
}

}  // namespace

void CallAdmission::Audit(const google::protobuf::Message& request, const Status& outcome) const {
  if (caller == nullptr) return;
  caller->control().audit().Record({.kind = auth::AuditEvent::Kind::kChange,
                                    .user = caller->identity().user,
                                    .address = caller->address(),
                                    .action = rule->method,
                                    .outcome = outcome,
                                    .request = &request});
}

void CallAdmission::EndOnLoss(std::function<void(const Status&)> end, Need need) {
  if (caller == nullptr) return;
  caller->Monitor(std::move(slot),
                  [rule = rule, need, end = std::move(end)](const auth::Permit& now) {
                    Status allowed = CheckNeed(now, rule->method, rule->need);
                    if (allowed.ok()) allowed = CheckNeed(now, rule->method, need);
                    if (!allowed.ok()) end(allowed);
                  });
}

void CallAdmission::Close() {
  slot = nullptr;
  if (caller != nullptr) caller->Close();
}

GuardedCall::GuardedCall(CallAdmission admission, const google::protobuf::Message* request)
    : admission_(std::move(admission)), request_(request) {
  if (refused()) Finish(ToGrpc(admission_.status));
}

bool GuardedCall::Refuse(const Status& status) {
  if (refused()) return true;
  if (status.ok()) return false;
  End(status);
  return true;
}

void GuardedCall::End(const Status& status) {
  if (admission_.rule != nullptr && admission_.rule->kind == AccessRule::Kind::kChange) {
    admission_.Audit(*request_, status);
  }
  Finish(ToGrpc(permit().Redact(status)));
}

CallAdmission CallGate::Admit(const grpc::CallbackServerContext& context, const AccessRule* rule,
                              bool stream) const {
  if (rule == nullptr) return {Error(Reason::kPermissionDenied, "this RPC has no access rule")};
  if (refuses_plaintext_ && !GrpcClientOf(context).tls) {
    return {Error(Reason::kUnreachable, "this node needs TLS, and the connection is plaintext")};
  }
  const auto cluster = context.client_metadata().find(kClusterIdHeader);
  if (cluster_id_ && cluster != context.client_metadata().end() &&
      cluster->second != std::to_string(cluster_id_().value())) {
    return {Error(Reason::kUnreachable, "a member's address leads to a node of another cluster")};
  }
  const bool data = rule->kind == AccessRule::Kind::kData;
  if (control_ == nullptr || (data && !stream && !control_->enforced())) return {};
  // Operators must be able to ask a node why it is not ready. Its status names no keys.
  if (rule->method == "Cluster.Status" && !control_->known()) return {};

  auth::Credentials credentials = CredentialsOf(context);
  CallAdmission admission{.rule = rule, .tls = credentials.tls};
  admission.caller = control_->Identify(std::move(credentials), rule->method);
  admission.permit = admission.caller->permit();
  if (rule->need == Need::kAccount || rule->need == Need::kSecurityAdmin ||
      (rule->need == Need::kEtcdSecurityAdmin && !control_->options().etcd_rules)) {
    admission.permit = admission.permit.Enforced();
  }
  const auth::Permit& permit = admission.permit;
  if (permit.standing().account) on_authenticated_(admission.caller->address());
  if (!data && rule->need != Need::kNothing) admission.status = permit.CountRequest();
  if (admission.status.ok()) admission.status = CheckNeed(permit, rule->method, rule->need);
  if (admission.status.ok() && stream) {
    StatusOr<auth::Slot> slot = permit.OpenStream();
    admission.status = slot.status();
    if (slot.ok()) admission.slot = *std::move(slot);
  }
  return admission;
}

}  // namespace flotilla
