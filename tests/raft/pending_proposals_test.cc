#include "raft/pending_proposals.h"

#include <gtest/gtest.h>

#include <cstdint>
#include <map>
#include <memory>

#include "tests/raft/group_parts.h"

namespace flotilla::raft {
namespace {

using FailuresByIndex = std::map<std::uint64_t, Reason>;

class FailureRecordingProposal final : public Proposal {
 public:
  FailureRecordingProposal(FailuresByIndex* failures, std::uint64_t index)
      : failures_(failures), index_(index) {}
  void Fail(const Status& status) override {
    EXPECT_TRUE(failures_->emplace(index_, ReasonOf(status)).second);
  }

 private:
  FailuresByIndex* const failures_;
  const std::uint64_t index_;
};

// This node proposed entries 1 to 3 in term 1. The leader of term 2 has overwritten 2 and 3.
struct OverwrittenProposals {
  OverwrittenProposals(std::uint64_t voters, std::uint64_t committed)
      : core(PartsCoreOptions(), StateWithLog(voters, {1, 2, 2}, committed)) {
    for (std::uint64_t index = 1; index <= 3; ++index) {
      proposals.Add(Term(1), Index(index),
                    std::make_unique<FailureRecordingProposal>(&failures, index));
    }
  }

  Core core;
  PendingProposals proposals{&core};
  FailuresByIndex failures;
};

TEST(PendingProposals, HandsOnOnlyThoseWhoseEntryIsStillInTheLog) {
  OverwrittenProposals group(3, 1);
  const std::vector<PlacedProposal> placed = group.proposals.TakeThrough(Index(2));
  ASSERT_EQ(placed.size(), 1u);
  EXPECT_EQ(placed[0].index, Index(1));
  EXPECT_EQ(group.failures, (FailuresByIndex{{2, Reason::kNotLeader}}));
  EXPECT_FALSE(group.proposals.empty());
}

TEST(PendingProposals, WithThreeVotersAnOverwrittenProposalFailsImmediately) {
  OverwrittenProposals group(3, 1);
  group.proposals.FailOverwritten(Index(1));
  EXPECT_EQ(group.failures, (FailuresByIndex{{2, Reason::kNotLeader}, {3, Reason::kNotLeader}}));
}

TEST(PendingProposals, WithFiveVotersItFailsOnlyOnceALaterTermHasCommitted) {
  OverwrittenProposals undecided(5, 1);
  undecided.proposals.FailOverwritten(Index(2));
  EXPECT_TRUE(undecided.failures.empty());

  OverwrittenProposals decided(5, 2);
  decided.proposals.FailOverwritten(Index(3));
  EXPECT_EQ(decided.failures, (FailuresByIndex{{3, Reason::kNotLeader}}));
}

TEST(PendingProposals, ASnapshotLeavesTheOutcomeUnknown) {
  OverwrittenProposals group(3, 1);
  group.proposals.FailCoveredBySnapshot(Index(2));
  group.proposals.FailAll(Error(Reason::kNodeStopping, "stopping"));
  EXPECT_EQ(group.failures, (FailuresByIndex{{1, Reason::kOutcomeUnknown},
                                             {2, Reason::kOutcomeUnknown},
                                             {3, Reason::kNodeStopping}}));
  EXPECT_TRUE(group.proposals.empty());
}

}  // namespace
}  // namespace flotilla::raft
