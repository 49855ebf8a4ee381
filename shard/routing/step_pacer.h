// StepPacer: gathers the steps of transactions from many coordinators while the node is short of
// CPU time.
//
// Each coordinator batches its own steps, but with more nodes each has fewer for one shard. They
// would all get log entries, syncs and messages of their own. So a busy leader passes them on at
// intervals. The interval follows how late the node's timers are, which every hop of a request
// already has to wait.
//
// Any thread. `release` runs on the strand, and never under the mutex.
#pragma once

#include <cstddef>
#include <functional>
#include <set>
#include <vector>

#include "base/clock.h"
#include "base/executor.h"
#include "base/mutex.h"
#include "shard/request/pending_batch.h"

namespace flotilla {

class StepPacer {
 public:
  static constexpr std::chrono::milliseconds kIntervalMax{32};

  // The pointers outlive the object.
  StepPacer(const Clock* clock, Strand* strand, std::function<void(std::vector<Ticket>)> release)
      : clock_(clock), strand_(strand), release_(std::move(release)) {}

  // Takes the steps that are to wait out of `tickets`, which are for a group that this node leads.
  void Hold(std::vector<Ticket>& tickets);
  // Drops what waits.
  void Clear();

 private:
  // The steps that have arrived since `begun`.
  struct Window {
    MonoTime begun;
    std::size_t steps = 0;
    std::set<NodeId> senders = {};
  };

  void Count(MonoTime now, std::size_t steps, NodeId sender) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void StartProbe(MonoTime now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // Zero if steps should not wait.
  Duration Interval() const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  std::vector<Ticket> TakeHeld();

  const Clock* const clock_;
  Strand* const strand_;
  const std::function<void(std::vector<Ticket>)> release_;

  Mutex mutex_;
  Window window_ ABSL_GUARDED_BY(mutex_);
  // The previous window had enough steps and senders.
  bool crowded_ ABSL_GUARDED_BY(mutex_) = false;
  bool probing_ ABSL_GUARDED_BY(mutex_) = false;
  int probes_ ABSL_GUARDED_BY(mutex_) = 0;
  // A moving average.
  Duration lateness_ ABSL_GUARDED_BY(mutex_){};
  std::vector<Ticket> held_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace flotilla
