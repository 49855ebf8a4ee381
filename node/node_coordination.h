// NodeCoordination: wires and stops watches, leases and named locks. They start on their first use.
#pragma once

#include <memory>

#include "node/feed/feed_lanes.h"
#include "node/lease/lease_host.h"
#include "node/node_core.h"
#include "node/node_management.h"

namespace flotilla {

class NodeCoordination {
 public:
  // The pointers outlive this object.
  NodeCoordination(NodeCore* core, NodeManagement* management);

  // These run on the control strand.
  void OnDirectoryChange();
  void Housekeep() { leases_.Poll(); }
  // Requests to the gateway must have ended or be about to. `done` runs on any strand.
  void Stop(Closure done);

  FeedLanes& feeds() { return feeds_; }
  LeaseHost& leases() { return leases_; }

 private:
  FeedLanes feeds_;
  LeaseHost leases_;
};

}  // namespace flotilla
