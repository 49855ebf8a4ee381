// MemberInfo: one member of a group, as status and administration calls report it.
#pragma once

#include <optional>
#include <string>

#include "base/types.h"
#include "raft/core/types.h"
#include "shard/api/replica_lag.h"

namespace flotilla {

struct MemberInfo {
  NodeId node;
  std::string address;
  bool voter = false;
  raft::Index match;  // the leader's view; 0 elsewhere
  bool active = false;
  bool in_snapshot = false;
  std::optional<ReplicaLag> lag = {};  // of a follower, by its leader's view
};

}  // namespace flotilla
