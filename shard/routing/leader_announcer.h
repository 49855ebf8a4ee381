// LeaderAnnouncer: tells the other nodes which groups this node has begun to lead.
//
// A node without a replica of a group takes no part in its elections. If the old leader is frozen
// or has lost power, that node would otherwise keep forwarding to it until the connection times
// out. An announcement is a hint, and may be lost or late. Any thread.
#pragma once

#include <functional>
#include <utility>
#include <vector>

#include "base/executor.h"
#include "base/mutex.h"
#include "base/types.h"
#include "raft/peer_calls.h"
#include "shard/directory/directory.h"

namespace flotilla {

class LeaderAnnouncer {
 public:
  // The pointers outlive the announcer.
  struct World {
    Strand* strand = nullptr;
    raft::PeerCalls* calls = nullptr;
    const Directory* directory = nullptr;
    // Another node has announced these groups. It runs on the transport's thread.
    std::function<void(NodeId leader, const std::vector<GroupId>& groups)> on_announced;
  };
  // Handles PeerMethod::kLeads.
  explicit LeaderAnnouncer(World world);

  // The groups of a few milliseconds share one message to each node.
  void Announce(GroupId group) ABSL_LOCKS_EXCLUDED(mutex_);

 private:
  void Flush() ABSL_LOCKS_EXCLUDED(mutex_);

  const World world_;
  Mutex mutex_;
  std::vector<GroupId> pending_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace flotilla
