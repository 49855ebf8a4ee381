// Forced leadership after the loss of a majority.

#include <gtest/gtest.h>

#include "tests/raft/core/script.h"

namespace flotilla::raft {
namespace {

// Nodes 4 and 5 survive with all entries.
class RaftForcing : public ::testing::Test {
 protected:
  RaftForcing() {
    cluster_.Elect(1);
    cluster_.Propose(1, "x");
    cluster_.Round(5);
    for (const std::uint64_t dead : {1, 2, 3}) cluster_.Crash(dead);
    forced_ = {.term = cluster_.core(4).term().Next(),
               .commit = cluster_.core(4).commit(),
               .last_kept = cluster_.core(4).last_index(),
               .learners = {N(5)}};
  }
  void Yield(std::uint64_t node) {
    EXPECT_TRUE(cluster_.core(node).Yield(forced_.term));
    cluster_.Drain(node);
  }

  Cluster cluster_{{.voters = {1, 2, 3, 4, 5}}};
  ForcedLeadership forced_;
};

TEST_F(RaftForcing, TheForcedLeaderCommitsAloneAndFeedsTheOtherSurvivors) {
  Yield(4);
  Yield(5);
  ASSERT_TRUE(cluster_.core(4).ForceLeadership(forced_));
  cluster_.Round(5);
  cluster_.Propose(4, "y");
  cluster_.Round(5);
  EXPECT_EQ(cluster_.core(4).Status().configuration, MakeConfiguration({4}, {5}));
  EXPECT_EQ(cluster_.core(5).commit(), cluster_.core(4).last_index());
  EXPECT_FALSE(cluster_.core(5).Status().abstains);
}

TEST_F(RaftForcing, AMemberThatHasYieldedAbstainsAcrossARestart) {
  Yield(4);
  cluster_.Crash(4);
  cluster_.Restart(4);
  EXPECT_TRUE(cluster_.core(4).Status().yielded);
  cluster_.Deliver({N(5), N(4), forced_.term.Next(),
                    VoteRequest{forced_.last_kept, cluster_.core(5).term(), false, true}});
  for (const VoteReply& reply : Sent<VoteReply>(cluster_, 5)) EXPECT_FALSE(reply.granted);
  EXPECT_TRUE(cluster_.core(4).Status().abstains);
  EXPECT_FALSE(cluster_.core(4).ForceLeadership(forced_)) << "its term has moved on";
}

TEST_F(RaftForcing, AnOrderThatDoesNotFitHasNoEffect) {
  EXPECT_FALSE(cluster_.core(4).ForceLeadership(forced_)) << "it has not yielded";
  EXPECT_FALSE(cluster_.core(4).Yield(cluster_.core(4).term()));
  Yield(4);
  ForcedLeadership wrong = forced_;
  wrong.last_kept = forced_.commit.Previous();
  EXPECT_FALSE(cluster_.core(4).ForceLeadership(wrong)) << "it would drop a committed entry";
  wrong.last_kept = forced_.last_kept.Next();
  EXPECT_FALSE(cluster_.core(4).ForceLeadership(wrong)) << "it lacks that entry";
  EXPECT_EQ(cluster_.core(4).role(), Role::kFollower);
}

TEST_F(RaftForcing, ARestartDoesNotLeadTheSameTermTwice) {
  Yield(4);
  ASSERT_TRUE(cluster_.core(4).ForceLeadership(forced_));
  cluster_.Drain(4);
  cluster_.Crash(4);
  cluster_.Restart(4);
  EXPECT_FALSE(cluster_.core(4).ForceLeadership(forced_));
}

}  // namespace
}  // namespace flotilla::raft
