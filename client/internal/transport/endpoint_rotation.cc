#include "client/internal/transport/endpoint_rotation.h"

#include <fmt/format.h>
#include <grpc/support/time.h>

#include <algorithm>
#include <condition_variable>
#include <utility>

#include "base/backoff.h"
#include "base/random.h"
#include "client/errors.h"
#include "client/grpc_connector.h"

namespace flotilla::client {
namespace {

// gRPC cannot cancel a wait for a connection, so the wait checks its stop token this often.
constexpr Duration kConnectPollInterval = std::chrono::milliseconds(50);

}  // namespace

MonoTime MonotonicNow() { return RealClock().Now(); }

gpr_timespec ToGrpcDeadline(MonoTime deadline) {
  return gpr_time_add(gpr_now(GPR_CLOCK_MONOTONIC),
                      gpr_time_from_nanos((deadline - MonotonicNow()).count(), GPR_TIMESPAN));
}

bool PauseUntil(MonoTime deadline, const std::stop_token& stop) {
  std::mutex mutex;
  std::condition_variable_any stopped;
  std::unique_lock lock(mutex);
  stopped.wait_for(lock, stop, deadline - MonotonicNow(), [] { return false; });
  return !stop.stop_requested();
}

Status StoppedByCaller() { return Error(Reason::kCancelled, "the call was cancelled"); }

EndpointRotation::EndpointRotation(ClientOptions options, Duration ping_after)
    : options_(std::move(options)), ping_after_(ping_after), channels_(options_.endpoints.size()) {}

EndpointRotation::Plan EndpointRotation::DefaultPlan() const {
  return {.deadline = MonotonicNow() + options_.timeout,
          .attempt_timeout = channels_.size() == 1 ? options_.timeout : 2 * options_.stall_timeout,
          .attempt_timeout_max = options_.timeout,
          .wait_for_ready = options_.wait_for_ready};
}

Status EndpointRotation::Run(const Plan& plan, const Try& attempt) {
  Random random(SeedFromSystem());
  Duration timeout = plan.attempt_timeout;
  std::size_t unreachable = 0;  // consecutive attempts
  bool token_refused = false;
  Status cause;
  for (std::uint32_t number = 1; !plan.stop.stop_requested(); ++number) {
    const Endpoint endpoint = Current();
    const MonoTime deadline = std::min(plan.deadline, MonotonicNow() + timeout);
    Status status = Connect(endpoint, deadline, plan.stop);
    if (status.ok()) status = attempt(endpoint, deadline);
    if (status.ok()) return status;
    if (plan.stop.stop_requested()) break;

    const Reason reason = ReasonOf(status);
    if (!PrepareRetry(status)) return status;
    // A second refusal in a row is about the credentials, not about an old token.
    if (std::exchange(token_refused, reason == Reason::kUnauthenticated) && token_refused) {
      return status;
    }
    MoveOn(endpoint);
    if (MonotonicNow() >= deadline) timeout = std::min(2 * timeout, plan.attempt_timeout_max);
    unreachable = reason == Reason::kUnreachable ? unreachable + 1 : 0;
    // A missing quorum explains more than the timeouts and the dead nodes that come with it.
    if (ReasonOf(cause) != Reason::kNoQuorum) cause = status;
    if (!plan.wait_for_ready && unreachable >= channels_.size()) return cause;

    // Every endpoint is tried before the back-off begins to grow.
    const auto round = static_cast<std::uint32_t>(number / channels_.size());
    const MonoTime retry_at =
        MonotonicNow() + BackoffPause(round, options_.backoff_min, options_.backoff_max, random);
    if (retry_at >= plan.deadline) return cause;
    PauseUntil(retry_at, plan.stop);
  }
  return StoppedByCaller();
}

Status EndpointRotation::Call(const Plan& plan, const UnaryTry& attempt) {
  return Run(plan, [&](const Endpoint& endpoint, MonoTime deadline) {
    grpc::ClientContext context;
    context.set_deadline(ToGrpcDeadline(deadline));
    const std::stop_callback cancel(plan.stop, [&context] { context.TryCancel(); });
    return Explain(attempt(endpoint.channel, context), endpoint.address);
  });
}

void EndpointRotation::MoveOn(const Endpoint& failed) {
  // A new channel connects immediately, whereas the old one would fail until its back-off is over.
  const bool broken =
      failed.channel->GetState(/*try_to_connect=*/false) == GRPC_CHANNEL_TRANSIENT_FAILURE;
  const std::lock_guard lock(mutex_);
  if (broken && channels_[failed.index] == failed.channel) channels_[failed.index] = nullptr;
  if (current_ == failed.index) current_ = (current_ + 1) % channels_.size();
}

bool EndpointRotation::PrepareRetry(const Status& error) {
  const Reason reason = ReasonOf(error);
  if (reason != Reason::kUnauthenticated) return InfoOf(reason).retry != Retry::kNever;
  if (options_.login) options_.login->DiscardToken();
  return options_.login != nullptr;
}

Status EndpointRotation::Explain(const grpc::Status& status, const std::string& address) {
  if (status.ok()) return absl::OkStatus();
  const grpc::StatusCode code = status.error_code();
  const bool from_grpc = status.error_details().empty();
  if (from_grpc && code == grpc::StatusCode::DEADLINE_EXCEEDED) {
    return Error(Reason::kDeadlineExceeded, fmt::format("{} did not respond in time", address));
  }
  // These are how gRPC reports a stream that was reset, or a server that has shut down.
  const bool reset =
      from_grpc && (code == grpc::StatusCode::CANCELLED || code == grpc::StatusCode::INTERNAL ||
                    code == grpc::StatusCode::UNKNOWN);
  return FromGrpc(static_cast<int>(reset ? grpc::StatusCode::UNAVAILABLE : code),
                  status.error_message(), status.error_details(), address);
}

EndpointRotation::Endpoint EndpointRotation::Current() {
  const std::lock_guard lock(mutex_);
  const std::string& address = options_.endpoints[current_];
  std::shared_ptr<grpc::Channel>& channel = channels_[current_];
  if (!channel)
    channel = NewChannel(address, ping_after_, options_.tls.get(), options_.login.get());
  return {.index = current_, .address = address, .channel = channel};
}

Status EndpointRotation::Connect(const Endpoint& endpoint, MonoTime deadline,
                                 const std::stop_token& stop) {
  deadline = std::min(deadline, MonotonicNow() + options_.connection_timeout);
  while (!stop.stop_requested()) {
    const grpc_connectivity_state state = endpoint.channel->GetState(/*try_to_connect=*/true);
    // If the connection was refused, the call reports why.
    if (state != GRPC_CHANNEL_IDLE && state != GRPC_CHANNEL_CONNECTING) return absl::OkStatus();
    const MonoTime now = MonotonicNow();
    if (now >= deadline) {
      return Error(Reason::kDeadlineExceeded,
                   fmt::format("{} did not accept a connection in time", endpoint.address));
    }
    endpoint.channel->WaitForStateChange(
        state, ToGrpcDeadline(std::min(deadline, now + kConnectPollInterval)));
  }
  return StoppedByCaller();
}

}  // namespace flotilla::client
