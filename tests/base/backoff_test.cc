#include "base/backoff.h"

#include <gtest/gtest.h>

#include <algorithm>

namespace flotilla {
namespace {

TEST(Backoff, DoublesWithinItsBoundsAndIsJittered) {
  Random random(1);
  const Duration min = std::chrono::milliseconds(10);
  const Duration max = std::chrono::milliseconds(500);
  for (std::uint32_t attempt = 1; attempt < 100; ++attempt) {
    const Duration whole = attempt < 7 ? min * (1 << (attempt - 1)) : max;
    for (int i = 0; i < 20; ++i) {
      const Duration drawn = BackoffPause(attempt, min, max, random);
      EXPECT_GE(drawn, std::min(whole, max) / 2);
      EXPECT_LE(drawn, std::min(whole, max));
    }
  }
  EXPECT_NE(BackoffPause(5, min, max, random), BackoffPause(5, min, max, random));
}

TEST(Backoff, CountsItsAttemptsAndDependsOnItsSeed) {
  const Duration min = std::chrono::milliseconds(10);
  Backoff one(min, 8 * min, 1);
  Backoff other(min, 8 * min, 2);
  EXPECT_NE(one.Next(), other.Next());
  EXPECT_GE(one.Next(), min);
  EXPECT_GE(one.Next(), 2 * min);
  EXPECT_EQ(one.failures(), 3U);
}

}  // namespace
}  // namespace flotilla
