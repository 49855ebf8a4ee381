// Where the shards of a new keyspace begin: hash keyspaces by the ring, range keyspaces on the
// nodes that have the fewest replicas, apart as the keyspace's labels say.
#pragma once

#include <set>

#include "shard/directory/edits.h"
#include "shard/directory/hash_ring.h"

namespace flotilla {

// On nodes that are active, by what the image knows of them; counts what it has placed. On one that
// is taken for dead only where others do not suffice: a shard with too few that live has no leader.
// The image outlives the result.
Placement PlaceNewShards(const DirectoryImage& image, const std::set<NodeId>& dead = {});

// Returns the nodes of each shard of a hash keyspace. If the image has none of its shards yet, it
// places those that the keyspace is created with.
HashRing::Places PlaceOnRing(const HashRing& ring, const DirectoryImage& image,
                             const KeyspaceDescriptor& keyspace);

}  // namespace flotilla
