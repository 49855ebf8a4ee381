#include "server/http2/buffer_budget.h"

#include <gtest/gtest.h>

namespace flotilla::http2 {
namespace {

struct CountingHolder final : BufferBudget::Holder {
  using Holder::Holder;
  void OnOverBudget() override { ++warnings; }
  int warnings = 0;
};

TEST(BufferBudget, OnlyTheLargestHolderGivesWay) {
  bool pressure = false;
  BufferBudget budget(10 << 20, [&] { return pressure; });
  CountingHolder hoarder;
  CountingHolder newcomer;
  EXPECT_FALSE(budget.MustShed(hoarder, 10 << 20));
  EXPECT_FALSE(budget.MustShed(newcomer, 1 << 20));
  EXPECT_EQ(hoarder.warnings, 1);
  EXPECT_TRUE(budget.MustShed(hoarder, 10 << 20));
  EXPECT_FALSE(budget.MustShed(hoarder, 9 << 20));
  pressure = true;
  EXPECT_TRUE(budget.MustShed(hoarder, 9 << 20));
  EXPECT_FALSE(budget.MustShed(hoarder, 0));
  EXPECT_FALSE(budget.MustShed(newcomer, 5 << 20));
  EXPECT_EQ(newcomer.warnings, 0);
}

TEST(BufferBudget, TheClientWithTheMostGivesWay) {
  BufferBudget budget(10 << 20, [] { return false; });
  CountingHolder first("flood");
  CountingHolder second("flood");
  CountingHolder other("quiet");
  EXPECT_FALSE(budget.MustShed(first, 3 << 20));
  EXPECT_FALSE(budget.MustShed(second, 4 << 20));
  EXPECT_FALSE(budget.MustShed(other, 5 << 20));
  EXPECT_EQ(second.warnings, 1);
  EXPECT_FALSE(budget.MustShed(second, 0));
  EXPECT_TRUE(budget.MustShed(other, 8 << 20));
}

}  // namespace
}  // namespace flotilla::http2
