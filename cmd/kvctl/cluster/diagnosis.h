// Calls of flotilla.v1.Diagnostics.
#pragma once

#include <string>
#include <vector>

#include "cmd/kvctl/cli/session.h"
#include "flotilla/v1/diagnostics.pb.h"

namespace flotilla::kvctl {

// Asks the nodes in turn until one reaches most members. A node that is cut off sees all others as
// down, so its diagnosis is used only if there is no better one.
StatusOr<v1::DiagnoseResponse> FetchDiagnosis(Session& session,
                                              const std::vector<std::string>& addresses,
                                              const v1::DiagnoseRequest& request);

StatusOr<v1::DescribeNodeResponse> FetchNodeDescription(Session& session,
                                                        const std::string& address);

}  // namespace flotilla::kvctl
