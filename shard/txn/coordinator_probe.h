// CoordinatorProbe: finds out whether a node still responds while its transactions block others,
// and whether it has restarted since they began.
//
// Safety does not depend on the result: a false alarm only aborts transactions, which are retried.
// Any thread.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <utility>

#include "base/clock.h"
#include "base/mutex.h"
#include "base/types.h"
#include "kv/types/txn_types.h"
#include "raft/peer_calls.h"

namespace flotilla {

class CoordinatorProbe {
 public:
  // The node's transactions below `before` seem abandoned.
  struct Orphans {
    NodeId coordinator;
    kv::TxnId before{UINT64_MAX};
    // For how long its response has been overdue. The maximum means that it is gone.
    Duration overdue = Duration::max();
  };
  // The pointers outlive the probe, and `calls` is stopped before it is destroyed.
  struct World {
    const Clock* clock = nullptr;
    raft::PeerCalls* calls = nullptr;
    // It is called on any thread.
    std::function<void(const Orphans&)> on_orphans;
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
    // When the first of the consecutive unanswered probes timed out.
    std::optional<MonoTime> overdue_since = {};
  };
  void OnResponse(NodeId node, const StatusOr<Bytes>& response) ABSL_LOCKS_EXCLUDED(mutex_);

  const Duration timeout_;
  const World world_;
  Mutex mutex_;
  std::map<NodeId, Peer> peers_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace flotilla
