// How a node presents itself to etcd's clients.
#pragma once

namespace flotilla::etcd {

// Clients choose features by this. Kubernetes requests progress only from 3.5.13 on, and kubeadm
// needs 3.5.24.
inline constexpr char kServerVersion[] = "3.6.14";

// The label under which gossip carries a node's client URL. No user's label has such a name.
inline constexpr char kClientUrlLabel[] = "=etcd";

}  // namespace flotilla::etcd
