#include "server/etcd/api/admission.h"

#include <utility>

namespace flotilla::etcd {
namespace {

// They must not take the places of known callers.
constexpr std::size_t kWaitingStrangersMax = 2048;
constexpr Duration kAdmissionPause = std::chrono::milliseconds(50);
// The status must also come from a node that has lost its cluster.
constexpr Duration kStatusAdmissionTime = std::chrono::seconds(1);

}  // namespace

Status Admit(Context& context, std::string_view keyspace) {
  using enum MethodInfo::Kind;
  const MethodInfo& method = *context.method;
  auth::AccessControl* const access = context.shared->access;
  // A call that lasts needs an identity in case authentication is turned on, and a change needs one
  // for the audit log.
  if (access == nullptr || method.kind == kPublic ||
      (method.kind == kUnary && !access->enforced())) {
    return absl::OkStatus();
  }
  auth::Credentials credentials = context.call->credentials();
  credentials.extends_token = true;
  context.caller = access->Identify(credentials, method.name);
  context.permit = context.caller->permit();
  if (context.permit.standing().account) context.shared->on_authenticated(credentials.address);
  const Status counted = context.permit.CountRequest();
  if (absl::IsUnauthenticated(counted) && !credentials.token) {
    return ErrorOf(context.caller->identity().user.empty() ? Failure::kEmptyUser
                                                           : Failure::kPermissionDenied);
  }
  RETURN_IF_ERROR(counted);
  if (method.kind == kStatus) return absl::OkStatus();
  RETURN_IF_ERROR(context.permit.CheckCurrent());
  if (method.kind == kManagement) return absl::OkStatus();
  RETURN_IF_ERROR(context.permit.CheckSees(keyspace));
  if (!method.lasts()) return absl::OkStatus();
  ASSIGN_OR_RETURN(auth::Slot slot, context.permit.OpenStream());
  context.caller->Monitor(std::move(slot),
                          [call = context.call](const auth::Permit&) { call->Wake(); });
  return absl::OkStatus();
}

bool IsPremature(const Context& context, const Status& refusal) {
  if (refusal.ok()) return false;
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
  co_return Admit(*context, backend.keyspace_name());
}

}  // namespace flotilla::etcd
