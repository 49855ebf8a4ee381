#include "shard/replica/hosting/group_claims.h"

#include <iterator>

namespace flotilla {

void GroupClaims::NoteHosted(GroupId group) {
  const MutexLock lock(mutex_);
  hosted_.insert(group);
}

bool GroupClaims::BeginSearch(const std::shared_ptr<const DirectoryImage>& image) {
  const MutexLock lock(mutex_);
  if (BackingOff() || (searched_ && image->SharesShardsWith(*searched_))) return false;
  searched_ = image;
  return true;
}

bool GroupClaims::ClaimToFound(GroupId group) {
  const MutexLock lock(mutex_);
  if (hosted_.contains(group)) return false;
  if (!claimed_.insert(group).second) {
    searched_ = nullptr;  // A message came first, but its claim may not lead to a replica.
    return false;
  }
  hosted_.insert(group);
  return true;
}

bool GroupClaims::ClaimForMessage(GroupId group) {
  const MutexLock lock(mutex_);
  // The replica may have been opened since the caller looked for it.
  if (BackingOff() || replicas_->Contains(group)) return false;
  return claimed_.insert(group).second;
}

bool GroupClaims::ClaimSplitChild(GroupId parent, GroupId child) {
  const MutexLock lock(mutex_);
  hosted_.insert(child);
  if (replicas_->Contains(child)) return false;
  // It is pending even if a message came first, because that claim may not lead to a replica.
  pending_children_[child] = parent;
  return claimed_.insert(child).second;
}

bool GroupClaims::ClaimToRetire(GroupId group) {
  const MutexLock lock(mutex_);
  if (!claimed_.insert(group).second) return false;
  pending_children_.erase(group);
  replicas_->Retire(group);
  return true;
}

std::vector<GroupId> GroupClaims::ClaimUnopened(const std::function<bool(GroupId)>& obsolete) {
  std::vector<GroupId> groups;
  const MutexLock lock(mutex_);
  for (auto one = unopened_.begin(); one != unopened_.end();) {
    const GroupId group = *one;
    const bool open = replicas_->Contains(group);
    const bool claimed = !open && obsolete(group) && claimed_.insert(group).second;
    if (claimed) {
      pending_children_.erase(group);
      groups.push_back(group);
    }
    one = open || claimed ? unopened_.erase(one) : std::next(one);
  }
  return groups;
}

void GroupClaims::Release(GroupId group) {
  const MutexLock lock(mutex_);
  claimed_.erase(group);
}

std::map<GroupId, GroupId> GroupClaims::PendingChildren() {
  const MutexLock lock(mutex_);
  std::erase_if(pending_children_, [&](const auto& one) { return replicas_->Contains(one.first); });
  if (BackingOff()) return {};
  return pending_children_;
}

void GroupClaims::NoteOpenFailed(GroupId group, Duration back_off) {
  const MutexLock lock(mutex_);
  unopened_.insert(group);
  hosted_.erase(group);
  searched_ = nullptr;
  back_off_until_ = clock_->Now() + back_off;
}

bool GroupClaims::HasUnopened() const {
  const MutexLock lock(mutex_);
  return !unopened_.empty();
}

void GroupClaims::BackOff(Duration time) {
  const MutexLock lock(mutex_);
  back_off_until_ = clock_->Now() + time;
}

}  // namespace flotilla
