// Builds a cluster snapshot from the directory and the nodes' reports. Pure.
#pragma once

#include <span>

#include "flotilla/internal/inspection.pb.h"
#include "node/auth/rights.h"
#include "shard/directory/image.h"

namespace flotilla::diagnostics {

// Adds the keyspaces, shards and jobs, and the members without their reports. Set the collector and
// the directory's voters first: they count as members even if `image` is too old to have them.
void AddDirectory(const DirectoryImage& image, v1::ClusterSnapshot& snapshot);

void AddShardLoads(std::span<const internal::InspectionResponse* const> nodes,
                   v1::ClusterSnapshot& snapshot);

// Moves the uses of the members' reports into the sums.
void SumUses(const DirectoryImage& image, v1::ClusterSnapshot& snapshot);

// Removes the keys that a monitor with `rights` may not read, or all keys if that is null, and
// shortens the others. Findings quote keys, so this comes before the rules.
void HideKeys(const auth::Rights* rights, const DirectoryImage& image,
              v1::ClusterSnapshot& snapshot);

}  // namespace flotilla::diagnostics
