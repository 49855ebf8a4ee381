#include "shard/routing/retry_queue.h"

#include <spdlog/fmt/fmt.h>

#include "base/types.h"
#include "kv/types/shard_range.h"
#include "shard/request/request_kinds.h"

namespace flotilla {
namespace {

constexpr Duration kParkedRetryInterval = std::chrono::milliseconds(20);
// A request waits at least this long before it fails because its group's voters are unreachable.
constexpr Duration kMissingQuorumWait = std::chrono::milliseconds(100);

}  // namespace

void RetryQueue::Park(std::vector<Ticket> tickets) {
  if (tickets.empty()) return;
  const MonoTime now = clock_->Now();
  bool arm = false;
  {
    const MutexLock lock(mutex_);
    for (Ticket& ticket : tickets) parked_.push_back({.ticket = std::move(ticket), .since = now});
    arm = ClaimTimer();
  }
  if (arm) ArmTimer();
}

void RetryQueue::Retry() {
  std::vector<Parked> parked;
  {
    const MutexLock lock(mutex_);
    parked.swap(parked_);
  }
  if (parked.empty()) return;
  const MonoTime now = clock_->Now();
  std::vector<Ticket> ready;
  std::vector<Parked> waiting;
  AnswerCollector answers;
  for (Parked& one : parked) {
    Ticket& ticket = one.ticket;
    if (ticket.batch->Answered(ticket.slot)) continue;
    const std::optional<GroupState> state = delegate_->Resolve(ticket);
    if (!state) continue;
    const bool routable = (state->has_leader && !IsMisplacedTooLong(ticket, now)) ||
                          (state->has_replica && Eventual(ticket.request()));
    if (routable && !admission_->left()) {
      ready.push_back(std::move(ticket));
    } else if (const Status failure = FailureOf(one, *state, now); !failure.ok()) {
      answers.Fail(ticket, failure);
    } else {
      waiting.push_back(std::move(one));
    }
  }
  answers.Flush();
  bool arm = false;
  {
    const MutexLock lock(mutex_);
    for (Parked& one : waiting) parked_.push_back(std::move(one));
    arm = ClaimTimer();
  }
  if (arm) ArmTimer();
  if (!ready.empty()) delegate_->Route(std::move(ready));
}

void RetryQueue::Clear() {
  // Releasing the last ticket of a batch runs its sink's code, so it happens after the unlock.
  std::vector<Parked> dropped;
  const MutexLock lock(mutex_);
  dropped.swap(parked_);
}

bool RetryQueue::IsMisplacedTooLong(const Ticket& ticket, MonoTime now) const {
  return ticket.misplaced_since != MonoTime() &&
         now - ticket.misplaced_since >= options_.misplaced_timeout;
}

Status RetryQueue::FailureOf(const Parked& parked, const GroupState& state, MonoTime now) const {
  if (Status refusal = admission_->Refusal(); !refusal.ok()) return refusal;
  const Ticket& ticket = parked.ticket;
  const GroupId group = ticket.group;
  // The submitter reroutes this request itself, so it has to learn that the group is gone.
  if (!state.exists && ticket.batch->rerouter() == nullptr && group != kDirectoryGroup) {
    return kv::WrongShard(group, {});
  }
  if (IsMisplacedTooLong(ticket, now)) {
    return Error(Reason::kNotReady,
                 "the directory has not yet recorded which group holds the keys: see `kvctl job "
                 "list` and `kvctl shard list`");
  }
  const Duration waited = now - parked.since;
  const bool any_replica = ticket.request().read_by == ReadBy::kAnyReplica;
  // A client abandons a silent connection long before no_leader_timeout, and would never learn why.
  if (options_.missing_quorum && waited >= kMissingQuorumWait && !any_replica) {
    const std::string missing = options_.missing_quorum(group);
    if (!missing.empty()) return Error(Reason::kNoQuorum, missing);
  }
  if (waited < options_.no_leader_timeout) return absl::OkStatus();
  if (state.has_replica && any_replica) {
    return Error(Reason::kConsistencyUnavailable,
                 fmt::format("the replica of group {} on this node is too stale for the read, and "
                             "the group has no leader to catch up from: allow more staleness, read "
                             "with EVENTUAL, or see `kvctl status`",
                             group.value()));
  }
  if (state.exists) {
    return Error(Reason::kNoQuorum,
                 fmt::format("group {} has no leader: a majority of its members must be running "
                             "and reachable; see `kvctl status`",
                             group.value()));
  }
  return Error(Reason::kNotReady,
               "the node is not a member of a cluster yet: start the other nodes, or see its log");
}

bool RetryQueue::ClaimTimer() { return !parked_.empty() && !std::exchange(timer_armed_, true); }

void RetryQueue::ArmTimer() {
  strand_->After(kParkedRetryInterval, [this] {
    {
      const MutexLock lock(mutex_);
      timer_armed_ = false;
    }
    Retry();
  });
}

}  // namespace flotilla
