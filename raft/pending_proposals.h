// PendingProposals: this node's proposals from their append until the state machine takes them.
//
// Called on the group's raft strand.
//
// Invariants:
// - Proposals are ordered by index, and each leaves once: it is handed on, or it is failed.
// - A proposal fails with NOT_LEADER only if its entry can never be committed. Where that is
//   uncertain, the error is OUTCOME_UNKNOWN.
#pragma once

#include <deque>
#include <memory>
#include <vector>

#include "base/status.h"
#include "raft/apply_pump.h"
#include "raft/core/core.h"
#include "raft/state_machine.h"

namespace flotilla::raft {

class PendingProposals {
 public:
  // `core` outlives this object.
  explicit PendingProposals(const Core* core) : core_(core) {}

  bool empty() const { return proposals_.empty(); }

  // The proposal's entry was appended at `index`, which is above that of all others here.
  void Add(Term term, Index index, std::unique_ptr<Proposal> proposal);

  // Removes the proposals up to and including `last`, which are about to be applied. Fails those
  // whose index holds an entry of another term, and returns the others.
  std::vector<PlacedProposal> TakeThrough(Index last);

  // Fails the proposals from `first` on whose entries were overwritten and cannot come back.
  void FailOverwritten(Index first);
  // Fails the proposals that a snapshot up to `last` covers: they were applied elsewhere, or lost.
  void FailCoveredBySnapshot(Index last);
  void FailAll(const Status& status);

 private:
  struct Pending {
    Term term;
    PlacedProposal placed;
  };

  const Core* const core_;
  std::deque<Pending> proposals_;
};

}  // namespace flotilla::raft
