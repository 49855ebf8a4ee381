#include "shard/replica/async/async_replication.h"

#include <spdlog/fmt/fmt.h>

#include <utility>

#include "base/planted.h"

namespace flotilla {

AsyncReplication::AsyncReplication(raft::Group& group, const Leadership& leadership,
                                   TimestampSequencer& sequencer, const Clock& clock,
                                   std::shared_ptr<spdlog::logger> logger)
    : group_(group),
      leadership_(leadership),
      sequencer_(sequencer),
      clock_(clock),
      logger_(std::move(logger)) {}

void AsyncReplication::AnswerOnceCommitted(raft::Index index, const Ticket& ticket,
                                           GatewayAnswer answer, AnswerCollector& answers) {
  if (IsCommitted(index)) return answers.Add(ticket, std::move(answer));
  held_.Hold(index, ticket, std::move(answer));
  group_.Schedule();
}

void AsyncReplication::Adopt(const ReplicationPolicy& policy) {
  if (policy == policy_) return;
  if (policy.mode != policy_.mode) {
    logger_->info("group {}: now replicates {}", leadership_.id().value(),
                  policy.asynchronous() ? "asynchronously" : "synchronously");
    sequencer_.SetAsynchronous(policy.asynchronous());
  }
  policy_ = policy;
  group_.ReplicateAsynchronously(policy.asynchronous());
}

void AsyncReplication::ReleaseCommitted() {
  if (held_.empty() && lag_.empty()) return;
  const raft::Index commit = group_.core().commit();
  lag_.Committed(commit);
  // Another leader may commit different entries at these indexes.
  if (leadership_.core_leads()) {
    AnswerCollector answers;
    held_.Release(commit, answers);
    if (!held_.empty()) group_.Hurry();
    return;
  }
  std::vector<Ticket> lost = held_.TakeAll();
  std::erase_if(lost, [](const Ticket& ticket) { return !ticket.batch->Lost(ticket.slot); });
  leadership_.Redirect(std::move(lost));
}

bool AsyncReplication::LagBoundReached() const {
  return enabled() && !Planted(Plant::kLagUnbounded) && lag_.Reached(policy_.lag_max, clock_.Now());
}

Status AsyncReplication::LagRefusal() const {
  if (!policy_.lag_max.refuse) return absl::OkStatus();
  const std::uint64_t id = leadership_.id().value();
  return Error(Reason::kLagBoundReached,
               fmt::format("the followers of group {} are {} entries and {} KiB behind, which "
                           "reaches the keyspace's lag bound: see `kvctl group show {}`",
                           id, lag_.entries(), lag_.bytes() >> 10, id));
}

}  // namespace flotilla
