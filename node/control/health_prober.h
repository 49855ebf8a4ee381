// HealthProber: once per LinkTable::kProbePeriod, gives the HealthMonitor the state of the links
// and the replicas, and has the transport and the IdentityGuard send their probes. It also tells
// each active group the round trip to its voters.
//
// All methods run on the control strand.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "base/clock.h"
#include "base/executor.h"
#include "node/health/health_monitor.h"
#include "node/upgrade/version_tracker.h"
#include "shard/api/node_lifecycle.h"
#include "shard/datadir/local_identity.h"
#include "shard/datadir/recovery_state.h"
#include "shard/directory/directory.h"
#include "shard/gossip/gossip.h"
#include "shard/peers/address_book.h"
#include "shard/peers/gossip_service.h"
#include "shard/peers/peer_transport.h"
#include "shard/peers/peer_verifier.h"
#include "shard/replica/hosting/deferred_groups.h"
#include "shard/replica/hosting/replica_registry.h"
#include "shard/replica/hosting/replica_ticker.h"

namespace flotilla {

// Keeps the links to `members`. Release 0.1.0 sends no probes, so at its cluster version a link
// counts as healthy while gossip has the peer alive.
std::vector<LinkStatus> MemberLinks(std::vector<LinkStatus> links,
                                    const std::map<NodeId, std::string>& members,
                                    ClusterVersion version, const gossip::GossipView& gossip);

class HealthProber {
 public:
  // The pointers outlive the prober.
  struct World {
    const Clock* clock = nullptr;
    Strand* control = nullptr;
    PeerTransport* transport = nullptr;
    HealthMonitor* health = nullptr;
    const LocalIdentity* identity = nullptr;
    const NodeLifecycle* lifecycle = nullptr;
    const AddressBook* addresses = nullptr;
    const GossipService* gossip = nullptr;
    const PeerVerifier* verifier = nullptr;
    VersionTracker* versions = nullptr;
    const Directory* directory = nullptr;
    const ReplicaRegistry* replicas = nullptr;
    const ReplicaTicker* ticker = nullptr;
    const DeferredGroups* deferred = nullptr;
    const RecoveryState* recovery = nullptr;
  };
  HealthProber(Duration election_timeout, const World& world);

  // Probes now, and from then on until the node is stopping. For a member.
  void Start() { Probe(); }
  // Call it at every tick of the ReplicaTicker.
  void OnTick();

 private:
  void Probe();
  HealthMonitor::View CurrentView() const;

  // Whether the ticks are frequent enough to drive the probes, which spares an idle node a timer.
  const bool driven_by_ticks_;
  const World world_;
  MonoTime next_probe_ = MonoTime::max();  // if driven by ticks
};

}  // namespace flotilla
