// CoordinatorProbe: finds out whether a node still responds while its transactions block others.
//
// Safety does not depend on the result: a false alarm only aborts transactions, which are retried.
// Any thread.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <utility>

#include "base/clock.h"
#include "base/mutex.h"
#include "base/types.h"
#include "raft/peer_calls.h"

namespace flotilla {

class CoordinatorProbe {
 public:
  // The pointers outlive the probe, and `calls` is stopped before it is destroyed.
  struct World {
    const Clock* clock = nullptr;
    raft::PeerCalls* calls = nullptr;
    // A probe has failed. It runs on any thread.
    std::function<void(NodeId)> on_silent;
  };
  CoordinatorProbe(Duration timeout, World world) : timeout_(timeout), world_(std::move(world)) {}

  // Probes another node, unless a probe of it is in flight or has just ended.
  void Probe(NodeId node) ABSL_LOCKS_EXCLUDED(mutex_);

 private:
  const Duration timeout_;
  const World world_;
  Mutex mutex_;
  // The earliest time of each node's next probe.
  std::map<NodeId, MonoTime> next_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace flotilla
