// Checks of the replicas' state after healing. Each function runs the loop for a moment.
#pragma once

#include <cstdint>
#include <string>

#include "tests/sim/world/sim_cluster.h"

namespace flotilla::sim {

// The locks of transactions on all leaders. The followers will agree with these.
std::uint64_t CountLocks(EventLoop& loop, SimCluster& cluster);

// Returns whether all replicas of the directory and of each of its shards are at one applied index.
// It sets `failure` if two replicas have different states at the same index.
bool ReplicasAgree(const DirectoryImage& image, EventLoop& loop, SimCluster& cluster,
                   std::string& failure);

}  // namespace flotilla::sim
