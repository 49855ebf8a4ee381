#include "shard/replica/state/leadership.h"

#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <chrono>
#include <utility>

#include "base/planted.h"
#include "shard/request/answers.h"

namespace flotilla {
namespace {

constexpr auto kTransferRetryPeriod = std::chrono::seconds(2);
constexpr int kMaxTransferAttempts = 3;

Status TransferTimedOut() {
  return Error(Reason::kOutcomeUnknown,
               "the leader transfer did not complete in time: the target may be down or "
               "lagging (see `kvctl status`); a paused target may still take over when it resumes");
}

// Whether a voter could take over at once: it responds, and receives new entries.
enum class Readiness { kNoVoter, kUnready, kAssumedReady, kReady };

Readiness ReadinessOf(const raft::CoreStatus& status, NodeId node) {
  const auto found = std::ranges::find(status.followers, node, &raft::FollowerProgress::node);
  if (found == status.followers.end() || found->learner) return Readiness::kNoVoter;
  if (!found->recently_active || found->state != raft::FollowerProgress::State::kReplicate) {
    // A quiesced leader cannot tell.
    return status.quiescent ? Readiness::kAssumedReady : Readiness::kUnready;
  }
  return found->activity_assumed ? Readiness::kAssumedReady : Readiness::kReady;
}

}  // namespace

bool LeaderAndAskerAreMajority(const raft::Configuration& members, NodeId leader, NodeId asker) {
  const bool few = members.voters.size() <= 3 || Planted(Plant::kOracleAskerSuffices);
  return few && !members.joint() && members.IsVoter(leader) && members.IsVoter(asker) &&
         asker != leader;
}

Leadership::Leadership(GroupId id, NodeId self, raft::Group& group, ReplicaHost& host,
                       const Clock& clock, std::shared_ptr<spdlog::logger> logger)
    : id_(id), self_(self), group_(group), host_(host), clock_(clock), logger_(std::move(logger)) {}

AnswerOrigin Leadership::Origin(Timestamp applied) const {
  AnswerOrigin origin{.group = id_, .node = self_, .timestamp = applied};
  if (!leads()) origin.leader = leader();
  return origin;
}

void Leadership::RedirectFromAnyThread(std::vector<Ticket> tickets) const {
  host_.OnMisrouted(id_, leader(), std::move(tickets));
}

void Leadership::Redirect(std::vector<Ticket> tickets) const {
  if (!tickets.empty()) host_.OnMisrouted(id_, group_.core().leader(), std::move(tickets));
}

Status Leadership::NotLeader() const { return NotLeaderError(id_, group_.core().leader()); }

void Leadership::OnChange(const raft::LeadershipChange& change) {
  leader_.store(change.leader.value(), std::memory_order_relaxed);
  const bool leading = change.role == raft::Role::kLeader;
  if (leading && !leads()) {
    logger_->info("group {}: became leader in term {}", id_.value(), change.term.value());
  } else if (!leading && leads()) {
    logger_->info("group {}: stepped down as leader; term {}, leader {}", id_.value(),
                  change.term.value(), change.leader.value());
  }
  leads_.store(leading, std::memory_order_relaxed);
  serving_.store(false, std::memory_order_relaxed);
  if (leading) term_start_ = group_.core().last_index();
}

void Leadership::Transfer(NodeId target, MonoTime deadline, TransferDone done) {
  if (!core_leads()) {
    done(NotLeaderError(id_, leader()));
    return;
  }
  if (target == self_) {
    done(self_);
    return;
  }
  // Writes wait during a transfer, so RetryTransfer() begins it only once the target is ready.
  const bool later = !group_.core().transferring() &&
                     ReadinessOf(group_.core().Status(), target) == Readiness::kUnready;
  if (!later && !group_.TransferLeadership(target)) {
    done(Error(Reason::kMembershipRefused,
               target ? fmt::format("node {} is not a voter of group {}, or a leader transfer is "
                                    "in progress: see `kvctl member list`",
                                    target.value(), id_.value())
                      : fmt::format("group {} has no other voter to transfer leadership to",
                                    id_.value())));
    return;
  }
  FailTransfers(TransferTimedOut());  // One may have waited for a retry.
  const MonoTime now = clock_.Now();
  // Half of the caller's time is left for the error to reach it.
  const auto period = std::min<Duration>(kTransferRetryPeriod, (deadline - now) / 2);
  transfer_ = PendingTransfer{.target = target,
                              .deadline = deadline,
                              .retry_until = target ? now + period : now,
                              .attempts = later ? 0 : 1,
                              .done = std::move(done)};
}

bool Leadership::RetryTransfer(PendingTransfer& transfer, MonoTime now) {
  if (now >= transfer.retry_until || transfer.attempts >= kMaxTransferAttempts) return false;
  const Readiness readiness = ReadinessOf(group_.core().Status(), transfer.target);
  if (readiness != Readiness::kReady) return readiness != Readiness::kNoVoter;
  ++transfer.attempts;
  return group_.TransferLeadership(transfer.target);
}

void Leadership::PollTransfers() {
  if (!transfer_) return;
  const raft::Core& core = group_.core();
  const bool moved = !core_leads() && core.leader();
  const bool given_up = core_leads() && !core.transferring();
  const MonoTime now = clock_.Now();
  if (!moved && now < transfer_->deadline && (!given_up || RetryTransfer(*transfer_, now))) return;
  TransferDone done = std::move(transfer_->done);
  transfer_.reset();
  done(moved ? StatusOr<NodeId>(core.leader()) : TransferTimedOut());
}

void Leadership::FailTransfers(const Status& status) {
  if (auto transfer = std::exchange(transfer_, std::nullopt)) transfer->done(status);
}

void Leadership::Resign() {
  if (!core_leads() || group_.core().transferring()) return;
  if (!group_.core().FollowersOutpaceDisk()) {
    resigned_ = false;
  } else if (!resigned_) {
    resigned_ = group_.TransferLeadership(NodeId());
  } else {
    group_.StepDown();  // The voter that was offered leadership did not take it.
  }
}

bool Leadership::TakeResigned() { return std::exchange(resigned_, false); }

}  // namespace flotilla
