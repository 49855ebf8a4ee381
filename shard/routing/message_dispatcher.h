// MessageDispatcher: hands what the transport receives to the replicas and to PeerCalls, and wakes
// the quiesced groups that a lost or restored connection concerns.
//
// It has no state of its own, and runs on the transport's threads.
#pragma once

#include <functional>
#include <utility>
#include <vector>

#include "raft/peer_calls.h"
#include "raft/transport/transport.h"
#include "shard/replica/hosting/replica_registry.h"

namespace flotilla {

class MessageDispatcher final : public raft::TransportHandler {
 public:
  // The pointers outlive the dispatcher.
  struct World {
    raft::PeerCalls* calls = nullptr;
    const ReplicaRegistry* replicas = nullptr;
    // Messages for a group without a replica were dropped.
    std::function<void(GroupId)> on_unknown_group;
    std::function<void(NodeId)> on_unreachable;
  };
  explicit MessageDispatcher(World world) : world_(std::move(world)) {}

  void OnMessages(std::vector<raft::PeerMessage> messages) override;
  void OnUnreachable(NodeId node) override;
  void OnReachable(NodeId node) override;

 private:
  const World world_;
};

}  // namespace flotilla
