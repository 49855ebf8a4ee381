// A node's state and problems in flotilla.v1.
#pragma once

#include "flotilla/v1/cluster.pb.h"
#include "node/health/health.h"
#include "shard/api/node_lifecycle.h"

namespace flotilla {

v1::NodeState EncodeState(NodeState state);
void EncodeProblem(const Problem& problem, v1::Problem& out);

}  // namespace flotilla
