// Changes of a group itself, as its leader proposes them, and what it knows of its followers.

#include <spdlog/fmt/fmt.h>

#include <utility>

#include "shard/replica/replica.h"
#include "shard/request/answers.h"

namespace flotilla {
namespace {

class Waiting final : public kv::ControlProposal {
 public:
  explicit Waiting(Replica::ControlDone done) : done_(std::move(done)) {}

  void Complete(const kv::ControlResult& result) override { done_(result); }
  void Fail(const Status& status) override { done_(status); }
  Replica::ControlDone Take() { return std::move(done_); }

 private:
  Replica::ControlDone done_;
};

}  // namespace

void Replica::ProposeControl(const kv::ControlCommand& command, ControlDone done) {
  if (group_->core().role() != raft::Role::kLeader || !serving_leader()) {
    done(NotLeaderError(id_, group_->core().leader()));
    return;
  }
  // Locks may be another group's now, where nobody here hears of their end.
  auto waiting = std::make_unique<Waiting>(
      [this, done = std::move(done)](const StatusOr<kv::ControlResult>& result) mutable {
        GoOn(lock_waits_.TakeAll());
        done(result);
      });
  Waiting* const raw = waiting.get();
  std::unique_ptr<raft::Proposal> proposal = std::move(waiting);
  const raft::ProposeResult result =
      group_->Propose(Bytes(kv::EncodeControl(command)), proposal, raft::EntryKind::kControl);
  if (result.first) {
    last_proposed_ = last_control_ = *result.first;
    // It may bring later writes into the group than the timestamps that are gone on from, that are
    // left over, or that a transaction has brought.
    oracle_lead_.Clear();
    spares_.Drop();
    last_was_lone_ = false;
    return;
  }
  raw->Take()(
      Error(Reason::kShardBusy, fmt::format("group {} is changing its members or its leader, or "
                                            "has a replication backlog: try again shortly",
                                            id_.value())));
}

std::map<NodeId, ReplicaLag> Replica::Lags() const {
  const raft::CoreStatus status = group_->core().Status();
  const MonoTime now = world_.clock->Now();
  std::map<NodeId, ReplicaLag> lags;
  for (const raft::FollowerProgress& follower : status.followers) {
    ReplicaLag& lag = lags[follower.node];
    if (follower.match >= status.last) continue;
    lag.entries = status.last - follower.match;
    lag.bytes = follower.lag_bytes;
    lag.time = arrivals_.AgeBeyond(follower.match, now);
  }
  return lags;
}

}  // namespace flotilla
