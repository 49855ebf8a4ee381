#include "raft/held_log.h"

#include <algorithm>

namespace flotilla::raft {

void HeldLog::Sending(NodeId to, Index applied, const CoreStatus& status) {
  Forget(status);
  Receiver& receiver = receivers_.try_emplace(to, Receiver{.from = applied}).first->second;
  receiver = {.from = std::min(receiver.from, applied), .under_way = true};
}

void HeldLog::Sent(NodeId to, bool delivered) {
  const auto found = receivers_.find(to);
  if (found == receivers_.end()) return;
  if (delivered) {
    found->second.under_way = false;
  } else {
    receivers_.erase(found);
  }
}

// Who has left the group, has caught up, went away since, or needs another snapshot.
void HeldLog::Forget(const CoreStatus& status) {
  std::erase_if(receivers_, [&](const auto& one) {
    const auto& [node, receiver] = one;
    const auto follower = std::ranges::find(status.followers, node, &FollowerProgress::node);
    if (follower == status.followers.end()) return true;
    if (std::max(follower->match, receiver.from) < status.snapshot.index) return true;
    const bool caught_up = follower->state == FollowerProgress::State::kReplicate &&
                           follower->lag_bytes <= caught_up_bytes_;
    return !receiver.under_way && (caught_up || !follower->recently_active);
  });
}

bool HeldLog::VoterStartsLate(const CoreStatus& status, bool patient) {
  // The state that a group begins with has index 1.
  const Index birth(1);
  if (status.snapshot.index != birth) return false;
  bool needed = false;
  for (const FollowerProgress& follower : status.followers) {
    if (follower.learner) continue;
    if (follower.recently_active) {
      // One that is merely slow may never catch up.
      needed |= late_.contains(follower.node) && follower.lag_bytes > caught_up_bytes_;
    } else if (patient && follower.match <= birth) {
      late_.insert(follower.node);
      needed = true;
    }
  }
  return needed;
}

Index HeldLog::MayGo(Index durable, For whom, const CoreStatus& status) {
  Forget(status);
  Index target = durable;
  if (whom == For::kNobody) return target;
  for (const FollowerProgress& follower : status.followers) {
    const auto receiver = receivers_.find(follower.node);
    if (receiver != receivers_.end()) {
      target = std::min(target, std::max(follower.match, receiver->second.from));
    } else if (whom == For::kEveryone && follower.recently_active) {
      target = std::min(target, follower.match);
    }
  }
  return target;
}

}  // namespace flotilla::raft
