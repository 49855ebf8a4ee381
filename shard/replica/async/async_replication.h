// AsyncReplication: the replication policy in force, and the limits on a leader that responds ahead
// of the commit index (raft/ahead.h, shard/api/replication_policy.h).
//
//   plain writes   get their response once they are on this node's disk and applied
//   transactions   get their response once everything that it depends on is committed
//   the lag bound  stops new proposals while too much is uncommitted
#pragma once

#include <spdlog/logger.h>

#include <cstdint>
#include <memory>
#include <vector>

#include "base/clock.h"
#include "raft/group.h"
#include "shard/api/replication_policy.h"
#include "shard/replica/async/held_answers.h"
#include "shard/replica/async/lag_meter.h"
#include "shard/replica/state/leadership.h"
#include "shard/replica/time/timestamp_sequencer.h"

namespace flotilla {

class AsyncReplication {
 public:
  AsyncReplication(raft::Group& group, const Leadership& leadership, TimestampSequencer& sequencer,
                   const Clock& clock, std::shared_ptr<spdlog::logger> logger);

  // ---- any thread ----------------------------------------------------------------------------

  bool IsCommitted(raft::Index index) const { return index <= group_.committed(); }
  // Adds the response to `answers` if `index` is committed, and otherwise holds it until then.
  void AnswerOnceCommitted(raft::Index index, const Ticket& ticket, GatewayAnswer answer,
                           AnswerCollector& answers);

  // ---- raft strand ---------------------------------------------------------------------------

  void Adopt(const ReplicationPolicy& policy);
  bool enabled() const { return policy_.asynchronous(); }

  // Sends the held responses whose entries are committed. A replica that no longer leads redirects
  // their requests instead, with an unknown outcome. Call it in every run.
  void ReleaseCommitted();
  void DropAnswered() { held_.DropAnswered(); }

  void OnProposed(raft::Index index, std::uint64_t bytes) {
    if (enabled()) lag_.Proposed(index, bytes, clock_.Now());
  }
  void OnLeadershipChange() { lag_.Clear(); }
  bool LagBoundReached() const;
  // The error for writes at the lag bound, or OK if the policy makes them wait.
  Status LagRefusal() const;

 private:
  raft::Group& group_;
  const Leadership& leadership_;
  TimestampSequencer& sequencer_;
  const Clock& clock_;
  const std::shared_ptr<spdlog::logger> logger_;

  HeldAnswers held_;
  ReplicationPolicy policy_;
  LagMeter lag_;
};

}  // namespace flotilla
