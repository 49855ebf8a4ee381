// MemberHealth: the reasons, beyond the state of its own replicas, why a member is not healthy.
//
// Any thread. The methods return an empty string if there is no such reason.
#pragma once

#include <atomic>
#include <string>
#include <string_view>

#include "node/node.h"

namespace flotilla::etcd {

class MemberHealth {
 public:
  // The cluster would not yet survive the loss of a member, although this one has started.
  std::string CheckCaughtUp(Node& node);
  // That, or a shard of the keyspace or of the leases has no replica here and no quorum.
  std::string CheckCluster(Node& node, std::string_view keyspace);

 private:
  std::atomic<bool> caught_up_ = false;
  std::atomic<MonoTime> last_copying_ = MonoTime();
};

}  // namespace flotilla::etcd
