// CoordinatorProbe: finds out whether a node still responds while its transactions block others,
// and whether it has restarted since they began.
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
#include "kv/types/txn_types.h"
#include "raft/peer_calls.h"

namespace flotilla {

class CoordinatorProbe {
 public:
  // The pointers outlive the probe, and `calls` is stopped before it is destroyed.
  struct World {
    const Clock* clock = nullptr;
    raft::PeerCalls* calls = nullptr;
    // The node no longer runs its transactions below `before`. It is called on any thread.
    std::function<void(NodeId, kv::TxnId before)> on_orphans;
  };
  CoordinatorProbe(Duration timeout, World world) : timeout_(timeout), world_(std::move(world)) {}

  // Probes another node, unless a probe of it is in flight or has just ended.
  void Probe(NodeId node, kv::TxnId txn) ABSL_LOCKS_EXCLUDED(mutex_);

 private:
  struct Peer {
    // The earliest time of its next probe.
    MonoTime next;
    // Its oldest transaction that has blocked others since the last response.
    kv::TxnId oldest_blocker{UINT64_MAX};
  };
  void OnResponse(NodeId node, const StatusOr<Bytes>& response) ABSL_LOCKS_EXCLUDED(mutex_);

  const Duration timeout_;
  const World world_;
  Mutex mutex_;
  std::map<NodeId, Peer> peers_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace flotilla
