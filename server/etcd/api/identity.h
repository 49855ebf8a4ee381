// How a node presents itself to etcd's clients.
#pragma once

namespace flotilla::etcd {

// Clients choose features by these. Kubernetes requests progress only from 3.5.13 on.
inline constexpr char kServerVersion[] = "3.5.21";
inline constexpr char kClusterVersion[] = "3.5.0";

// The label under which gossip carries a node's client URL. No user's label has such a name.
inline constexpr char kClientUrlLabel[] = "=etcd";

}  // namespace flotilla::etcd
