// MemberHealth: the reasons, beyond the state of its own replicas, why a member is not healthy.
//
// Any thread.
#pragma once

#include <string>
#include <string_view>

#include "node/health/catch_up.h"
#include "node/node.h"

namespace flotilla::etcd {

class MemberHealth {
 public:
  std::string CheckCaughtUp(Node& node);
  // It still lacks replicas, or a shard of the keyspace or of the leases has no replica here and no
  // quorum. Empty if neither holds.
  std::string CheckCluster(Node& node, std::string_view keyspace);

 private:
  CatchUpCheck catch_up_;
};

}  // namespace flotilla::etcd
