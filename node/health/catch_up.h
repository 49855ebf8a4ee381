// Whether a node that has joined still lacks replicas, so that the cluster would not yet survive
// the loss of a member. Any thread.
#pragma once

#include <atomic>
#include <functional>
#include <string>

#include "base/clock.h"
#include "shard/directory/image.h"

namespace flotilla {

// It was added as a learner through etcd's API, and has not been promoted.
bool IsLearner(const DirectoryImage& image, NodeId node);

// Whether shards still have too few replicas for the nodes, as far as `node` can tell.
enum class ReplicaBacklog { kNone, kWaiting, kCopying };
ReplicaBacklog BacklogOf(const DirectoryImage& image, NodeId node);

class CatchUpCheck {
 public:
  // Says what the node lacks. Empty once it has caught up and knows a leader for each shard that it
  // votes in, or once that has stalled.
  std::string Check(const DirectoryImage& image, NodeId self, MonoTime now,
                    const std::function<bool(GroupId)>& has_leader);

 private:
  std::atomic<bool> caught_up_ = false;
  std::atomic<MonoTime> last_copying_ = MonoTime();
};

}  // namespace flotilla
