// The doctor: pure functions of a cluster snapshot. docs/doctor.md lists the rules.
#pragma once

#include <string>
#include <vector>

#include "flotilla/v1/diagnostics.pb.h"

namespace flotilla::diagnostics {

// Worst first. Within a severity, likely causes come before their effects.
std::vector<v1::Finding> Examine(const v1::ClusterSnapshot& snapshot,
                                 const v1::DiagnoseRequest& request = {});

// See DiagnoseResponse.notes.
std::vector<std::string> Notes(const v1::ClusterSnapshot& snapshot);

// See DiagnoseResponse.tolerated_failures.
int ToleratedFailures(const v1::ClusterSnapshot& snapshot);

}  // namespace flotilla::diagnostics
