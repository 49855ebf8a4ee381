// The alarms that the clients of a keyspace see.
#pragma once

#include <string_view>
#include <vector>

#include "etcd/server.pb.h"
#include "node/node.h"

namespace flotilla::etcd {

// NOSPACE while the keyspace's quota is used up, and those that its clients have raised. Clients
// that are no `tenant` also see the nodes' own: of this node, or of the `whole_cluster`.
std::vector<etcdserverpb::AlarmMember> AlarmsOf(Node& node, std::string_view keyspace, bool tenant,
                                                bool whole_cluster);

}  // namespace flotilla::etcd
