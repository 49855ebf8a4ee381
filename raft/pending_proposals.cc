#include "raft/pending_proposals.h"

#include <utility>

#include "base/check.h"

namespace flotilla::raft {
namespace {

Status LeaderChangedError() {
  return Error(Reason::kNotLeader, "the leader changed before the write was accepted");
}

}  // namespace

void PendingProposals::Add(Term term, Index index, std::unique_ptr<Proposal> proposal) {
  CHECK(proposals_.empty() || proposals_.back().placed.index < index);
  proposals_.push_back({.term = term, .placed = {.index = index, .proposal = std::move(proposal)}});
}

std::vector<PlacedProposal> PendingProposals::TakeThrough(Index last) {
  std::vector<PlacedProposal> placed;
  while (!proposals_.empty() && proposals_.front().placed.index <= last) {
    Pending pending = std::move(proposals_.front());
    proposals_.pop_front();
    if (core_->TermAt(pending.placed.index) == pending.term) {
      placed.push_back(std::move(pending.placed));
    } else {
      pending.placed.proposal->Fail(LeaderChangedError());
    }
  }
  return placed;
}

// With three voters, this node and the new leader are a majority that has another entry at the
// index. With more, some other node may have the entry and still commit it (figure 8 of the Raft
// paper), until an entry of a later term is committed.
void PendingProposals::FailOverwritten(Index first) {
  const Configuration& members = core_->configuration();
  const bool majority = members.voters.size() <= 3 && !members.joint();
  const Term committed = core_->TermAt(core_->commit()).value_or(Term());
  while (!proposals_.empty() && proposals_.back().placed.index >= first) {
    // A proposal of the current term may already be at this index.
    if (core_->TermAt(proposals_.back().placed.index) == proposals_.back().term) return;
    if (!majority && committed <= proposals_.back().term) return;
    const Pending pending = std::move(proposals_.back());
    proposals_.pop_back();
    pending.placed.proposal->Fail(LeaderChangedError());
  }
}

void PendingProposals::FailCoveredBySnapshot(Index last) {
  while (!proposals_.empty() && proposals_.front().placed.index <= last) {
    proposals_.front().placed.proposal->Fail(
        Error(Reason::kOutcomeUnknown,
              "leadership was lost and the outcome of the write is unknown: retry it with the same "
              "client id and sequence number"));
    proposals_.pop_front();
  }
}

void PendingProposals::FailAll(const Status& status) {
  for (const Pending& pending : proposals_) pending.placed.proposal->Fail(status);
  proposals_.clear();
}

}  // namespace flotilla::raft
