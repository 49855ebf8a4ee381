// Asking: every node at once for its status, by way of the endpoints and of what they know; and how
// its part in a group is shown.
#pragma once

#include <functional>
#include <set>
#include <string>

#include "base/status.h"
#include "cmd/kvctl/cli/session.h"
#include "cmd/kvctl/cluster/health.h"
#include "cmd/kvctl/output/json.h"

namespace flotilla::kvctl {

// Short, so that a node that is down does not delay the responses of the others.
inline constexpr Duration kStatusTimeoutMax = std::chrono::milliseconds(900);

// Waits for each node for --timeout, but at most `timeout_max`. UNREACHABLE if no node responds.
StatusOr<ClusterView> AskEveryNode(Session& session, Duration timeout_max = kStatusTimeoutMax);

// Addresses of the nodes that answer; says which do not.
StatusOr<std::set<std::string>> AnsweringNodes(Session& session);

// Returns whether `holds` became true of the cluster within the time. An interrupt ends the wait.
bool AwaitCluster(Session& session, Duration time,
                  const std::function<bool(const ClusterView&)>& holds);

// "leader", "follower".
std::string RoleName(v1::Role role);

// Role, term, indexes, sizes; and the lag, where a leader is known.
void AddPart(const StatusLine& line, JsonObject& json);

}  // namespace flotilla::kvctl
