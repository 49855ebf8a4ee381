#include "tests/shard/replica/replica_parts.h"

namespace flotilla {
namespace {

using LeadershipTest = ReplicaPartsTest;

TEST_F(LeadershipTest, ANewLeaderServesOnceItsFirstEntryIsApplied) {
  raft::LeadershipChange elected;
  elected.role = raft::Role::kLeader;
  elected.leader = kSelf;
  leadership_.OnChange(elected);
  EXPECT_FALSE(leadership_.serving());
  EXPECT_FALSE(leadership_.ReadyToServe(group_.core().last_index().Previous()));
  EXPECT_TRUE(leadership_.ReadyToServe(group_.core().last_index()));
}

TEST_F(LeadershipTest, OnlyAFollowersResponsesNameTheLeader) {
  EXPECT_FALSE(leadership_.Origin(Timestamp(5)).leader);
  PublishOtherLeader();
  EXPECT_EQ(leadership_.Origin(Timestamp(5)).leader, NodeId(2));
  EXPECT_FALSE(leadership_.serving());
  EXPECT_FALSE(leadership_.ReadyToServe(group_.applied()));
}

TEST_F(LeadershipTest, TheOnlyVoterKeepsLeadership) {
  StatusOr<NodeId> result;
  const auto done = [&](StatusOr<NodeId> leader) { result = std::move(leader); };
  leadership_.Transfer(kSelf, MonoTime::max(), done);
  EXPECT_EQ(result.value(), kSelf);
  leadership_.Transfer(NodeId(2), MonoTime::max(), done);
  EXPECT_EQ(ReasonOf(result.status()), Reason::kMembershipRefused);
  EXPECT_FALSE(leadership_.transferring());
  leadership_.Resign();
  leadership_.Resign();
  EXPECT_TRUE(leadership_.core_leads());
  EXPECT_FALSE(leadership_.TakeResigned());
}

TEST(LeaderAndAsker, AreAMajorityOfAtMostThreeVoters) {
  raft::Configuration members;
  members.voters = {NodeId(1), NodeId(2), NodeId(3)};
  EXPECT_TRUE(LeaderAndAskerAreMajority(members, NodeId(1), NodeId(2)));
  EXPECT_FALSE(LeaderAndAskerAreMajority(members, NodeId(1), NodeId(1)));
  EXPECT_FALSE(LeaderAndAskerAreMajority(members, NodeId(1), NodeId(4)));
  members.voters = {NodeId(1), NodeId(2), NodeId(3), NodeId(4)};
  EXPECT_FALSE(LeaderAndAskerAreMajority(members, NodeId(1), NodeId(2)));
}

}  // namespace
}  // namespace flotilla
