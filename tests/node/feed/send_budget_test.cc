#include "node/feed/send_budget.h"

#include <gtest/gtest.h>

#include <memory>

namespace flotilla {
namespace {

TEST(SendBudgetOfTenants, ALargeNodeKeepsFewUnencodedChangesForOneTenant) {
  constexpr std::size_t kNodeBytes = std::size_t{4} << 30;
  SendBudget budget(kNodeBytes);
  FeedShares shares(kNodeBytes, kNodeBytes);
  const std::shared_ptr<FeedShare> slow = shares.Of("slow");
  const SendBudget::Account account = budget.Open(nullptr, slow.get());
  budget.SetUnsent(account, 31 << 20, /*largest_bytes=*/100);
  EXPECT_FALSE(budget.IsExhaustedFor(slow.get()));
  budget.SetUnsent(account, 32 << 20, /*largest_bytes=*/100);
  EXPECT_TRUE(budget.IsExhaustedFor(slow.get()));
  EXPECT_FALSE(budget.IsExhaustedFor(shares.Of("quiet").get()));
  EXPECT_FALSE(budget.IsExhaustedFor(nullptr));
  budget.Close(account);
  EXPECT_EQ(slow->unsent.used(), 0);
}

}  // namespace
}  // namespace flotilla
