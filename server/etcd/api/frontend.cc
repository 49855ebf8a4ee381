#include "server/etcd/api/frontend.h"

#include <utility>

#include "base/gathering_strand.h"
#include "server/etcd/api/context.h"

namespace flotilla::etcd {
namespace {

constexpr Duration kLeaderPollPeriod = std::chrono::milliseconds(500);
// An ordinary election ends no stream.
constexpr int kPollsWithoutLeaderMax = 6;

// The Go client gives up a stream that ends with "no leader", and reopens it after other errors.
Status ErrorForClient(const Invocation& invocation, const Status& status) {
  Status error = ToEtcdError(status);
  const bool goes_on = invocation.method->streams() && !invocation.require_leader;
  return goes_on && error == ErrorOf(Failure::kNoLeader) ? ErrorOf(Failure::kTimedOut) : error;
}

}  // namespace

Frontend::Frontend(const Options& options, World world)
    : calls_max_(options.calls_max),
      world_(std::move(world)),
      strand_(std::make_unique<GatheringStrand>(world_.executor->NewStrand("etcd"))),
      shared_(
          new SharedState{.backend = {options.keyspace, options.timeout, world_.node, world_.seed},
                          .strand = strand_.get(),
                          .access = world_.access,
                          .passwords = world_.passwords}),
      scope_(strand_.get()) {}

Frontend::~Frontend() = default;

void Frontend::Start(Invocation invocation) {
  Context context{.shared = shared_.get(), .call = invocation.call};
  Status admitted = Admit(*invocation.method, context);
  strand_->Post([this, invocation = std::move(invocation), context = std::move(context),
                 admitted = std::move(admitted)]() mutable {
    if (scope_.stopping()) admitted = ErrorOf(Failure::kStopped);
    if (open_calls_ >= calls_max_) admitted = ErrorOf(Failure::kTooManyRequests);
    if (!admitted.ok()) return invocation.call->End(ErrorForClient(invocation, admitted), nullptr);
    ++open_calls_;
    scope_.Spawn(Serve(std::move(invocation), std::move(context)));
  });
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
  RETURN_IF_ERROR(context.permit.CheckSees(shared_->backend.keyspace_name()));
  if (!method.lasts()) return absl::OkStatus();
  ASSIGN_OR_RETURN(auth::Slot slot, context.permit.OpenStream());
  context.caller->Monitor(std::move(slot),
                          [call = context.call](const auth::Permit&) { call->Wake(); });
  return absl::OkStatus();
}

Task<> Frontend::Serve(Invocation invocation, Context context) {
  const MethodInfo& method = *invocation.method;
  const MonoTime begun = shared_->backend.client().Now();
  const std::uint64_t serial = next_serial_++;
  if (method.lasts()) lasting_[serial] = &invocation;
  const std::unique_ptr<Message> response(method.streams() ? nullptr : method.response->New());
  const Status status = co_await Run(&invocation, &context, response.get());
  if (method.lasts()) lasting_.erase(serial);
  if (context.caller != nullptr) context.caller->Close();
  if (world_.metrics != nullptr && method.metric) {
    world_.metrics->Count(method.metric, WithReason(status),
                          shared_->backend.client().Now() - begun);
  }
  invocation.call->End(
      ErrorForClient(invocation, IsEtcdError(status) ? status : context.permit.Redact(status)),
      status.ok() ? response.get() : nullptr);
  context.ReleaseResponses();
  --open_calls_;
}

Task<Status> Frontend::Run(Invocation* invocation, Context* context, Message* response) {
  const MethodInfo& method = *invocation->method;
  if (method.lasts() && draining_) co_return ErrorOf(Failure::kStopped);
  if (invocation->require_leader) {
    if (!world_.node->HasLeader()) co_return ErrorOf(Failure::kNoLeader);
    if (method.lasts() && !std::exchange(monitoring_, true)) scope_.Spawn(MonitorLeader());
  }
  context->keyspace = shared_->backend.FindKeyspace().value_or(Keyspace());
  if (!context->keyspace.id && method.kind >= MethodInfo::Kind::kUnary) {
    CO_ASSIGN_OR_RETURN(context->keyspace, co_await shared_->backend.OpenKeyspace());
  }
  Status status = co_await method.serve(context, invocation->request.get(), response);
  co_return status;
}

Task<> Frontend::MonitorLeader() {
  for (int polls = 0; !lasting_.empty();) {
    const bool go_on = co_await SleepFor(kLeaderPollPeriod);
    if (!go_on) break;
    polls = world_.node->HasLeader() ? 0 : polls + 1;
    if (polls < kPollsWithoutLeaderMax) continue;
    for (const auto& [serial, invocation] : lasting_) {
      if (invocation->require_leader) invocation->call->Abort(ErrorOf(Failure::kNoLeader));
    }
  }
  monitoring_ = false;
}

void Frontend::Drain() {
  strand_->Post([this] {
    draining_ = true;
    for (const auto& [serial, invocation] : lasting_)
      invocation->call->Abort(ErrorOf(Failure::kStopped));
  });
}

void Frontend::Stop(Closure done) {
  strand_->Post([this, done = std::move(done)]() mutable { scope_.Stop(std::move(done)); });
}

}  // namespace flotilla::etcd
