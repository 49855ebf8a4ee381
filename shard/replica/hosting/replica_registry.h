// ReplicaRegistry: the open replicas of a node, by group.
//
// A replica that is being removed or stopped is retired: lookups no longer find it, but the
// registry keeps it alive until ReleaseRetired(), or until the registry is destroyed.
//
// Any thread may call any method. The only lock that is taken under the registry's mutex is a
// replica's, in AnyHasMember().
#pragma once

#include <cstddef>
#include <map>
#include <memory>
#include <vector>

#include "base/mutex.h"
#include "base/types.h"

namespace flotilla {

class Replica;

class ReplicaRegistry {
 public:
  // After RetireAll(), retires and stops the replica instead, and returns false.
  bool Add(const std::shared_ptr<Replica>& replica);

  // Null if the group has no open replica.
  std::shared_ptr<Replica> Find(GroupId group) const;
  bool Contains(GroupId group) const;
  // In the order of their groups.
  std::vector<std::shared_ptr<Replica>> All() const;
  bool empty() const;

  // Whether the group's replica is open and believes that it leads.
  bool Leads(GroupId group) const;
  // The leader that the group's replica knows of; zero if there is none.
  NodeId LeaderOf(GroupId group) const;
  // Whether the node is a member of a group that has an open replica.
  bool AnyHasMember(NodeId node) const;

  // Does nothing if the group has no open replica.
  void Retire(GroupId group);
  // For a stopping node. Returns the replicas that were open.
  std::vector<std::shared_ptr<Replica>> RetireAll();
  std::shared_ptr<Replica> FindRetired(GroupId group) const;
  std::vector<std::shared_ptr<Replica>> AllRetired() const;
  // Destroys the group's retired replica, if there is one, which may block on I/O. Returns false
  // and keeps the replica if another reference to it exists.
  bool ReleaseRetired(GroupId group);

  // The number of replicas that hold resources: the open and the retired ones.
  std::size_t CountWithRetired() const;

 private:
  using Map = std::map<GroupId, std::shared_ptr<Replica>>;

  mutable Mutex mutex_;
  Map open_ ABSL_GUARDED_BY(mutex_);
  Map retired_ ABSL_GUARDED_BY(mutex_);
  bool closed_ ABSL_GUARDED_BY(mutex_) = false;
};

}  // namespace flotilla
