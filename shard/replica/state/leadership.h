// Leadership: a replica's view of who leads its group. It publishes that view to other threads,
// redirects requests that need the leader, and transfers leadership.
//
// A new leader *serves* once it has applied the first entry of its term, and with it everything
// that earlier leaders committed. The published flags are hints for routing: they may lag behind
// the Raft core, and they do not prove leadership.
#pragma once

#include <spdlog/logger.h>

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <vector>

#include "base/clock.h"
#include "raft/group.h"
#include "shard/replica/state/replica_host.h"
#include "shard/request/pending_batch.h"

namespace flotilla {

// Whether `leader` and `asker`, if they are in the same term, are a majority of `members`.
bool LeaderAndAskerAreMajority(const raft::Configuration& members, NodeId leader, NodeId asker);

class Leadership {
 public:
  using TransferDone = UniqueFunction<void(StatusOr<NodeId>)>;

  Leadership(GroupId id, NodeId self, raft::Group& group, ReplicaHost& host, const Clock& clock,
             std::shared_ptr<spdlog::logger> logger);

  // ---- any thread ----------------------------------------------------------------------------

  GroupId id() const { return id_; }
  NodeId self() const { return self_; }
  // Zero if no leader is known.
  NodeId leader() const { return NodeId(leader_.load(std::memory_order_relaxed)); }
  bool leads() const { return leads_.load(std::memory_order_relaxed); }
  bool serving() const { return serving_.load(std::memory_order_relaxed); }
  // The origin of a response from this replica's state as of `applied`.
  AnswerOrigin Origin(Timestamp applied) const;
  // Hands requests that have had no effect back to the router, and names the published leader.
  void RedirectFromAnyThread(std::vector<Ticket> tickets) const;

  // ---- raft strand ---------------------------------------------------------------------------

  // The same, but names the leader that the Raft core knows now. Does nothing if there are none.
  void Redirect(std::vector<Ticket> tickets) const;
  // NOT_LEADER, with that leader.
  Status NotLeader() const;
  bool core_leads() const { return group_.core().role() == raft::Role::kLeader; }

  // Publishes the change. The replica does not serve until StartServing().
  void OnChange(const raft::LeadershipChange& change);
  bool ReadyToServe(raft::Index applied) const {
    return leads() && !serving() && applied >= term_start_;
  }
  void StartServing() { serving_.store(true, std::memory_order_relaxed); }

  // See Replica::TransferLeadership().
  void Transfer(NodeId target, MonoTime deadline, TransferDone done);
  // Responds to the transfer if it has succeeded, failed or timed out. Call it in every run.
  void PollTransfers();
  void FailTransfers(const Status& status);
  bool transferring() const { return transfer_.has_value(); }

  // See Replica::GiveLeadershipAway().
  void Resign();
  // Whether Resign() has offered leadership to another voter since the last call.
  bool TakeResigned();

 private:
  struct PendingTransfer {
    NodeId target;  // zero for the best voter
    MonoTime deadline;
    MonoTime retry_until;
    int attempts = 0;
    TransferDone done;
  };

  // The Raft core abandons a transfer after one election timeout, because writes wait for it. That
  // is too short for a target that is starting. Returns whether `transfer` is still pending.
  bool RetryTransfer(PendingTransfer& transfer, MonoTime now);

  const GroupId id_;
  const NodeId self_;
  raft::Group& group_;
  ReplicaHost& host_;
  const Clock& clock_;
  const std::shared_ptr<spdlog::logger> logger_;

  std::atomic<std::uint64_t> leader_{0};
  std::atomic<bool> leads_{false};
  std::atomic<bool> serving_{false};

  raft::Index term_start_;
  std::optional<PendingTransfer> transfer_;
  bool resigned_ = false;
};

}  // namespace flotilla
