// Meter: the real CPU time and the peer traffic of each simulated node, while the meter exists.
//
// An event's CPU time goes to the node that it ran on. That includes the simulator's own queues,
// network and disk, and excludes all that a kernel would do. Call it on the event loop's thread.
#pragma once

#include <cstdint>
#include <map>

#include "base/clock.h"
#include "base/types.h"
#include "tests/sim/world/event_loop.h"
#include "tests/sim/world/sim_network.h"

namespace flotilla::sim {

// The CPU time that the calling thread has used.
Duration ThreadCpuTime();
std::uint64_t ResidentBytes();

struct Usage {
  Duration cpu{0};
  // The CPU time of the longest event on the control strand. That strand ticks all groups, so the
  // event delays their heartbeats by this much.
  Duration longest_event{0};
  // Runs of the balancer's planner.
  std::uint64_t plans = 0;
  // What the node has sent.
  std::uint64_t messages = 0;
  std::uint64_t bytes = 0;
};

class Meter {
 public:
  // Both outlive the meter, and have no other meter or observer.
  Meter(EventLoop* loop, SimNetwork* network);
  ~Meter();
  Meter(const Meter&) = delete;
  Meter& operator=(const Meter&) = delete;

  // Runs the loop. CPU time between two calls is not counted.
  void RunFor(Duration time);
  Usage Of(ProcessId process, NodeId node) const;

 private:
  EventLoop* const loop_;
  SimNetwork* const network_;
  Duration cpu_read_{0};
  std::map<ProcessId, Usage> cpu_;
  std::map<NodeId, Usage> traffic_;
};

}  // namespace flotilla::sim
