// How many replicas a node can hold, given its file descriptors and its memory.
//
// There are two limits. The planned limit is an estimate that leaves room for growth: nodes publish
// it by gossip, and requests and the balancer stay within it. The actual limit is checked each time
// a replica is opened; a replica beyond it stays closed until there is room.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>

#include "base/status.h"
#include "base/types.h"
#include "shard/datadir/disk_work.h"

namespace flotilla {

class DirectoryImage;
struct DirectoryEdit;
namespace gossip {
struct Member;
}

struct ReplicaCapacity {
  // The planned limit, in replicas of shards. 0 means no limit.
  std::uint32_t replicas_max = 0;
  // The actual limit. Returns OVERLOADED, with the remedy, if the node cannot open another replica
  // beside those that are `open` and those that other threads are `opening`. Any thread may call
  // it. Empty means no limit.
  std::function<Status(std::size_t open, std::size_t opening)> check_room;
};

// The gossip label that carries the planned limit. A user's label cannot contain '='.
inline constexpr char kReplicasMaxLabel[] = "=replicas";

// The planned limit that `member` has published; 0 if it is null or has published none.
std::uint32_t PublishedReplicasMax(const gossip::Member* member);

// Returns BAD_REQUEST if the shards, splits or moves that `edit` adds would take a node beyond its
// planned limit. `replicas_max` returns 0 for a node without a limit.
Status CheckReplicaCapacity(const DirectoryImage& image, const DirectoryEdit& edit,
                            const std::function<std::uint32_t(NodeId)>& replicas_max);

}  // namespace flotilla
