#include "client/internal/transport/endpoint_rotation.h"

#include <algorithm>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include "base/backoff.h"
#include "base/planted.h"

namespace flotilla::client {
namespace {

constexpr Duration kFirstMemberRequestAfter = std::chrono::seconds(1);
constexpr Duration kMemberRequestInterval = std::chrono::seconds(10);

}  // namespace

EndpointRotation::EndpointRotation(ClientOptions options, std::shared_ptr<BlockingWorld> world,
                                   Nodes nodes)
    : options_(std::move(options)),
      world_(std::move(world)),
      created_(world_->Now()),
      endpoints_(options_.endpoints),
      next_member_request_(nodes == Nodes::kMembers ? created_ : MonoTime::max()) {}

EndpointRotation::Plan EndpointRotation::DefaultPlan() const {
  const std::lock_guard lock(mutex_);
  return {.deadline = world_->Now() + options_.timeout,
          .attempt_timeout = endpoints_.size() == 1 ? options_.timeout : 2 * options_.stall_timeout,
          .attempt_timeout_max = options_.timeout,
          .wait_for_ready = options_.wait_for_ready};
}

Status EndpointRotation::Run(const Plan& plan, const Try& attempt) {
  std::optional<Random> random;
  Duration timeout = plan.attempt_timeout;
  // The addresses of the latest attempts, if none of them has reached its node.
  std::set<std::string> unreachable;
  bool token_refused = false;
  Status cause;
  for (std::uint32_t number = 1; !plan.stop.stop_requested(); ++number) {
    std::unique_lock lock(mutex_);
    const std::string address = endpoints_.current();
    lock.unlock();
    const MonoTime deadline = std::min(plan.deadline, world_->Now() + timeout);
    Status status = attempt(address, deadline);
    if (status.ok()) {
      lock.lock();
      endpoints_.OnSuccess(address);
      if (world_->Now() >= created_ + kFirstMemberRequestAfter) RequestMembersIfDue();
      return status;
    }
    if (plan.stop.stop_requested()) break;

    const Reason reason = ReasonOf(status);
    if (!(plan.may_retry ? plan.may_retry(status) : PrepareRetry(status))) return status;
    // A second refusal in a row is about the credentials, not about an old token.
    if (std::exchange(token_refused, reason == Reason::kUnauthenticated) && token_refused) {
      return status;
    }
    MoveOn(address);
    lock.lock();
    const std::size_t known = endpoints_.size();
    lock.unlock();
    if (world_->Now() >= deadline) timeout = std::min(2 * timeout, plan.attempt_timeout_max);
    if (reason == Reason::kUnreachable) {
      unreachable.insert(address);
    } else {
      unreachable.clear();
    }
    // A missing quorum explains more than the timeouts and the dead nodes that come with it.
    // A refusal explains more than an attempt that the request's deadline has cut short.
    const bool cut_short = reason == Reason::kDeadlineExceeded && deadline == plan.deadline &&
                           !cause.ok() && ReasonOf(cause) != Reason::kUnreachable;
    if (ReasonOf(cause) != Reason::kNoQuorum && !cut_short) cause = status;
    if (!plan.wait_for_ready && unreachable.size() >= known) return cause;

    // Every endpoint is tried before the back-off begins to grow.
    const auto round = static_cast<std::uint32_t>(number / known);
    if (!random) random.emplace(world_->NewSeed());
    const MonoTime retry_at =
        world_->Now() + BackoffPause(round, options_.backoff_min, options_.backoff_max, *random);
    if (retry_at >= plan.deadline) return cause;
    world_->PauseUntil(retry_at, plan.stop);
  }
  return StoppedByCaller();
}

Status EndpointRotation::RunConnected(const Plan& plan, const Try& attempt) {
  return Run(plan, [&](const std::string& address, MonoTime deadline) -> Status {
    const MonoTime connect_by = std::min(deadline, world_->Now() + options_.connection_timeout);
    RETURN_IF_ERROR(world_->Connect(address, connect_by, plan.stop));
    return attempt(address, deadline);
  });
}

Status EndpointRotation::Call(const Plan& plan, const BlockingWorld::UnaryCall& call,
                              const std::function<void()>& prepare) {
  return RunConnected(plan, [&](const std::string& address, MonoTime deadline) {
    if (prepare) prepare();
    return world_->Call(address, call, deadline, plan.stop);
  });
}

void EndpointRotation::MoveOn(const std::string& failed) {
  world_->OnFailure(failed);
  const std::lock_guard lock(mutex_);
  CollectMembers();
  endpoints_.OnFailure(failed);
  // A failure may be the first sign of a change of the members.
  if (next_member_request_ != MonoTime::max()) {
    next_member_request_ = std::min(next_member_request_, world_->Now() + kFirstMemberRequestAfter);
  }
}

bool EndpointRotation::PrepareRetry(const Status& error) {
  const Reason reason = ReasonOf(error);
  if (reason != Reason::kUnauthenticated) return InfoOf(reason).retry != Retry::kNever;
  if (options_.login) options_.login->DiscardToken();
  return options_.login != nullptr;
}

void EndpointRotation::FollowMembers() {
  const std::lock_guard lock(mutex_);
  RequestMembersIfDue();
}

void EndpointRotation::CollectMembers() {
  if (member_request_ == nullptr) return;
  const std::optional<std::vector<std::string>> members = member_request_->Poll();
  if (!members) return;
  member_request_ = nullptr;
  if (!members->empty() && !Planted(Plant::kClientIgnoresMembers)) endpoints_.SetMembers(*members);
}

void EndpointRotation::RequestMembersIfDue() {
  const MonoTime now = world_->Now();
  if (now < next_member_request_) return;
  CollectMembers();
  next_member_request_ = now + kMemberRequestInterval;
  member_request_ = world_->RequestMembers(endpoints_.current());
}

}  // namespace flotilla::client
