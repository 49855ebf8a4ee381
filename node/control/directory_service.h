// DirectoryCallService: carries out an operator's requests to the directory, on any node.
//
// It has no state of its own. Its tasks run in the scope of the editor.
#pragma once

#include <cstdint>
#include <set>

#include "base/clock.h"
#include "base/task.h"
#include "node/control/control_plane.h"
#include "node/control/replication_watch.h"
#include "shard/admin/admin.h"
#include "shard/datadir/local_identity.h"
#include "shard/directory/calls.h"
#include "shard/directory/editor.h"
#include "shard/oracle/timestamp_source.h"
#include "shard/peers/address_book.h"
#include "shard/peers/gossip_service.h"

namespace flotilla {

// The nodes that no new shard may be placed on. A node that gossip does not know was stopped or has
// been dead for long, unless this node, `self`, has only just started to listen.
std::set<NodeId> AbsentNodes(const DirectoryImage& image, const gossip::GossipView& gossip,
                             NodeId self, std::uint64_t now_ms);

class DirectoryCallService {
 public:
  // The pointers outlive the service.
  struct World {
    const Clock* clock = nullptr;
    const LocalIdentity* identity = nullptr;
    const AddressBook* addresses = nullptr;
    const GossipService* gossip = nullptr;
    const Directory* directory = nullptr;
    DirectoryEditor* editor = nullptr;
    Admin* admin = nullptr;
    ReplicationWatch* replication = nullptr;
    ControlPlane* control_plane = nullptr;
    TimestampSource* timestamps = nullptr;
  };
  // `replicas_max` is this node's ReplicaCapacity::replicas_max.
  DirectoryCallService(std::uint32_t replicas_max, const World& world)
      : replicas_max_(replicas_max), world_(world) {}

  // See Node::ChangeDirectory().
  Task<> Execute(DirectoryCall call, MonoTime deadline, UniqueFunction<void(DirectoryAnswer)> done);
  // Has the node drained, and waits until it has left the registry. OUTCOME_UNKNOWN means that the
  // removal continues.
  Task<Status> Decommission(NodeId node, MonoTime deadline);

  // The edit that the call asks for, given the nodes' liveness and capacity. Without `present`, the
  // wall clock gives the time. Any thread.
  StatusOr<DirectoryEdit> PlanEdit(const DirectoryCall& call, const DirectoryImage& image,
                                   DirectoryAnswer& answer, Timestamp present = {}) const;

 private:
  // MEMBERSHIP_REFUSED if the directory's other voters that are up would be no quorum. Such a
  // removal would wait, and take effect when the others return. One that has begun passes.
  Task<Status> CheckQuorumWithout(NodeId node, MonoTime deadline);
  // The same, but it waits briefly for the check to pass.
  Task<Status> AwaitQuorumWithout(NodeId node, MonoTime deadline);
  // Starts the job that removes the node. NODE_NOT_FOUND if it is no member and has no record.
  Task<Status> BeginDecommission(NodeId node, MonoTime deadline);
  Task<AdminResult> AskRegistry(AdminVerb verb, NodeId node, MonoTime deadline);

  const std::uint32_t replicas_max_;
  const World world_;
};

}  // namespace flotilla
