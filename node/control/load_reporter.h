// LoadReporter: periodically samples this node's load, and reports it: the node's totals through
// gossip, and the shards that it leads to the directory's leader.
//
// An idle node reports less often, and mostly says only that nothing has changed. All methods and
// the callback run on the control strand.
#pragma once

#include <functional>
#include <utility>

#include "base/clock.h"
#include "base/executor.h"
#include "node/control/control_plane.h"
#include "node/control/load_sampler.h"
#include "node/control/node_stats.h"
#include "raft/peer_calls.h"
#include "shard/api/node_lifecycle.h"
#include "shard/datadir/local_identity.h"
#include "shard/peers/gossip_service.h"
#include "shard/replica/hosting/replica_registry.h"
#include "shard/replica/hosting/replica_ticker.h"

namespace flotilla {

class LoadReporter {
 public:
  // The pointers outlive the reporter.
  struct World {
    Strand* control = nullptr;
    raft::PeerCalls* calls = nullptr;
    const LocalIdentity* identity = nullptr;
    const NodeLifecycle* lifecycle = nullptr;
    GossipService* gossip = nullptr;
    const ReplicaRegistry* replicas = nullptr;
    const ReplicaTicker* ticker = nullptr;
    LoadSampler* sampler = nullptr;
    ControlPlane* control_plane = nullptr;
    // Runs after each sample, so that other periodic work needs no timer of its own.
    std::function<void()> on_sample;
  };
  explicit LoadReporter(World world) : world_(std::move(world)) {}

  // Reports now, and from then on until the node is stopping.
  void Start() { OnPeriod(); }
  // A leader, a node's liveness or the directory has changed, so the balancer's next step should
  // not wait for the next period.
  void ReportSoon();

 private:
  void OnPeriod();
  void ReportShards();

  const World world_;
  Duration period_ = std::chrono::seconds(1);  // between the last sample and the next
  bool report_scheduled_ = false;              // by ReportSoon()
  // The last full report, the last receiver, and the reports of no change since.
  NodeStats last_report_;
  NodeId last_receiver_;
  int unchanged_reports_ = 0;
};

}  // namespace flotilla
