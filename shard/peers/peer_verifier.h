// PeerVerifier: gives this process its incarnation on the transport, and runs the IdentityGuard
// once the node is a member.
//
// A node that behaves as release 0.1.0 has no incarnation and never has a guard. The methods run on
// the control strand unless they say otherwise.
#pragma once

#include <spdlog/logger.h>

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "base/clock.h"
#include "base/executor.h"
#include "shard/api/node_lifecycle.h"
#include "shard/datadir/data_directory.h"
#include "shard/peers/address_book.h"
#include "shard/peers/identity_guard.h"
#include "shard/peers/incarnation_file.h"
#include "shard/peers/peer_transport.h"

namespace flotilla {

// Durably appends `start` to the lineage, and returns the state that this process runs with. Blocks
// on I/O.
StatusOr<IncarnationState> BeginIncarnation(const DataDirectory& directory,
                                            const IncarnationState& before,
                                            const Lineage::Start& start);

class PeerVerifier {
 public:
  // The pointers outlive the verifier.
  struct World {
    const Clock* clock = nullptr;
    Strand* control = nullptr;
    Strand* disk = nullptr;
    PeerTransport* transport = nullptr;
    const DataDirectory* data = nullptr;
    const AddressBook* addresses = nullptr;
    NodeLifecycle* lifecycle = nullptr;
    std::shared_ptr<spdlog::logger> logger;
    // See PeerTransport::Hooks.
    std::function<raft::LogPosition()> durable_position;
    // See IdentityGuard::World.
    std::function<void(NodeId, const std::string& address)> moved;
  };
  // Construct it before the transport starts.
  PeerVerifier(IncarnationState state, World world);

  void Start(ClusterId cluster, IdentityGuard::Options options);
  // Stores what the node has witnessed, then calls `done`.
  void Stop(Closure done);

  // Null until Start(), and for a node without an incarnation.
  IdentityGuard* guard() const { return guard_.get(); }
  // Any thread.
  raft::Incarnation incarnation() const { return state_.lineage.current(); }

 private:
  const IncarnationState state_;  // as of this start
  const World world_;
  std::shared_ptr<IdentityGuard> guard_;
};

}  // namespace flotilla
