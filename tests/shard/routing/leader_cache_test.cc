#include "shard/routing/leader_cache.h"

#include <gtest/gtest.h>

#include "tests/shard/routing/routing_fakes.h"

namespace flotilla::routing_fakes {
namespace {

class LeaderCacheTest : public Fixture {
 protected:
  LeaderCacheTest() { cache_.SetPeers({kNode2, kNode3}); }
  ~LeaderCacheTest() override { calls.Stop(); }

  int found_ = 0;
  LeaderCache cache_{&calls, &directory, [this] { ++found_; }};
};

TEST_F(LeaderCacheTest, CachesOnlyPeers) {
  cache_.Update(kGroup, kNode2);
  cache_.Update(kSecondGroup, kNode3);
  EXPECT_EQ(cache_.Find(kGroup), kNode2);
  cache_.Update(kGroup, NodeId(9));
  EXPECT_FALSE(cache_.Find(kGroup));
  EXPECT_EQ(cache_.SetPeers({kNode2}), std::set<NodeId>{kNode3});
  EXPECT_FALSE(cache_.Find(kSecondGroup));
}

TEST_F(LeaderCacheTest, EvictsOneNode) {
  cache_.Update(kGroup, kNode2);
  cache_.Update(kSecondGroup, kNode3);
  cache_.Evict(kNode2);
  EXPECT_FALSE(cache_.Find(kGroup));
  EXPECT_EQ(cache_.LeaderOrVoter(kSecondGroup), kNode3);
}

TEST_F(LeaderCacheTest, AsksEachVoterOnceAndReportsItsResult) {
  cache_.StartLookup(kGroup);
  cache_.StartLookup(kGroup);
  cache_.StartLookup(GroupId(99));  // The directory has no voters to ask.
  ASSERT_EQ(transport.sent.size(), 2u);
  raft::Call response = transport.sent[0].call;
  response.answer = true;
  response.body = Bytes(std::string("\3"));
  calls.OnCall(transport.sent[0].to, response);
  EXPECT_EQ(cache_.Find(kGroup), kNode3);
  EXPECT_EQ(found_, 1);
}

TEST_F(LeaderCacheTest, ASilentVoterDelaysNoOtherAndErasesNothing) {
  cache_.StartLookup(kGroup);
  ASSERT_EQ(transport.sent.size(), 2u);
  raft::Call no_leader = transport.sent[1].call;
  no_leader.answer = true;
  no_leader.body = Bytes(std::string(1, '\0'));
  calls.OnCall(kNode3, no_leader);
  cache_.StartLookup(kGroup);
  ASSERT_EQ(transport.sent.size(), 3u);
  EXPECT_EQ(transport.sent[2].to, kNode3);
  EXPECT_TRUE(cache_.IsInUse(kGroup));
  cache_.Update(kGroup, kNode3);
  loop.RunFor(std::chrono::seconds(1));
  EXPECT_EQ(cache_.Find(kGroup), kNode3);
  EXPECT_EQ(found_, 0);
}

TEST_F(LeaderCacheTest, ServesLookupsAndNamesNoLeaderForAMalformedOne) {
  LeaderCache::ServeLookups(calls,
                            [](GroupId group) { return group == kGroup ? kNode3 : NodeId(); });
  Receive(raft::PeerMethod::kWhoLeads, 1, "\x0a");
  Receive(raft::PeerMethod::kWhoLeads, 2, "\x8a");
  ASSERT_EQ(transport.sent.size(), 2u);
  EXPECT_EQ(transport.sent[0].call.body.view(), "\3");
  EXPECT_EQ(transport.sent[1].call.body.view(), std::string(1, '\0'));
}

}  // namespace
}  // namespace flotilla::routing_fakes
