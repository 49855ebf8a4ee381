// Forwarder: sends requests to the node that leads their group, and matches the responses to them.
// forward_receiver.h is the other end.
//
// Any thread. Each forwarded request leaves the table exactly once: with its response, when its
// destination is lost or deposed, or after its deadline. It is parked for another attempt only if
// it certainly had no effect or is idempotent. The mutex is never held while a message is sent, a
// response delivered or a request parked.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <vector>

#include "base/bytes.h"
#include "base/clock.h"
#include "base/executor.h"
#include "base/mutex.h"
#include "raft/peer_calls.h"
#include "shard/request/pending_batch.h"
#include "shard/routing/leader_cache.h"
#include "shard/routing/retry_queue.h"

namespace flotilla {

class Forwarder {
 public:
  // Handles PeerMethod::kForwardAnswers. Messages are numbered from `first_id`. All pointers
  // outlive the forwarder.
  Forwarder(std::uint64_t first_id, const Clock* clock, Strand* strand, raft::PeerCalls* calls,
            LeaderCache* leaders, RetryQueue* retries);

  // Sends requests of one group to `to`. Skips those that are in flight or have a response.
  // `term` is the present one of this node's replica, if it has one.
  void Forward(GroupId group, NodeId to, std::vector<Ticket> tickets, raft::Term term = {})
      ABSL_LOCKS_EXCLUDED(mutex_);

  // Parks the idempotent requests that went to `node`, whose responses may have been dropped.
  void OnReconnected(NodeId node) ABSL_LOCKS_EXCLUDED(mutex_);
  // Parks the idempotent requests that went to `node`. The others fail with OUTCOME_UNKNOWN.
  // The two directions of a link recover at different times, and responses are dropped without
  // notice in between. So for a few seconds, idempotent requests to `node` are repeated if they
  // take long.
  void OnUnreachable(NodeId node) ABSL_LOCKS_EXCLUDED(mutex_);
  // Parks the group's idempotent requests that went to another node than `leader`, because a former
  // leader may be paused or cut off. The others keep waiting for their response, or fail with
  // OUTCOME_UNKNOWN if that node is silent. `leader` is zero while there is none, which may last:
  // only a parked request learns of a lost quorum.
  void OnNewLeader(GroupId group, NodeId leader) ABSL_LOCKS_EXCLUDED(mutex_);

  // Whether a write that is not idempotent awaits its response.
  bool HasUnrepeatableWrites() ABSL_LOCKS_EXCLUDED(mutex_);

  // Drops the messages whose requests all have a response from elsewhere, such as their deadline.
  void DropAnswered() ABSL_LOCKS_EXCLUDED(mutex_);
  // Drops all requests without responding to them.
  void Clear() ABSL_LOCKS_EXCLUDED(mutex_);

 private:
  // A message that awaits responses.
  struct Message {
    GroupId group;
    NodeId to;
    // Indexed by the id of the response. A ticket that was taken out has no batch.
    std::vector<Ticket> tickets;
    // The number of tickets that were not taken out.
    std::size_t open = 0;
    MonoTime overdue_at;
  };

  void RepeatOverdue(NodeId node) ABSL_LOCKS_EXCLUDED(mutex_);
  void OnResponses(std::uint64_t id, const Bytes& body) ABSL_LOCKS_EXCLUDED(mutex_);
  // Takes the requests out of the messages for which `select` holds. Their destination may or may
  // not have executed them, so they are parked if they are idempotent and fail otherwise.
  template <class Select>
  void Recall(Select select, bool idempotent_only) ABSL_LOCKS_EXCLUDED(mutex_);

  const Clock* const clock_;
  Strand* const strand_;
  raft::PeerCalls* const calls_;
  LeaderCache* const leaders_;
  RetryQueue* const retries_;

  Mutex mutex_;
  std::uint64_t next_id_ ABSL_GUARDED_BY(mutex_);
  std::map<std::uint64_t, Message> in_flight_ ABSL_GUARDED_BY(mutex_);
  // When each link last broke, if that is recent. Each entry has a timer for RepeatOverdue().
  std::map<NodeId, MonoTime> broken_at_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace flotilla
