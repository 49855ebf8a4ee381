#include "server/etcd/api/frontend.h"

#include <utility>

#include "base/random.h"
#include "server/etcd/api/admission.h"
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

CallClass ClassOf(const Invocation& invocation) {
  const Message* const type = invocation.method->request;
  if (type == &pb::WatchRequest::default_instance()) return CallClass::kWatch;
  if (type == &pb::SnapshotRequest::default_instance() ||
      type == &pb::HashKVRequest::default_instance() ||
      type == &pb::HashRequest::default_instance()) {
    return CallClass::kList;
  }
  if (type != &pb::RangeRequest::default_instance()) return CallClass::kSmall;
  const auto* const range = static_cast<const pb::RangeRequest*>(invocation.request.get());
  return range != nullptr && ReturnsFewKeys(*range) ? CallClass::kSmall : CallClass::kList;
}

// A full node refuses lists first, and renewals and watches last.
std::size_t OpenCallsMaxFor(const MethodInfo& method, CallClass kind, std::size_t calls_max) {
  if (kind == CallClass::kList) return calls_max - calls_max / 4;
  return method.streams() ? calls_max + calls_max / 4 : calls_max;
}

// They are the lowest bounds that Start() applies to any call, so tenants never fill those.
Tenants::Options TenantBounds(const Frontend::Options& options) {
  return {.calls = options.calls_max - options.calls_max / 4,
          .connections = kGatewayConnectionsMax,
          .request_bytes = options.memory_bytes / 16,
          .response_bytes = options.memory_bytes / 16};
}

}  // namespace

Frontend::Frontend(Options options, World world)
    : options_(std::move(options)),
      world_(std::move(world)),
      shared_(new SharedState{
          .settings = options_.settings,
          .access = world_.access,
          .passwords = world_.passwords,
          .on_authenticated = world_.on_authenticated,
          .metrics = world_.metrics,
          .memory_bytes = options_.memory_bytes,
          .pressure = options_.memory_pressure,
          .tenants = {TenantBounds(options_), &world_.node->local_client().clock()}}) {
  if (!options_.settings.scratch_directory.empty()) {
    shared_->file_strand = world_.executor->NewBlockingStrand("etcd snapshots");
  }
  Random seeds(world_.seed);
  for (const std::string_view name : kLaneNames) {
    for (std::size_t i = 0; i < options_.lanes; ++i) {
      lanes_.push_back(std::make_unique<Lane>(name, options_, world_, shared_.get(), seeds.Next()));
    }
  }
}

Frontend::~Frontend() = default;

void Frontend::Start(Invocation invocation) {
  ++shared_->stats.Of(*invocation.method).started;
  Context context{.shared = shared_.get(), .method = invocation.method, .call = invocation.call};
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
  Status admitted = full ? ErrorOf(Failure::kTooManyRequests) : Admit(context, options_.keyspace);
  invocation.deferred = !full && IsPremature(context, admitted);
  if (invocation.deferred) admitted = absl::OkStatus();
  // A flood of refused calls must not count against the others while it waits for its lanes.
  if (!admitted.ok()) {
    invocation.request = nullptr;
    context.ReleaseRequest();
  }
  const auto row = static_cast<std::size_t>(kind);
  const std::uint64_t turn = started_[row]++ / (kind == CallClass::kSmall ? kSmallCallsPerLane : 1);
  lanes_[row * options_.lanes + turn % options_.lanes]->Start(
      std::move(invocation), std::move(context), std::move(admitted));
}

std::string Frontend::TenantOf(auth::Credentials credentials) const {
  if (world_.access == nullptr) return {};
  return world_.access->Identify(std::move(credentials), "page")->permit().rights().tenant();
}

void Frontend::PublishMember() { lanes_.front()->PublishMember(); }

void Frontend::Ping(Closure done) { lanes_.front()->Post(std::move(done)); }

MemberHealth& Frontend::health() { return shared_->health; }

CallStats& Frontend::stats() { return shared_->stats; }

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
