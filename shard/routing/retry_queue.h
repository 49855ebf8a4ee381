// RetryQueue: parks requests whose group has no known leader, or whose keys the directory has not
// caught up with. It retries them every 20 ms and on demand, and fails those that have waited too
// long with an error that names the cause.
//
// Any thread. A parked request is not in flight anywhere. While any is parked, a timer is armed, so
// a missed event delays a request by one interval at most. A retry takes the requests out of the
// queue first: the mutex is never held during a call to another component.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/clock.h"
#include "base/executor.h"
#include "base/mutex.h"
#include "shard/request/pending_batch.h"
#include "shard/routing/admission_control.h"

namespace flotilla {

class RetryQueue {
 public:
  struct Options {
    // See RequestRouter::Options.
    Duration no_leader_timeout;
    Duration misplaced_timeout;
    std::function<std::string(GroupId)> missing_quorum;
  };

  // What this node knows about the group of a parked request.
  struct GroupState {
    bool has_replica = false;  // This node has a replica that is still a member.
    bool has_leader = false;   // The local replica leads, or another node is known to.
    bool exists = false;       // It has a replica here or is in the directory.
  };

  // The router, as the queue sees it. Its methods may call Park().
  class Delegate {
   public:
    virtual ~Delegate() = default;
    // Updates `ticket.group` from the current directory and returns that group's state. Returns
    // nothing if the delegate has disposed of the request in another way.
    virtual std::optional<GroupState> Resolve(Ticket& ticket) = 0;
    // Sends requests to their groups.
    virtual void Route(std::vector<Ticket> tickets) = 0;
  };

  // `strand` runs the timer. All pointers outlive the queue.
  RetryQueue(Options options, const Clock* clock, Strand* strand, const AdmissionControl* admission,
             Delegate* delegate)
      : options_(std::move(options)),
        clock_(clock),
        strand_(strand),
        admission_(admission),
        delegate_(delegate) {}

  void Park(std::vector<Ticket> tickets) ABSL_LOCKS_EXCLUDED(mutex_);
  // Retries all parked requests in the calling thread.
  void Retry() ABSL_LOCKS_EXCLUDED(mutex_);
  // Drops all parked requests without responding to them.
  void Clear() ABSL_LOCKS_EXCLUDED(mutex_);

 private:
  struct Parked {
    Ticket ticket;
    MonoTime since;
  };

  bool IsMisplacedTooLong(const Ticket& ticket, MonoTime now) const;
  // Returns why a request that cannot be routed must fail now, or OK if it may wait longer.
  Status FailureOf(const Parked& parked, const GroupState& state, MonoTime now) const;
  // Whether the caller must call ArmTimer() after releasing the mutex.
  bool ClaimTimer() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void ArmTimer() ABSL_LOCKS_EXCLUDED(mutex_);

  const Options options_;
  const Clock* const clock_;
  Strand* const strand_;
  const AdmissionControl* const admission_;
  Delegate* const delegate_;

  Mutex mutex_;
  std::vector<Parked> parked_ ABSL_GUARDED_BY(mutex_);
  bool timer_armed_ ABSL_GUARDED_BY(mutex_) = false;
};

}  // namespace flotilla
