#include <algorithm>
#include <utility>

#include "raft/core/impl.h"

namespace flotilla::raft {

bool Core::Impl::Yield(Term term) {
  if (term <= term_ || install_) return false;
  BecomeFollower(term, NodeId());
  // The new term makes the hard state due, and this field is written with it.
  forgotten_ = std::max(forgotten_, LogEnd{term, Index(1)});
  return true;
}

bool Core::Impl::HasYielded() const {
  return forgotten_.term == term_ && LacksWhatItHad() && !vote_ && !leader_ &&
         disk_.hard_state_durable();
}

bool Core::Impl::ForceLeadership(ForcedLeadership forced) {
  const Index commit = std::max(commit_, forced.commit);
  if (forced.term != term_ || !HasYielded() || forced.last_kept < commit ||
      forced.last_kept > log_.last() || forced.learners.contains(options_.self)) {
    return false;
  }
  FollowCommit(commit);
  if (forced.last_kept < log_.last()) CutLog(forced.last_kept.Next());
  // No entry is sent before this vote is durable, so a restart cannot lead the term a second time.
  vote_ = options_.self;
  disk_.HardStateChanged();
  BecomeLeader();
  Configuration alone;
  alone.voters = {options_.self};
  alone.learners = std::move(forced.learners);
  alone.context = std::move(forced.context);
  AppendConfiguration(std::move(alone));
  if (!forced.control.view().empty()) AppendLocal(EntryKind::kControl, std::move(forced.control));
  return true;
}

}  // namespace flotilla::raft
