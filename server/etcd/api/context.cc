#include "server/etcd/api/context.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/planted.h"

namespace flotilla::etcd {
namespace {

constexpr std::size_t kResponseBytesMax = 1 << 30;
constexpr Duration kPermitPauseMin = std::chrono::milliseconds(20);
constexpr Duration kPermitPauseMax = std::chrono::milliseconds(320);

Task<Status> AwaitMemory(const Context* context, std::function<StatusOr<bool>()> reserve) {
  const std::shared_ptr<Call>& call = context->call;
  Strand& strand = context->backend().strand();
  for (bool waited = false;; waited = true) {
    CO_ASSIGN_OR_RETURN(const bool reserved, reserve());
    if (reserved) {
      // A wait may have taken a signal that was meant for the caller.
      if (waited) call->Wake();
      co_return absl::OkStatus();
    }
    const TimerId timer = strand.After(MemoryQueue::kPollPeriod, [call] { call->Wake(); });
    const Status woken = co_await call->Wait();
    strand.Cancel(timer);
    CO_RETURN_IF_ERROR(woken);
    const bool go_on = co_await SleepFor(Duration(0));
    if (!go_on) co_return ErrorOf(Failure::kStopped);
  }
}

}  // namespace

bool Context::IsRaised(pb::AlarmType alarm) const {
  const bool is_common = tenant == nullptr || Planted(Plant::kTenantAlarmsShared);
  return (keyspace.alarms >> alarm & 1U) != 0 || (is_common && backend().IsRaised(alarm));
}

Task<StatusOr<Timestamp>> Context::BeginReading(bool may_be_stale) {
  serializable = may_be_stale;
  if (!serializable) {
    StatusOr<Timestamp> now = co_await backend().Present();
    co_return now;
  }
  Timestamp now = co_await backend().PresentIfQuorum();
  if (!now) stale_since = now = std::max(backend().known(), backend().client().gateway()->Newest());
  co_return now;
}

StatusOr<bool> Context::TryReserve(std::size_t bytes, bool is_only_page) const {
  const std::size_t total = response_bytes + bytes;
  if (total <= kTinyResponseBytes) return true;
  const std::size_t copies = call->copies_of_response();
  call->bypass().reset();
  if (tenant != nullptr && !call->claim()) {
    const std::size_t more = total * copies - std::min(total * copies, call->share().amount());
    if (more == 0) return true;
    if (tenant->response_bytes->HasRoom(more)) {
      call->share() = {tenant->response_bytes, total * copies};
      return true;
    }
  } else if (!call->claim() && total <= shared->pages->BypassBytesMax()) {
    call->bypass().emplace(shared->pages, total * copies);
    return true;
  }
  // It leaves room for the caches and for the changes of the largest revision.
  if (const std::size_t limit = std::min(kResponseBytesMax, shared->memory_bytes / 8 * 3 / copies);
      response_bytes > limit) {
    return ErrorOf(
        absl::StatusCode::kResourceExhausted,
        fmt::format("flotilla: the response would exceed {}: read the range with a limit",
                    limit == kResponseBytesMax ? "1 GiB" : "3/8 of the node's --memory"));
  }
  auto& claim = call->claim();
  if (!claim) {
    const auto& queue = is_only_page ? shared->pages : shared->responses;
    if (queue->IsQueueFull()) return ErrorOf(Failure::kTooManyRequests);
    claim.emplace(queue, call);
  }
  if (!claim->TryGrow(total * copies, backend().client().Now())) return false;
  call->share() = {};
  return true;
}

Task<Status> Context::AwaitRoom(std::size_t bytes, bool is_only_page) const {
  return AwaitMemory(this, std::bind_front(&Context::TryReserve, this, bytes, is_only_page));
}

Task<Status> Context::AwaitTurn(MemoryQueue::Claim* claim, std::size_t weight,
                                MonoTime deadline) const {
  return AwaitMemory(this, [this, claim, weight, deadline]() -> StatusOr<bool> {
    const MonoTime now = backend().client().Now();
    if (now >= deadline) return ErrorOf(Failure::kTooManyRequests);
    return claim->TryGrow(weight, now);
  });
}

Task<Status> Context::Pause(Duration time) const {
  const bool go_on = co_await SleepFor(time);
  co_return go_on ? call->aborted() : ErrorOf(Failure::kStopped);
}

Task<Status> Context::AwaitPermit() {
  for (Duration pause = kPermitPauseMin; !TryRenewPermit();
       pause = std::min(2 * pause, kPermitPauseMax)) {
    if (permit.standing().account == nullptr || !HasSameTenant()) {
      Status refusal = permit.CheckCurrent();
      refusal.Update(ErrorOf(Failure::kPermissionDenied));
      if (!method->resumes) co_return refusal;
      // The client then logs in again, and learns from that whether it is locked out.
      co_return ErrorOf(absl::StatusCode::kUnavailable,
                        "flotilla: this stream needs new credentials");
    }
    CO_RETURN_IF_ERROR(co_await Pause(pause));
  }
  co_return absl::OkStatus();
}

void Context::AuditChange(const Message& request, const Status& outcome) const {
  if (caller == nullptr) return;
  caller->control().audit().Record({.kind = auth::AuditEvent::Kind::kChange,
                                    .user = caller->identity().user,
                                    .address = caller->address(),
                                    .action = caller->action(),
                                    .outcome = WithReason(outcome),
                                    .request = &request});
}

void Context::ReleaseRequest() {
  shared->request_bytes -= std::exchange(request_bytes, 0);
  holds = {};
}

void Context::Close() {
  if (caller != nullptr) caller->Close();
  --shared->open_calls;
  ReleaseRequest();
}

}  // namespace flotilla::etcd
