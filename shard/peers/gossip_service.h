// GossipService: runs the gossip protocol (shard/gossip) over the node's peer calls.
//
// Gossip starts when the node becomes a member. Until then the view is empty and the setters do
// nothing. Any thread may call any method.
#pragma once

#include <spdlog/logger.h>

#include <cstdint>
#include <functional>
#include <memory>
#include <vector>

#include "base/clock.h"
#include "base/executor.h"
#include "base/mutex.h"
#include "raft/peer_calls.h"
#include "shard/gossip/gossip.h"

namespace flotilla {

class GossipService {
 public:
  // The pointers outlive the service.
  struct World {
    Executor* executor = nullptr;
    const Clock* clock = nullptr;
    raft::PeerCalls* calls = nullptr;
    std::shared_ptr<spdlog::logger> logger;
    // Whether this node was removed from the cluster.
    std::function<bool()> has_left;
    // A node has come up or gone down. Runs on gossip's strand.
    std::function<void()> on_liveness_change;
  };
  // Handles PeerMethod::kGossip.
  explicit GossipService(World world);

  // Call it at most once.
  void Start(NodeId self, gossip::Profile profile, std::uint64_t seed);
  // Announces the shutdown to the peers, and stops. `done` runs on any strand, or inline.
  void Stop(Closure done);

  void SetContacts(std::vector<NodeId> contacts);
  void SetLoad(const gossip::LoadReport& load);
  // Never null.
  std::shared_ptr<const gossip::GossipView> View() const;

 private:
  std::shared_ptr<gossip::Gossip> Running() const;
  void OnChanges(const std::vector<gossip::Change>& changes) const;

  const World world_;
  mutable Mutex mutex_;
  std::shared_ptr<gossip::Gossip> gossip_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace flotilla
