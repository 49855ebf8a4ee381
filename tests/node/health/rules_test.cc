#include "node/health/rules.h"

#include <gtest/gtest.h>

namespace flotilla::health {
namespace {

TEST(HealthRules, SpareVotersCountsFromTheMajority) {
  EXPECT_EQ(SpareVoters(5, 5), 2);
  EXPECT_EQ(SpareVoters(4, 3), 0);
  EXPECT_EQ(SpareVoters(4, 2), -1);
  EXPECT_EQ(SpareVoters(1, 1), 0);
}

TEST(HealthRules, AShortageIsARiskOnlyIfTheNextFailureStopsTheShard) {
  EXPECT_EQ(JudgeShortage({.wanted = 2, .voters = 2, .nodes = 2}), Shortage::kNone);
  EXPECT_EQ(JudgeShortage({.wanted = 3, .voters = 2, .nodes = 3, .eligible_nodes = 3}),
            Shortage::kBeingRepaired);
  EXPECT_EQ(JudgeShortage({.wanted = 5, .voters = 3, .nodes = 3, .eligible_nodes = 3}),
            Shortage::kNeedsNodes);
  EXPECT_EQ(JudgeShortage({.wanted = 3, .voters = 1, .nodes = 1, .eligible_nodes = 1}),
            Shortage::kNeedsNodes);
  EXPECT_EQ(JudgeShortage({.wanted = 3, .voters = 2, .nodes = 3, .eligible_nodes = 2}),
            Shortage::kAtRisk);
}

TEST(HealthRules, ADiskIsLowBelowFourReserves) {
  EXPECT_FALSE(IsDiskLow(400, 100));
  EXPECT_TRUE(IsDiskLow(399, 100));
  EXPECT_FALSE(IsDiskLow(1, 0));
  EXPECT_TRUE(IsDiskLow(0, 0));
}

}  // namespace
}  // namespace flotilla::health
