// The metrics that have a keyspace as their label. The number of tenants does not change how many
// series they have at most.
#pragma once

#include "node/node.h"
#include "server/metrics/families.h"

namespace flotilla {

void AddKeyspaceMetrics(Families& out, const NodeInfo& node);

}  // namespace flotilla
