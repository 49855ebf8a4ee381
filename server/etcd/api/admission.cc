#include "server/etcd/api/admission.h"

#include <utility>

#include "base/planted.h"

namespace flotilla::etcd {
namespace {

// They must not take the places of known callers.
constexpr std::size_t kWaitingStrangersMax = 2048;
constexpr Duration kAdmissionPause = std::chrono::milliseconds(50);
// The status must also come from a node that has lost its cluster.
constexpr Duration kStatusAdmissionTime = std::chrono::seconds(1);

// Makes it a call of the caller's tenant, if there is one, and takes its part of the shares.
Status EnterTenant(Context& context) {
  const std::string& name = context.permit.rights().tenant();
  // A call that waits for its admission comes here twice.
  if (context.tenant != nullptr)
    return context.HasSameTenant() ? Status() : ErrorOf(Failure::kPermissionDenied);
  if (name.empty()) return absl::OkStatus();
  context.tenant = context.shared->tenants.Of(name);
  const Tenant& tenant = *context.tenant;
  const std::array<std::pair<const std::shared_ptr<FairShare>*, std::size_t>, 3> wanted{
      {{&tenant.calls, 1},
       {&tenant.connections, context.call->holds_connection() ? 1 : 0},
       {&tenant.request_bytes, context.request_bytes}}};
  for (auto hold = context.holds.begin(); const auto& [share, amount] : wanted) {
    if (amount == 0) continue;
    if (!(*share)->HasRoom(amount) && !Planted(Plant::kTenantTakesAllCalls))
      return ErrorOf(Failure::kTooManyRequests);
    *hold++ = {*share, amount};
  }
  return absl::OkStatus();
}

}  // namespace

Status Admit(Context& context, std::string_view common_keyspace) {
  using enum MethodInfo::Kind;
  const MethodInfo& method = *context.method;
  auth::AccessControl* const access = context.shared->access;
  // A call that lasts needs an identity in case authentication is turned on, and a change needs one
  // for the audit log.
  if (access == nullptr ||
      ((method.kind == kUnary || method.kind == kPublic) && !access->enforced()))
    return absl::OkStatus();
  auth::Credentials credentials = context.call->credentials();
  credentials.extends_token = method.kind != kPublic;
  std::shared_ptr<auth::Caller> caller = access->Identify(credentials, method.name);
  auth::Permit permit = caller->permit();
  if (method.kind == kPublic && permit.rights().tenant().empty()) return absl::OkStatus();
  context.caller = std::move(caller);
  context.permit = std::move(permit);
  if (context.permit.standing().account) context.shared->on_authenticated(credentials.address);
  RETURN_IF_ERROR(EnterTenant(context));
  if (method.kind == kPublic) return absl::OkStatus();
  const Status counted = context.permit.CountRequest();
  if (absl::IsUnauthenticated(counted) && !credentials.token) {
    return ErrorOf(context.caller->identity().user.empty() ? Failure::kEmptyUser
                                                           : Failure::kPermissionDenied);
  }
  RETURN_IF_ERROR(counted);
  if (method.kind == kStatus) return absl::OkStatus();
  RETURN_IF_ERROR(context.permit.CheckCurrent());
  if (method.kind == kManagement) return absl::OkStatus();
  RETURN_IF_ERROR(
      context.permit.CheckSees(context.tenant != nullptr ? context.tenant->name : common_keyspace));
  if (!method.lasts()) return absl::OkStatus();
  ASSIGN_OR_RETURN(auth::Slot slot, context.permit.OpenStream());
  context.caller->Monitor(std::move(slot),
                          [call = context.call](const auth::Permit&) { call->Wake(); });
  return absl::OkStatus();
}

bool IsPremature(const Context& context, const Status& refusal) {
  if (refusal.ok() || refusal == ErrorOf(Failure::kTooManyRequests)) return false;
  return absl::IsUnavailable(refusal) || !context.shared->access->ready();
}

Task<Status> PauseStranger(const Context* context) {
  std::atomic<std::size_t>& waiting = context->shared->waiting_strangers;
  Status paused =
      ErrorOf(absl::StatusCode::kUnavailable, "flotilla: too many calls wait for their admission");
  if (waiting++ < kWaitingStrangersMax) paused = co_await context->Pause(kAdmissionPause);
  --waiting;
  co_return paused;
}

Task<Status> AwaitAdmission(Context* context) {
  const Backend& backend = context->backend();
  const bool is_status = context->method->kind == MethodInfo::Kind::kStatus;
  const MonoTime deadline =
      is_status ? backend.client().Now() + kStatusAdmissionTime : backend.Deadline();
  do {
    if (backend.client().Now() >= deadline) co_return ErrorOf(Failure::kNoLeader);
    Task<Status> pause = context->permit.standing().account ? context->Pause(kAdmissionPause)
                                                            : PauseStranger(context);
    CO_RETURN_IF_ERROR(co_await std::move(pause));
  } while (!context->shared->access->ready());
  co_return Admit(*context, backend.common_keyspace());
}

}  // namespace flotilla::etcd
