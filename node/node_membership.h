// NodeMembership: wires, starts and stops the parts that make the node a member of a cluster, and
// keep it in touch with the other members.
//
// Its methods run on the control strand, unless they say otherwise.
#pragma once

#include <functional>
#include <memory>
#include <vector>

#include "node/control/health_prober.h"
#include "node/control/join_service.h"
#include "node/node_core.h"
#include "node/node_hosting.h"
#include "node/upgrade/upgrader.h"
#include "node/upgrade/version_tracker.h"
#include "shard/admin/departure_monitor.h"
#include "shard/admin/peer_discovery.h"
#include "shard/peers/bootstrapper.h"
#include "shard/peers/gossip_service.h"
#include "shard/peers/peer_verifier.h"

namespace flotilla {

class NodeMembership {
 public:
  struct Callbacks {
    std::function<void()> on_liveness_change;
    // See JoinService::World::recovery.
    std::function<void(const Bytes&, JoinService::Reply)> on_recovery_call;
  };
  // The pointers outlive this object.
  NodeMembership(NodeCore* core, NodeHosting* hosting, IncarnationState incarnations,
                 Callbacks callbacks);

  // Serves the calls of nodes that know this one only by its address. Call it before Start(), on
  // any thread.
  void AcceptCalls();
  // Resumes the membership, or begins to form or join a cluster.
  void Start();
  // The phases of a stop, in this order. The first tells the peers, and may run on any thread.
  void Leave(Closure done) { gossip_->Stop(std::move(done)); }
  void StopDiscovery();
  // Records a clean stop. The log must have stopped.
  void Close(Closure done) { verifier_->Stop(std::move(done)); }

  void OnTick() { prober_->OnTick(); }
  void Housekeep();
  // See ReplicaHost::OnMembers(), whose strand it runs on.
  void OnRegistry(const raft::Configuration& configuration, bool settled) {
    discovery_->OnRegistry(configuration, settled);
  }
  // See Node::Upgrade(). Any thread.
  void Upgrade(bool finalize, MonoTime deadline,
               UniqueFunction<void(StatusOr<UpgradeStatus>)> done);

  GossipService* gossip() const { return gossip_.get(); }
  const PeerVerifier* verifier() const { return verifier_.get(); }
  VersionTracker* versions() const { return versions_.get(); }
  Upgrader* upgrader() const { return upgrader_.get(); }

 private:
  void MakeIdentityParts(IncarnationState incarnations);
  void MakeDiscovery();
  void StartBootstrap();
  void OnMember(const std::vector<MemberRecord>& contacts);
  void OnPeers(const std::vector<raft::PeerAddress>& peers);

  NodeCore* const core_;
  NodeHosting* const hosting_;
  const Callbacks callbacks_;
  std::unique_ptr<GossipService> gossip_;
  std::unique_ptr<PeerVerifier> verifier_;
  std::unique_ptr<VersionTracker> versions_;
  std::unique_ptr<Upgrader> upgrader_;
  std::unique_ptr<Bootstrapper> bootstrapper_;
  std::unique_ptr<DepartureMonitor> departure_;
  std::unique_ptr<PeerDiscovery> discovery_;
  std::unique_ptr<JoinService> joins_;
  std::unique_ptr<HealthProber> prober_;
};

}  // namespace flotilla
