#include "client/locks.h"

#include <algorithm>
#include <charconv>
#include <map>
#include <string_view>
#include <utility>

#include "client/client.h"
#include "client/internal/transport/endpoint_rotation.h"
#include "client/internal/wire/wire.h"
#include "client/watch.h"
#include "flotilla/v1/lease.grpc.pb.h"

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

// The contenders of one lock, as the events of its prefix describe them.
class ContenderQueue {
 public:
  explicit ContenderQueue(std::size_t prefix_size) : prefix_size_(prefix_size) {}

  void Apply(const WatchEvent& event) {
    // Other keys under the prefix, such as those of the lock NAME/other, are not contenders.
    if (event.key.size() != prefix_size_ + kLeaseIdDigits) return;
    const std::string_view digits = std::string_view(event.key).substr(prefix_size_);
    if (digits.find_first_not_of("0123456789abcdef") != std::string_view::npos) return;
    std::uint64_t lease_id = 0;
    std::from_chars(digits.data(), digits.data() + digits.size(), lease_id, 16);
    if (lease_id == 0 || lease_id > INT64_MAX) return;
    if (event.kind == WatchEvent::Kind::kPut) {
      by_lease_[lease_id] = {lease_id, event.timestamp.value(), event.value};
    } else {
      by_lease_.erase(lease_id);
    }
  }

  std::optional<LockContender> Holder() const {
    const auto oldest =
        std::ranges::min_element(by_lease_, {}, [](const auto& one) { return one.second.token; });
    if (oldest == by_lease_.end()) return std::nullopt;
    return oldest->second;
  }

 private:
  const std::size_t prefix_size_;
  std::map<std::uint64_t, LockContender> by_lease_;
};

}  // namespace

StatusOr<std::unique_ptr<Locks>> Locks::Create(const ClientOptions& options) {
  RETURN_IF_ERROR(ValidateOptions(options));
  return std::unique_ptr<Locks>(
      new Locks(std::make_unique<EndpointRotation>(options, kLockPingAfter)));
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
  const MonoTime give_up_at = MonotonicNow() + wait;
  plan.deadline = give_up_at + endpoints_->options().timeout;

  v1::AcquireLockResponse response;
  Status status = endpoints_->Call(plan, [&](const auto& channel, grpc::ClientContext& context) {
    const Duration left = std::max(give_up_at - MonotonicNow(), Duration(0));
    if (left < kLockAttemptTimeout) SetDuration(left, request.mutable_wait());
    return v1::Locks::Stub(channel).Acquire(&context, request, &response);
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
  RETURN_IF_ERROR(endpoints_->Call(
      endpoints_->DefaultPlan(), [&](const auto& channel, grpc::ClientContext& context) {
        return v1::Locks::Stub(channel).Release(&context, request, &response);
      }));
  return response.released();
}

StatusOr<LockState> Locks::Describe(const std::string& name) {
  v1::DescribeLockRequest request;
  request.set_keyspace(endpoints_->options().keyspace);
  request.set_name(name);
  v1::DescribeLockResponse response;
  RETURN_IF_ERROR(endpoints_->Call(
      endpoints_->DefaultPlan(), [&](const auto& channel, grpc::ClientContext& context) {
        return v1::Locks::Stub(channel).Describe(&context, request, &response);
      }));
  LockState state{.count = response.count(), .timestamp = Timestamp(response.timestamp())};
  for (const auto& one : response.contenders()) state.contenders.push_back(ContenderFromWire(one));
  return state;
}

Status Locks::Observe(const std::string& name,
                      const std::function<bool(const std::optional<LockContender>&)>& on_change,
                      std::stop_token stop) {
  if (name.empty()) return Error(Reason::kBadRequest, "the lock's name is empty");
  const std::string prefix = name + "/";
  ASSIGN_OR_RETURN(const std::unique_ptr<Watch> watch,
                   Watch::Open(endpoints_->options(),
                               {.prefix = prefix, .snapshot = true, .stop = std::move(stop)}));
  ContenderQueue queue(prefix.size());
  std::optional<std::uint64_t> reported_token;  // 0 for a free lock
  const auto report = [&] {
    const std::optional<LockContender> holder = queue.Holder();
    const std::uint64_t token = holder ? holder->token : 0;
    return std::exchange(reported_token, token) == token || on_change(holder);
  };
  for (;;) {
    ASSIGN_OR_RETURN(const WatchBatch batch, watch->Next());
    const std::vector<WatchEvent>& events = batch.events;
    for (std::size_t i = 0; i < events.size(); ++i) {
      queue.Apply(events[i]);
      const bool ends_commit =
          i + 1 == events.size() || events[i + 1].timestamp != events[i].timestamp;
      if (!batch.snapshot && ends_commit && !report()) return absl::OkStatus();
    }
    if (batch.snapshot_complete && !report()) return absl::OkStatus();
  }
}

}  // namespace flotilla::client
