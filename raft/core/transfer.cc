#include <algorithm>

#include "raft/core/impl.h"

namespace flotilla::raft {
namespace {

// In election timeouts. Proposals are refused during a transfer.
constexpr int kTransferExtensionMax = 10;

// The voter that needs least to catch up; one that was heard lately before any other.
const Progress* BestSuccessor(const Leading& lead) {
  const Progress* best = nullptr;
  for (const Progress& follower : lead.followers) {
    if (!follower.voter) continue;
    if (!best || follower.recently_active > best->recently_active ||
        (follower.recently_active == best->recently_active && follower.match > best->match)) {
      best = &follower;
    }
  }
  return best;
}

}  // namespace

bool Core::Impl::TransferLeadership(NodeId target) {
  Leading* lead = leading();
  if (!lead || lead->transfer) return false;
  const Progress* successor = target ? lead->Find(target) : BestSuccessor(*lead);
  if (!successor || !successor->voter) return false;
  Wake();
  lead->idle_ticks = 0;
  lead->transfer = Transfer{.target = successor->node};
  AdvanceTransfer(*lead);
  work_ = true;
  return true;
}

// Nothing new is proposed meanwhile, so the target catches up and may campaign (thesis, 3.10).
void Core::Impl::AdvanceTransfer(Leading& lead) {
  if (!lead.transfer || lead.transfer->sent) return;
  const Progress* target = lead.Find(lead.transfer->target);
  if (!target || !target->voter) {
    lead.transfer.reset();
    return;
  }
  if (target->match != log_.last()) return;
  lead.transfer->sent = true;
  lead.lease.Forfeit();
  Send(target->node, TimeoutNow{});
}

void Core::Impl::TickTransfer(Leading& lead) {
  if (!lead.transfer) return;
  // The target needs up to two syncs to catch up, and another to campaign.
  const int extension_max = kTransferExtensionMax * options_.election_timeout_ticks;
  const int syncs = lead.transfer->accepted
                        ? extension_max
                        : std::min(3 * lead.commit_latency.last(), extension_max);
  if (++lead.transfer->ticks >= PeerTimeout() + round_trip_ticks_ + syncs) lead.transfer.reset();
}

bool Core::Impl::FollowersOutpaceDisk() const {
  const Leading* const lead = leading();
  if (lead == nullptr || commit_ <= disk_.durable()) return false;
  const int own = disk_latency_.Pending(ticks_);
  const int others = std::max(lead->commit_latency.last(), lead->commit_latency.Pending(ticks_));
  return own >= options_.election_timeout_ticks && own > 2 * others;
}

void Core::Impl::OnTimeoutNow() {
  // A learner, or a node that was removed since, is not to lead.
  if (!std::holds_alternative<Following>(role_) || !MayCampaign()) return;
  // The vote requests leave only after a sync. A pre-vote request tells the leader at once to wait
  // for them, because a new entry would make this node lose and leave the group without a leader.
  if (leader_) {
    out_.now.push_back({leader_, term_.Next(),
                        VoteRequest{.last_index = log_.last(),
                                    .last_term = log_.last_term(),
                                    .pre_vote = true,
                                    .transfer = true}});
  }
  Campaign(/*transfer=*/true);
}

}  // namespace flotilla::raft
