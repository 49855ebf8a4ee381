// GroupClaims: decides who may create or remove a group's replica on this node.
//
// The directory, a Raft message, a split and a removal can all concern one group at the same time,
// on different threads. Each must claim the group first, and calls Release() when it has finished.
// A group has at most one claim. A new replica is in the registry before its claim is released, so
// a group that is neither claimed nor in the registry has no replica.
//
// Any thread may call any method. Lock order: this class, then the registry.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <set>
#include <vector>

#include "base/clock.h"
#include "base/mutex.h"
#include "base/types.h"
#include "shard/directory/image.h"
#include "shard/replica/hosting/replica_registry.h"

namespace flotilla {

class GroupClaims {
 public:
  // Both outlive this object.
  GroupClaims(const Clock* clock, ReplicaRegistry* replicas) : clock_(clock), replicas_(replicas) {}

  // Records that the group has, or once had, a replica on this node.
  void NoteHosted(GroupId group);
  // Whether to search `image` for groups to found: false during a back-off, and if its shards have
  // been searched and nothing has to be retried.
  bool BeginSearch(const std::shared_ptr<const DirectoryImage>& image);

  // The Claim methods return whether the caller now holds the claim.
  // Refuses a group that was hosted before: its votes are in the log, and it must not start again.
  bool ClaimToFound(GroupId group);
  // Refuses an open group, and all groups during a back-off.
  bool ClaimForMessage(GroupId group);
  // Refuses an open group. Otherwise the child is pending until it is open or removed.
  bool ClaimSplitChild(GroupId parent, GroupId child);
  // Also retires the group's replica in the registry.
  bool ClaimToRetire(GroupId group);
  // Claims and returns the groups that failed to open and are `obsolete`, which is called with the
  // mutex held.
  std::vector<GroupId> ClaimUnopened(const std::function<bool(GroupId)>& obsolete);
  void Release(GroupId group);

  // The split children that are not open yet, with their parents; none during a back-off.
  std::map<GroupId, GroupId> PendingChildren();

  // Records that the group could not be opened for lack of resources, and starts a back-off.
  void NoteOpenFailed(GroupId group, Duration back_off);
  bool HasUnopened() const;
  void BackOff(Duration time);

 private:
  bool BackingOff() const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
    return clock_->Now() < back_off_until_;
  }

  const Clock* const clock_;
  ReplicaRegistry* const replicas_;

  mutable Mutex mutex_;
  std::set<GroupId> claimed_ ABSL_GUARDED_BY(mutex_);
  std::set<GroupId> hosted_ ABSL_GUARDED_BY(mutex_);
  std::set<GroupId> unopened_ ABSL_GUARDED_BY(mutex_);
  std::map<GroupId, GroupId> pending_children_ ABSL_GUARDED_BY(mutex_);
  MonoTime back_off_until_ ABSL_GUARDED_BY(mutex_){};
  // All new groups of this image are open or being opened.
  std::shared_ptr<const DirectoryImage> searched_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace flotilla
