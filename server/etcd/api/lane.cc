#include "server/etcd/api/lane.h"

#include <utility>

#include "base/gathering_strand.h"
#include "server/etcd/api/admission.h"
#include "server/etcd/api/members.h"

namespace flotilla::etcd {
namespace {

constexpr Duration kLeaderPollPeriod = std::chrono::milliseconds(500);
// An ordinary election ends no stream.
constexpr int kPollsWithoutLeaderMax = 6;
constexpr Duration kTenantChangePause = std::chrono::milliseconds(20);
constexpr Duration kStartPollPeriod = std::chrono::milliseconds(50);

// The Go client reopens a stream only after `Unavailable`, unless that is "no leader". It logs in
// for each stream, and a failed login ends the stream in the same way. A member of etcd is not
// heard at all while it starts or stops, so "no leader" is only for a node that `is_running`.
Status ErrorForClient(const Invocation& invocation, const Status& status, bool is_running) {
  Status error = ToEtcdError(status);
  if (error.ok()) return error;
  const MethodInfo& method = *invocation.method;
  if (error == ErrorOf(Failure::kNoLeader)) {
    const bool goes_on =
        (method.streams() || method.resumes) && !(invocation.require_leader && is_running);
    if (!goes_on) return error;
    error = ErrorOf(Failure::kTimedOut);
  }
  if (!method.resumes || (method.streams() && absl::IsUnavailable(error)) || !MayPass(error))
    return error;
  // The client would recognize etcd's text, and restore its code or, after a login, drop it.
  return ErrorOf(absl::StatusCode::kUnavailable,
                 "flotilla: try again: " + std::string(MessageOf(error)));
}

void CountRefusal(const Context& context, const Status& status) {
  if (!absl::IsResourceExhausted(status)) return;
  if (const auto keyspace = context.backend().FindKeyspace(context.keyspace_name()))
    context.meters().CountRefusal(keyspace->id);
}

// Renewals and revocations are free, so that a busy client neither loses its leases nor piles them
// up. A stream of watches counts each watch instead.
bool CountsAgainstRate(const MethodInfo& method) {
  return method.kind >= MethodInfo::Kind::kUnary && method.http_path != "watch" &&
         method.http_path != "lease/keepalive" && method.http_path != "lease/revoke";
}

}  // namespace

Lane::Lane(std::string_view name, const Frontend::Options& options, const Frontend::World& world,
           SharedState* shared, std::uint64_t seed)
    : shared_(shared),
      strand_(std::make_unique<GatheringStrand>(world.executor->NewStrand(name))),
      backend_(options.keyspace, options.timeout, &shared->settings, world.node,
               &shared->known_time, strand_.get(), seed),
      scope_(strand_.get()) {}

void Lane::Start(Invocation invocation, Context context, Status admitted) {
  context.lane_backend = &backend_;
  strand_->Post([this, invocation = std::move(invocation), context = std::move(context),
                 admitted = std::move(admitted)]() mutable {
    if (scope_.stopping()) admitted = ErrorOf(Failure::kStopped);
    if (admitted.ok()) return scope_.Spawn(Serve(std::move(invocation), std::move(context)));
    context.Close();
    CountRefusal(context, admitted);
    End(invocation, admitted, nullptr, Duration(0));
  });
}

void Lane::End(const Invocation& invocation, const Status& status, Message* response,
               Duration took) {
  const Status error = ErrorForClient(invocation, status, shared_->has_served && !draining_);
  shared_->stats.Of(*invocation.method).CountEnd(error, took);
  invocation.call->End(error, error.ok() ? response : nullptr);
}

void Lane::PublishMember() {
  strand_->Post([this] {
    if (scope_.stopping()) return;
    scope_.Spawn(KeepMemberPublished(&backend_));
    scope_.Spawn(AwaitService());
  });
}

Task<> Lane::Serve(Invocation invocation, Context context) {
  const MethodInfo& method = *invocation.method;
  const MonoTime begun = backend_.client().Now();
  const std::uint64_t serial = next_serial_++;
  if (method.lasts()) lasting_[serial] = &invocation;
  const std::unique_ptr<Message> response(method.streams() ? nullptr : method.response->New());
  const Status status = co_await Run(&invocation, &context, response.get());
  if (method.lasts()) lasting_.erase(serial);
  context.Close();
  CountRefusal(context, status);
  const Duration took = backend_.client().Now() - begun;
  if (shared_->metrics != nullptr && method.metric) {
    shared_->metrics->Count(method.metric, WithReason(status), took);
  }
  context.BeginSending();
  End(invocation, IsEtcdError(status) ? status : context.permit.Redact(status), response.get(),
      took);
}

Task<Status> Lane::Run(Invocation* invocation, Context* context, Message* response) {
  const MethodInfo& method = *invocation->method;
  if (method.lasts() && draining_) co_return ErrorOf(Failure::kStopped);
  if (invocation->require_leader) {
    // The clients of a leader that stops open their streams again while its successor is elected.
    if (!backend_.node().HasLeader()) {
      if (!shared_->has_served || !(method.lasts() || method.resumes))
        co_return ErrorOf(Failure::kNoLeader);
      const bool elected =
          co_await backend_.AwaitLeader(kPollsWithoutLeaderMax * kLeaderPollPeriod);
      if (!elected) co_return ErrorOf(Failure::kNoLeader);
    }
    if (method.lasts() && !std::exchange(monitoring_, true)) scope_.Spawn(MonitorLeader());
  }
  if (invocation->deferred) CO_RETURN_IF_ERROR(co_await AwaitAdmission(context));
  backend_.FollowRoster();
  std::optional<MemoryQueue::Claim> turn;
  const auto wanted =
      context->tenant != nullptr ? TurnOf(method, invocation->request.get()) : std::nullopt;
  if (method.uses_data || method.resumes) shared_->tenants.NoteCall(context->tenant.get());
  context->keyspace = backend_.FindKeyspace(context->keyspace_name()).value_or(Keyspace());
  if (method.uses_data && context->IsRaised(pb::CORRUPT)) co_return ErrorOf(Failure::kCorrupt);
  if (CountsAgainstRate(method)) CO_RETURN_IF_ERROR(context->CountRequest());
  if (wanted) {
    turn.emplace(context->tenant->TurnsFor(wanted->work), context->call);
    CO_RETURN_IF_ERROR(co_await context->AwaitTurn(&*turn, wanted->weight, backend_.Deadline()));
    // The wait may have been long.
    context->keyspace = backend_.FindKeyspace(context->keyspace_name()).value_or(Keyspace());
    if (method.kind >= MethodInfo::Kind::kUnary) {
      context->TryRenewPermit();
      if (!context->HasSameTenant()) co_return ErrorOf(Failure::kPermissionDenied);
    }
  }
  if (!context->keyspace.id && method.kind >= MethodInfo::Kind::kUnary) {
    CO_ASSIGN_OR_RETURN(context->keyspace,
                        co_await backend_.OpenKeyspace(context->keyspace_name()));
  }
  std::optional<MemoryQueue::Claim> running;
  if (context->is_large()) {
    running.emplace(shared_->requests, context->call);
    CO_RETURN_IF_ERROR(
        co_await context->AwaitTurn(&*running, context->request_bytes, backend_.Deadline()));
  }
  Status status = co_await method.serve(context, invocation->request.get(), response);
  // It leaves the directory to the edits of other nodes for a moment.
  if (wanted && wanted->work == Work::kChange) co_await SleepFor(kTenantChangePause);
  co_return status;
}

Task<> Lane::AwaitService() {
  while (!backend_.node().HasLeader() ||
         (shared_->access != nullptr && !shared_->access->ready())) {
    const bool go_on = co_await SleepFor(kStartPollPeriod);
    if (!go_on) co_return;
  }
  shared_->has_served = true;
}

Task<> Lane::MonitorLeader() {
  for (int polls = 0; !lasting_.empty();) {
    const bool go_on = co_await SleepFor(kLeaderPollPeriod);
    if (!go_on) break;
    polls = backend_.node().HasLeader() ? 0 : polls + 1;
    if (polls < kPollsWithoutLeaderMax) continue;
    for (const auto& [serial, invocation] : lasting_) {
      if (invocation->require_leader) invocation->call->Abort(ErrorOf(Failure::kNoLeader));
    }
  }
  monitoring_ = false;
}

void Lane::Drain() {
  strand_->Post([this] {
    draining_ = true;
    for (const auto& [serial, invocation] : lasting_)
      invocation->call->Abort(ErrorOf(Failure::kStopped));
  });
}

void Lane::Stop(Closure done) {
  strand_->Post([this, done = std::move(done)]() mutable { scope_.Stop(std::move(done)); });
}

}  // namespace flotilla::etcd
