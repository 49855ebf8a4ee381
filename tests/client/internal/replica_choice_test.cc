#include "client/internal/routing/replica_choice.h"

#include <gtest/gtest.h>

#include <map>

namespace flotilla::client {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

using Candidates = std::vector<ReplicaChoice::Candidate>;

std::map<std::string, int> Picks(ReplicaChoice& choice, const Candidates& candidates) {
  std::map<std::string, int> picks;
  for (int i = 0; i < 3000; ++i) ++picks[choice.Pick(candidates)];
  return picks;
}

TEST(ReplicaChoice, SpreadsOverEqualOnes) {
  ReplicaChoice choice(Random(1));
  for (const auto& [address, count] : Picks(choice, {{"a", 3}, {"b", 3}, {"c", 3}})) {
    EXPECT_NEAR(count, 1000, 200) << address;
  }
}

TEST(ReplicaChoice, AsksTheBusyOnesLess) {
  ReplicaChoice choice(Random(1));
  EXPECT_LT(Picks(choice, {{"a", 9}, {"b", 3}, {"c", 3}})["a"], 100);
  for (int i = 0; i < 100; ++i) choice.Answered("b", milliseconds(50), seconds(0));
  EXPECT_LT(Picks(choice, {{"a", 3}, {"b", 3}, {"c", 3}})["b"], 100);
}

TEST(ReplicaChoice, LeavesTheLeaderAloneWhileOthersWillDo) {
  ReplicaChoice choice(Random(1));
  EXPECT_LT(Picks(choice, {{"a", 0, true}, {"b", 30}, {"c", 30}})["a"], 100);
  EXPECT_EQ(Picks(choice, {{"a", 0, true}})["a"], 3000);
  for (const char* address : {"b", "c"}) {
    for (int i = 0; i < 100; ++i) choice.Answered(address, milliseconds(1), seconds(60));
  }
  EXPECT_GT(Picks(choice, {{"a", 0, true}, {"b", 0}, {"c", 0}})["a"], 1500) << "they lag behind";
}

TEST(ReplicaChoice, LeavesThoseAloneThatLagBehindUntilTheyHaveCaughtUp) {
  ReplicaChoice choice(Random(1));
  for (const char* address : {"a", "b", "c"}) choice.Answered(address, milliseconds(1), seconds(0));
  for (int i = 0; i < 100; ++i) choice.Answered("c", milliseconds(1), seconds(60));
  const int asked = Picks(choice, {{"a", 0}, {"b", 0}, {"c", 0}})["c"];
  EXPECT_LT(asked, 100);
  EXPECT_GT(asked, 0) << "nobody would see that it has caught up";
  for (int i = 0; i < 100; ++i) choice.Answered("c", milliseconds(1), seconds(0));
  EXPECT_GT(Picks(choice, {{"a", 0}, {"b", 0}, {"c", 0}})["c"], 800);
}

}  // namespace
}  // namespace flotilla::client
