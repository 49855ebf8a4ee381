#include "server/etcd/api/frontend.h"

#include <utility>

#include "base/random.h"
#include "server/etcd/api/lane.h"

namespace flotilla::etcd {
namespace {

// Each class of calls has lanes of its own, so that none waits for the encoding of another.
enum class CallClass : std::uint8_t { kSmall, kWatch, kList };
constexpr std::string_view kLaneNames[] = {"etcd calls", "etcd watches", "etcd lists"};
// This many small calls in a row take the same lane, where they form batches.
constexpr std::uint64_t kSmallCallsPerLane = 32;
// What an open call takes besides its request, mostly in the transport.
constexpr std::size_t kCallBytes = 16 << 10;
constexpr std::int64_t kSmallRangeKeysMax = 16;

CallClass ClassOf(const Invocation& invocation) {
  const Message* const type = invocation.method->request;
  if (type == &pb::WatchRequest::default_instance()) return CallClass::kWatch;
  if (type != &pb::RangeRequest::default_instance()) return CallClass::kSmall;
  const auto* const range = static_cast<const pb::RangeRequest*>(invocation.request.get());
  const bool small =
      range != nullptr && (range->range_end().empty() || range->count_only() ||
                           (range->limit() > 0 && range->limit() <= kSmallRangeKeysMax));
  return small ? CallClass::kSmall : CallClass::kList;
}

// A full node refuses lists first, and renewals and watches last.
std::size_t OpenCallsMaxFor(const MethodInfo& method, CallClass kind, std::size_t calls_max) {
  if (kind == CallClass::kList) return calls_max - calls_max / 4;
  return method.streams() ? calls_max + calls_max / 4 : calls_max;
}

}  // namespace

Frontend::Frontend(Options options, World world)
    : options_(std::move(options)),
      world_(std::move(world)),
      shared_(new SharedState{.access = world_.access,
                              .passwords = world_.passwords,
                              .metrics = world_.metrics,
                              .memory_bytes = options_.memory_bytes,
                              .pressure = options_.memory_pressure}) {
  Random seeds(world_.seed);
  for (const std::string_view name : kLaneNames) {
    for (std::size_t i = 0; i < options_.lanes; ++i) {
      lanes_.push_back(std::make_unique<Lane>(name, options_, world_, shared_.get(), seeds.Next()));
    }
  }
}

Frontend::~Frontend() = default;

void Frontend::Start(Invocation invocation) {
  Context context{.shared = shared_.get(), .call = invocation.call};
  const CallClass kind = ClassOf(invocation);
  if (!invocation.method->lasts())
    context.request_bytes = kCallBytes + invocation.request->ByteSizeLong();
  const std::size_t bytes = shared_->request_bytes += context.request_bytes;
  std::size_t sixteenths = 4;
  if (context.is_large() || kind == CallClass::kList) sixteenths = 3;
  if (context.is_large() && shared_->pressure()) sixteenths = 1;
  const bool full =
      shared_->open_calls++ >= OpenCallsMaxFor(*invocation.method, kind, options_.calls_max) ||
      (context.request_bytes > 0 && bytes > options_.memory_bytes / 16 * sixteenths);
  Status admitted = full ? ErrorOf(Failure::kTooManyRequests) : Admit(*invocation.method, context);
  const auto row = static_cast<std::size_t>(kind);
  const std::uint64_t turn = started_[row]++ / (kind == CallClass::kSmall ? kSmallCallsPerLane : 1);
  lanes_[row * options_.lanes + turn % options_.lanes]->Start(
      std::move(invocation), std::move(context), std::move(admitted));
}

Status Frontend::Admit(const MethodInfo& method, Context& context) const {
  // A call that lasts needs an identity in case authentication is turned on.
  if (world_.access == nullptr || method.kind == MethodInfo::Kind::kPublic ||
      (!method.lasts() && !world_.access->enforced())) {
    return absl::OkStatus();
  }
  const auth::Credentials credentials = context.call->credentials();
  context.caller = world_.access->Identify(credentials, method.name);
  context.permit = context.caller->permit();
  if (context.permit.standing().account) world_.on_authenticated(credentials.address);
  const Status counted = context.permit.CountRequest();
  if (absl::IsUnauthenticated(counted) && !credentials.token) {
    return ErrorOf(credentials.common_name.empty() ? Failure::kEmptyUser
                                                   : Failure::kPermissionDenied);
  }
  RETURN_IF_ERROR(counted);
  if (method.kind == MethodInfo::Kind::kStatus) return absl::OkStatus();
  RETURN_IF_ERROR(context.permit.CheckCurrent());
  RETURN_IF_ERROR(context.permit.CheckSees(options_.keyspace));
  if (!method.lasts()) return absl::OkStatus();
  ASSIGN_OR_RETURN(auth::Slot slot, context.permit.OpenStream());
  context.caller->Monitor(std::move(slot),
                          [call = context.call](const auth::Permit&) { call->Wake(); });
  return absl::OkStatus();
}

void Frontend::Drain() {
  for (const std::unique_ptr<Lane>& lane : lanes_) lane->Drain();
}

void Frontend::Stop(Closure done) {
  const auto running = std::make_shared<std::atomic<std::size_t>>(lanes_.size());
  const auto last = std::make_shared<Closure>(std::move(done));
  for (const std::unique_ptr<Lane>& lane : lanes_) {
    lane->Stop([running, last] {
      if (--*running == 0) (*last)();
    });
  }
}

}  // namespace flotilla::etcd
