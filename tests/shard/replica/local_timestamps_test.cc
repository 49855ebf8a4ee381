#include "shard/replica/time/local_timestamps.h"

#include <gtest/gtest.h>

namespace flotilla {
namespace {

class SetClock final : public Clock {
 public:
  MonoTime Now() const override { return now; }
  std::chrono::microseconds WallNow() const override { return wall; }
  MonoTime now;
  std::chrono::microseconds wall{1'000'000'000};
};

TEST(LocalTimestamps, FollowsTheWallClockInItsUpperBits) {
  SetClock clock;
  LocalTimestamps source(&clock);
  EXPECT_EQ(source.Allocate(1).value() >> kTimestampCounterBits, 1'000'000u);
}

TEST(LocalTimestamps, IncreasesWithinAMillisecondAndAcrossRuns) {
  SetClock clock;
  LocalTimestamps source(&clock);
  const Timestamp first = source.Allocate(10);
  EXPECT_EQ(source.Allocate(1), first + 10);
}

TEST(LocalTimestamps, IncreasesWhenTheClockIsSetBack) {
  SetClock clock;
  LocalTimestamps source(&clock);
  const Timestamp before = source.Allocate(1);
  clock.wall = std::chrono::microseconds(5);
  EXPECT_GT(source.Allocate(1), before);
}

TEST(LocalTimestamps, KeepsItsPaceWhenTheClockIsSetBack) {
  SetClock clock;
  LocalTimestamps source(&clock);
  const Timestamp before = source.Allocate(1);
  clock.wall = std::chrono::microseconds(5);
  clock.now += std::chrono::seconds(3);
  EXPECT_EQ(MillisecondsOf(source.Allocate(1)), MillisecondsOf(before) + 3'000);
}

TEST(LocalTimestamps, StartsAboveWhatAnEarlierLeaderUsed) {
  SetClock clock;
  LocalTimestamps source(&clock);
  const Timestamp theirs(1ull << 62);
  source.Advance(theirs);
  EXPECT_GT(source.Allocate(1), theirs);
  source.Advance(Timestamp(1));
  EXPECT_GT(source.Allocate(1), theirs);
}

}  // namespace
}  // namespace flotilla
