#include "server/etcd/api/context.h"

#include <fmt/format.h>

#include <algorithm>

namespace flotilla::etcd {
namespace {

// A response up to this size waits for no memory.
constexpr std::size_t kSmallResponseBytes = 128 << 10;
constexpr std::size_t kResponseBytesMax = 1 << 30;
constexpr Duration kQuorumRetryPause = std::chrono::milliseconds(20);
// A waiting call looks this often for responses to evict, and whether the node stops.
constexpr Duration kRoomPollPeriod = std::chrono::milliseconds(500);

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
    const TimerId timer = strand.After(kRoomPollPeriod, [call] { call->Wake(); });
    const Status woken = co_await call->Wait();
    strand.Cancel(timer);
    CO_RETURN_IF_ERROR(woken);
    const bool go_on = co_await SleepFor(Duration(0));
    if (!go_on) co_return ErrorOf(Failure::kStopped);
  }
}

}  // namespace

Task<StatusOr<Timestamp>> Context::BeginReading(bool may_be_stale) {
  serializable = may_be_stale;
  if (!serializable) {
    StatusOr<Timestamp> now = co_await backend().Present();
    co_return now;
  }
  Timestamp now;
  const LocalClient& client = backend().client();
  const MonoTime deadline = client.Now() + kQuorumPatience;
  // Only the first reads of an outage wait.
  for (bool go_on = backend().node().HasLeader() || !backend().quorum_lost(); go_on;) {
    now = co_await backend().PresentWithin(deadline - client.Now());
    if (now || client.Now() + kQuorumRetryPause >= deadline) break;
    go_on = co_await SleepFor(kQuorumRetryPause);
  }
  if (!now) backend().NoteQuorumLost();
  if (!now) stale_since = now = std::max(backend().known(), client.gateway()->Newest());
  co_return now;
}

StatusOr<bool> Context::TryReserve(std::size_t bytes, bool is_only_page) const {
  if (response_bytes + bytes <= kSmallResponseBytes) return true;
  const std::size_t copies = call->copies_of_response();
  if (const std::size_t limit = std::min(kResponseBytesMax, shared->memory_bytes / 2 / copies);
      response_bytes > limit) {
    return ErrorOf(
        absl::StatusCode::kResourceExhausted,
        fmt::format("flotilla: the response would exceed {}: read the range with a limit",
                    limit == kResponseBytesMax ? "1 GiB" : "half of the node's --memory"));
  }
  auto& claim = call->claim();
  if (!claim) {
    const auto& queue = is_only_page ? shared->pages : shared->responses;
    if (queue->IsQueueFull()) return ErrorOf(Failure::kTooManyRequests);
    claim.emplace(queue, call);
  }
  return claim->TryGrow((response_bytes + bytes) * copies, backend().client().Now());
}

Task<Status> Context::AwaitRoom(std::size_t bytes) const {
  return AwaitMemory(this, [this, bytes] { return TryReserve(bytes); });
}

Task<Status> Context::AwaitTurn(MemoryQueue::Claim* claim) const {
  return AwaitMemory(this, [this, claim, deadline = backend().Deadline()]() -> StatusOr<bool> {
    const MonoTime now = backend().client().Now();
    if (now >= deadline) return ErrorOf(Failure::kTooManyRequests);
    return claim->TryGrow(request_bytes, now);
  });
}

void Context::Close() const {
  if (caller != nullptr) caller->Close();
  --shared->open_calls;
  shared->request_bytes -= request_bytes;
}

}  // namespace flotilla::etcd
