#include "base/fair_share.h"

#include <gtest/gtest.h>

#include <memory>
#include <vector>

namespace flotilla {
namespace {

// The shares take one unit each in turn, until none has room.
std::vector<int> TakenBy(int shares) {
  const auto pool = std::make_shared<FairShare::Pool>(1200);
  std::vector<FairShare::Hold> holds;
  std::vector<std::shared_ptr<FairShare>> all;
  all.reserve(shares);
  for (int i = 0; i < shares; ++i) all.push_back(std::make_shared<FairShare>(pool));
  std::vector<int> taken(shares);
  for (int step = 0; step < 1200 * shares; ++step) {
    if (!all[step % shares]->HasRoom(1)) continue;
    holds.emplace_back(all[step % shares], 1);
    ++taken[step % shares];
  }
  EXPECT_TRUE(FairShare(pool).HasRoom(100)) << "a newcomer finds no room";
  holds.clear();
  EXPECT_EQ(pool->used, 0);
  return taken;
}

TEST(FairShare, BusySharesLeaveOnePartFree) {
  EXPECT_EQ(TakenBy(1), std::vector{600});
  EXPECT_EQ(TakenBy(3), std::vector(3, 300));
}

TEST(FairShare, AReplacedHoldIsReleasedOnce) {
  const auto pool = std::make_shared<FairShare::Pool>(100);
  const auto share = std::make_shared<FairShare>(pool);
  FairShare::Hold hold(share, 10);
  hold = {share, 30};
  EXPECT_EQ(pool->used, 30);
  hold = {};
  EXPECT_EQ(pool->used, 0);
}

}  // namespace
}  // namespace flotilla
