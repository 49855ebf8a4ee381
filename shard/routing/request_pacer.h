// RequestPacer: gathers many small requests for a leader while its node is short of CPU time.
//
// A log entry costs syncs, messages and thread switches on every replica, however few writes it
// has. A round of ReadIndex costs messages and thread switches, however few reads share it. So a
// busy node passes requests on at intervals. The interval follows how late the node's timers are,
// which every hop of a request has to wait anyway. If pacing leaves the CPU idle, the timers are on
// time again, and it ends.
//
// Any thread. `release` runs on the strand, and never under the mutex.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <set>
#include <vector>

#include "base/clock.h"
#include "base/executor.h"
#include "base/mutex.h"
#include "shard/request/pending_batch.h"

namespace flotilla {

struct PacingRule {
  enum class Applies : std::uint8_t { kToWrites, kToTxnSteps, kToGets };

  Applies applies = Applies::kToWrites;
  // Requests wait only after a RequestPacer::kWindow with at least so many of them, calls of Hold()
  // and nodes that have sent them. With fewer, waiting would gather too little.
  std::size_t requests_min = 0;
  std::size_t arrivals_min = 0;
  std::size_t senders_min = 0;
  // Unless it is 0, so many requests must have been in flight at once, and an interval may gather
  // two thirds of them. Clients that wait for their responses would otherwise all be idle.
  std::size_t in_flight_min = 0;
  // The interval is this, or a half or a quarter of it.
  std::chrono::milliseconds interval_max{};
};

// Each coordinator batches its own steps, but with more nodes each has fewer for one shard. Three
// nodes never meet this rule.
inline constexpr PacingRule kManyCoordinators{.applies = PacingRule::Applies::kToTxnSteps,
                                              .requests_min = 64,
                                              .senders_min = 4,
                                              .interval_max = std::chrono::milliseconds(32)};
// 10,000 writes a second from clients that do not batch them.
inline constexpr PacingRule kManyCalls{.requests_min = 1'280,
                                       .arrivals_min = 128,
                                       .in_flight_min = 192,
                                       .interval_max = std::chrono::milliseconds(4)};
// The same for gets. They have a rule of their own, so that a flood of writes does not delay them.
inline constexpr PacingRule kManyGets{.applies = PacingRule::Applies::kToGets,
                                      .requests_min = 1'280,
                                      .arrivals_min = 128,
                                      .in_flight_min = 192,
                                      .interval_max = std::chrono::milliseconds(2)};

class RequestPacer {
 public:
  static constexpr std::chrono::milliseconds kWindow{128};

  // The pointers outlive the object.
  RequestPacer(const PacingRule& rule, const Clock* clock, Strand* strand,
               std::function<void(std::vector<Ticket>)> release)
      : rule_(rule), clock_(clock), strand_(strand), release_(std::move(release)) {}

  // Takes the requests that are to wait out of `tickets`, which are for a group that this node
  // leads. `in_flight` is the number of the node's requests.
  void Hold(std::vector<Ticket>& tickets, std::size_t in_flight);
  // Drops what waits.
  void Clear();

 private:
  // What has arrived since `begun`.
  struct Window {
    MonoTime begun;
    std::size_t requests = 0;
    std::size_t arrivals = 0;
    std::size_t in_flight_max = 0;
    std::set<NodeId> senders = {};
  };

  bool MayWait(const Ticket& ticket) const;
  // Zero if the window does not meet the rule.
  Duration LongestAfter(const Window& window) const;
  void StartProbe(MonoTime now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // Zero if requests should not wait.
  Duration Interval() const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  std::vector<Ticket> TakeHeld();

  const PacingRule rule_;
  const Clock* const clock_;
  Strand* const strand_;
  const std::function<void(std::vector<Ticket>)> release_;

  Mutex mutex_;
  Window window_ ABSL_GUARDED_BY(mutex_);
  // LongestAfter() the previous window.
  Duration longest_ ABSL_GUARDED_BY(mutex_){};
  bool probing_ ABSL_GUARDED_BY(mutex_) = false;
  int probes_ ABSL_GUARDED_BY(mutex_) = 0;
  // A moving average.
  Duration lateness_ ABSL_GUARDED_BY(mutex_){};
  std::vector<Ticket> held_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace flotilla
