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

bool HeldLog::VoterStartsLate(const CoreStatus& status, bool patient) const {
  // The state that a split leaves has index 1. The log of any other group starts at 0.
  const Index birth(1);
  if (status.snapshot.index != birth) return false;
  return std::ranges::any_of(status.followers, [&](const FollowerProgress& follower) {
    if (follower.learner) return false;
    if (follower.recently_active) return follower.lag_bytes > caught_up_bytes_;
    return patient && follower.match <= birth;
  });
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
