// The two edits of the directory that a recovery makes. Pure functions; each edit can be repeated.
#pragma once

#include <cstdint>
#include <set>

#include "node/recovery/recovery_plan.h"
#include "shard/directory/edits.h"

namespace flotilla {

// A directory that was set back skips this many ids of each kind, because the dead nodes may have
// given them out.
inline constexpr std::uint32_t kIdsSkippedByRecovery = 100;

// Records the recovery, and decommissions the fenced nodes. It precedes the rebuilding of any
// shard, so that no backup mixes data from before and after.
DirectoryEdit BeginRecovery(const DirectoryImage& image, const ReplicaSurvey& survey,
                            const std::set<NodeId>& fenced, bool set_back, Timestamp now);

// Makes the shards those of `plan`, which has nothing left to rebuild, and gives each lost range a
// new, empty shard. Ends the jobs that cannot continue after the groups of `rebuilt` were set back.
StatusOr<DirectoryEdit> AdoptRecoveredShards(const DirectoryImage& image, const RecoveryPlan& plan,
                                             const std::set<NodeId>& survivors,
                                             const std::set<GroupId>& rebuilt, Timestamp now);

}  // namespace flotilla
