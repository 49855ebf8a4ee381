// The gRPC metadata with which a client checks where an advertised address leads (docs/api.md).
#pragma once

namespace flotilla {

// A cluster id in decimal. The responses of Cluster.ListNodes and Auth.Login have the node's own,
// and a node refuses a call that has another.
inline constexpr char kClusterIdHeader[] = "flotilla-cluster-id";

}  // namespace flotilla
