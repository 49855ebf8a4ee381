#include "client/locks.h"

#include <algorithm>
#include <utility>

#include "client/client.h"
#include "client/internal/transport/endpoint_rotation.h"
#include "client/internal/transport/grpc_world.h"
#include "client/internal/wire/wire.h"
#include "client/watch.h"
#include "flotilla/v1/lease.pb.h"

namespace flotilla::client {
namespace {

// A waiting call gets no responses, so pings detect a node that has stopped.
constexpr Duration kLockPingAfter = std::chrono::seconds(1);
// A waiter also changes its node this often, in case that node is cut off from the others.
constexpr Duration kLockAttemptTimeout = std::chrono::seconds(15);
constexpr std::size_t kLeaseIdDigits = 16;

LockContender ContenderFromWire(const v1::LockContender& from) {
  return {.lease_id = from.lease_id(), .token = from.token(), .value = from.value()};
}

// Errors after which a call without a time limit tries again.
bool IsTransient(const Status& error) {
  return !error.ok() && InfoOf(ReasonOf(error)).retry != Retry::kNever;
}

StatusOr<LockState> DescribeLock(EndpointRotation& endpoints, const EndpointRotation::Plan& plan,
                                 const std::string& name, Timestamp as_of) {
  v1::DescribeLockRequest request;
  request.set_keyspace(endpoints.options().keyspace);
  request.set_name(name);
  request.set_read_timestamp(as_of.value());
  v1::DescribeLockResponse response;
  RETURN_IF_ERROR(endpoints.Call(plan, {"/flotilla.v1.Locks/Describe", &request, &response}));
  LockState state{.count = response.count(), .timestamp = Timestamp(response.timestamp())};
  for (const auto& one : response.contenders()) state.contenders.push_back(ContenderFromWire(one));
  return state;
}

// Returns OK once the fence's key is gone or has another version.
Status WatchFence(std::shared_ptr<BlockingWorld> world, const ClientOptions& options,
                  const Fence& fence, const std::stop_token& stop) {
  ASSIGN_OR_RETURN(
      const std::unique_ptr<Watch> watch,
      Watch::OpenIn(std::move(world), options, {.key = fence.key, .snapshot = true, .stop = stop}));
  for (bool held = false;;) {
    ASSIGN_OR_RETURN(const WatchBatch batch, watch->Next());
    for (const WatchEvent& event : batch.events) held = event.timestamp.value() == fence.token;
    if (!held && (!batch.snapshot || batch.snapshot_complete)) return absl::OkStatus();
  }
}

}  // namespace

StatusOr<std::unique_ptr<Locks>> Locks::Create(const ClientOptions& options) {
  return CreateIn(std::make_shared<GrpcWorld>(options, kLockPingAfter), options);
}

StatusOr<std::unique_ptr<Locks>> Locks::CreateIn(std::shared_ptr<BlockingWorld> world,
                                                 const ClientOptions& options) {
  RETURN_IF_ERROR(ValidateOptions(options));
  return std::unique_ptr<Locks>(new Locks(std::make_unique<EndpointRotation>(
      options, std::move(world), EndpointRotation::Nodes::kMembers)));
}

Locks::Locks(std::unique_ptr<EndpointRotation> endpoints) : endpoints_(std::move(endpoints)) {}

Locks::~Locks() = default;

StatusOr<AcquireResult> Locks::Acquire(const std::string& name, std::uint64_t lease_id,
                                       const AcquireOptions& options) {
  v1::AcquireLockRequest request;
  request.set_keyspace(endpoints_->options().keyspace);
  request.set_name(name);
  request.set_lease_id(lease_id);
  request.set_value(options.value);
  EndpointRotation::Plan plan{.attempt_timeout = kLockAttemptTimeout,
                              .attempt_timeout_max = kLockAttemptTimeout,
                              .stop = options.stop};
  // A century is as good as no limit, and cannot overflow the clock.
  const Duration wait =
      std::min<Duration>(options.wait.value_or(Duration::max()), std::chrono::years(100));
  const MonoTime give_up_at = endpoints_->world()->Now() + wait;
  plan.deadline = give_up_at + endpoints_->options().timeout;

  v1::AcquireLockResponse response;
  Status status = endpoints_->Call(plan, {"/flotilla.v1.Locks/Acquire", &request, &response}, [&] {
    // A waiter has no successful calls that would do it.
    if (wait > Duration(0)) endpoints_->FollowMembers();
    const Duration left = std::max(give_up_at - endpoints_->world()->Now(), Duration(0));
    if (left < kLockAttemptTimeout) SetDuration(left, request.mutable_wait());
  });
  if (!status.ok()) {
    // The contender stays queued after a failed call, and could acquire the lock unnoticed.
    Release(name, lease_id).IgnoreError();
    return status;
  }
  return AcquireResult{.acquired = response.acquired(),
                       .fence = {.keyspace = response.fence().keyspace(),
                                 .key = response.fence().key(),
                                 .token = response.fence().token()},
                       .holder = ContenderFromWire(response.holder())};
}

StatusOr<bool> Locks::Release(const std::string& name, std::uint64_t lease_id,
                              std::uint64_t token) {
  v1::ReleaseLockRequest request;
  request.set_keyspace(endpoints_->options().keyspace);
  request.set_name(name);
  request.set_lease_id(lease_id);
  request.set_token(token);
  v1::ReleaseLockResponse response;
  RETURN_IF_ERROR(endpoints_->Call(endpoints_->DefaultPlan(),
                                   {"/flotilla.v1.Locks/Release", &request, &response}));
  return response.released();
}

StatusOr<LockState> Locks::Describe(const std::string& name) {
  return DescribeLock(*endpoints_, endpoints_->DefaultPlan(), name, Timestamp());
}

Status Locks::Observe(const std::string& name,
                      const std::function<bool(const std::optional<LockContender>&)>& on_change,
                      std::stop_token stop) {
  if (name.empty()) return Error(Reason::kBadRequest, "the lock's name is empty");
  ASSIGN_OR_RETURN(const std::unique_ptr<Watch> watch,
                   Watch::OpenIn(endpoints_->world(), endpoints_->options(),
                                 {.prefix = name + "/", .stop = stop}));
  EndpointRotation::Plan plan = endpoints_->DefaultPlan();
  plan.deadline = MonoTime::max();
  plan.wait_for_ready = true;
  plan.stop = std::move(stop);
  // Only the server can tell a contender from another key, so each change is a reason to ask.
  std::vector<Timestamp> changes{watch->position().front().checkpoint};
  Timestamp described;
  std::optional<std::uint64_t> reported_token;  // 0 for a free lock
  for (;;) {
    for (const Timestamp change : std::exchange(changes, {})) {
      if (change <= described) continue;
      StatusOr<LockState> state = DescribeLock(*endpoints_, plan, name, change);
      if (ReasonOf(state.status()) == Reason::kTimestampTooOld) {
        state = DescribeLock(*endpoints_, plan, name, Timestamp());
      }
      RETURN_IF_ERROR(state.status());
      described = state->timestamp;
      std::optional<LockContender> holder;
      if (!state->contenders.empty()) holder = std::move(state->contenders.front());
      const std::uint64_t token = holder ? holder->token : 0;
      if (std::exchange(reported_token, token) != token && !on_change(holder)) {
        return absl::OkStatus();
      }
    }
    ASSIGN_OR_RETURN(const WatchBatch batch, watch->Next());
    for (const WatchEvent& event : batch.events) {
      if (event.key.size() == name.size() + 1 + kLeaseIdDigits) changes.push_back(event.timestamp);
    }
  }
}

Status Locks::AwaitLoss(const Fence& fence, const std::stop_token& stop) {
  ClientOptions options = endpoints_->options();
  options.keyspace = fence.keyspace;
  for (;;) {
    Status status = WatchFence(endpoints_->world(), options, fence, stop);
    const Reason reason = ReasonOf(status);
    if (reason == Reason::kKeyspaceNotFound) return absl::OkStatus();
    if (!IsTransient(status) && reason != Reason::kTimestampTooOld) return status;
    if (!endpoints_->world()->PauseUntil(endpoints_->world()->Now() + options.backoff_max, stop))
      return StoppedByCaller();
  }
}

}  // namespace flotilla::client
