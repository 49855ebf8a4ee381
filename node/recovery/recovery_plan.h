// RecoveryPlan: decides which group holds which keys after nodes were lost. Pure functions.
//
// Survivors may have missed splits and merges, and so may the directory. Their ranges can therefore
// overlap and leave gaps. The plan resolves that by three rules:
//
//   1. A group that can still elect a leader has lost nothing, and keeps its range.
//   2. The other groups get what is left, the highest epoch first. Of the groups that have held a
//      key, each later one had a higher epoch.
//   3. Keys that are left over after that are lost.
#pragma once

#include <string>
#include <vector>

#include "node/recovery/survey.h"
#include "shard/api/members.h"
#include "shard/directory/image.h"

namespace flotilla {

struct RecoveryPlan {
  // If it is not empty, the cluster is still changing in this way, and there is no plan yet.
  std::string unsettled;
  // The groups that need forced leadership, each with its new range.
  std::vector<ShardDescriptor> rebuilt;
  // The groups that go on as they are.
  std::vector<ShardDescriptor> kept;
  // Ranges without a survivor, each with the group that the directory has there.
  std::vector<ShardDescriptor> lost;
  // No group or descriptor has a higher epoch.
  Epoch highest_epoch;
};

// While the caller is `patient`, the plan also waits for changes that may never complete.
RecoveryPlan PlanRecovery(const ReplicaSurvey& survey, const DirectoryImage& image, bool patient);

// The order that makes the most advanced replica the only voter, in the term for which all have
// yielded. The other surviving members become learners, and the former voters are promoted again
// once they have caught up. `members` has the records of at least the registry's surviving members,
// and is empty for a shard.
internal::RecoveryRequest::Groups::Group OrderToLead(const ReplicaSurvey& survey, GroupId group,
                                                     Members members);
// The same for a shard of the plan, with its new range.
internal::RecoveryRequest::Groups::Group OrderToLeadShard(const ReplicaSurvey& survey,
                                                          const ShardDescriptor& shard,
                                                          Epoch highest_epoch);

}  // namespace flotilla
