// Builds the report of a recovery. Pure functions.
//
// A report only grows. It is stored on all survivors before the steps that it describes, because
// afterwards nothing shows that a group was rebuilt.
#pragma once

#include <set>

#include "node/recovery/recovery_plan.h"

namespace flotilla {

// The report of an interrupted recovery, which a new run continues; empty if there is none.
internal::RecoveryReport UnfinishedReport(const SurveyResponses& responses);
// The report of the last complete recovery; empty if there is none.
internal::RecoveryReport LastFinishedReport(const SurveyResponses& responses);

// Adds the members of `registry` that are in `dead`.
void ReportDeadNodes(const Members& registry, const std::set<NodeId>& dead,
                     internal::RecoveryReport& report);
void ReportRebuiltDirectory(const ReplicaSurvey& survey, internal::RecoveryReport& report);
// Adds the plan's rebuilt and lost shards, and the asynchronous keyspaces that had a voter on a
// dead node.
void ReportPlan(const ReplicaSurvey& survey, const DirectoryImage& image, const RecoveryPlan& plan,
                internal::RecoveryReport& report);

std::set<GroupId> RebuiltGroupsOf(const internal::RecoveryReport& report);

}  // namespace flotilla
