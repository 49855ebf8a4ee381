#include "node/lease/lease_timer.h"

#include <gtest/gtest.h>

#include <cmath>

#include "node/lease/lease_values.h"

namespace flotilla {
namespace {

MonoTime LeaseSecond(double second) {
  return MonoTime(std::chrono::milliseconds(std::lround(1000 * second)));
}

LeaseTimer TimerFromZero(int ttl_seconds) {
  LeaseTimer timer{.period = std::chrono::seconds(ttl_seconds)};
  timer.Restart(LeaseSecond(0));
  return timer;
}

TEST(LeaseTimer, TheAllowanceForDriftIsNotPromisedToTheHolder) {
  const LeaseTimer timer = TimerFromZero(100);
  EXPECT_EQ(timer.due, LeaseSecond(102));
  EXPECT_EQ(timer.Remaining(LeaseSecond(40)), std::chrono::seconds(60));
  EXPECT_EQ(timer.Remaining(LeaseSecond(101)), Duration(0));
}

TEST(LeaseTimer, ALongLeaseIsDueForRecordingLongBeforeItEnds) {
  const LeaseTimer timer = TimerFromZero(1000);
  EXPECT_EQ(timer.due, LeaseSecond(60));
  EXPECT_EQ(timer.expiry, LeaseSecond(1020));
}

TEST(LeaseTimer, AMonitorThatMissesRenewalsActsAfterTheOthers) {
  LeaseTimer timer{.period = std::chrono::seconds(50), .excluded = true};
  timer.Restart(LeaseSecond(0));
  EXPECT_GT(timer.due, TimerFromZero(50).due + LeaseTimer::kStandbyDelay);
}

TEST(LeaseTimer, OnlyHalfASecondOfAnOutageCounts) {
  LeaseTimer timer = TimerFromZero(50);
  timer.EndOutage(std::chrono::seconds(30), LeaseSecond(40));
  EXPECT_EQ(timer.expiry, LeaseSecond(80.5));
}

TEST(LeaseTimer, AnOutageAddsNothingForTheTimeBeforeARenewal) {
  LeaseTimer timer = TimerFromZero(50);
  timer.Restart(LeaseSecond(38));
  timer.EndOutage(std::chrono::seconds(30), LeaseSecond(40));
  EXPECT_EQ(timer.Remaining(LeaseSecond(40)), std::chrono::seconds(50));
}

TEST(LeaseTimer, FrequentOutagesDoNotKeepALeaseForEver) {
  LeaseTimer timer = TimerFromZero(1);
  timer.EndOutage(std::chrono::seconds(2), LeaseSecond(2));
  EXPECT_EQ(timer.expiry, LeaseSecond(5));
  for (int second = 4; second <= 14; second += 2)
    timer.EndOutage(std::chrono::seconds(2), LeaseSecond(second));
  EXPECT_LE(timer.expiry, LeaseSecond(14));
}

TEST(LeaseValues, ARenewalIsRoundedUpAndAMalformedOneGrantsNothing) {
  const LeaseRenewal stored = LeaseRenewal::Decode(
      LeaseRenewal{std::chrono::microseconds(1500), {NodeId(2), NodeId(5)}}.Encode());
  EXPECT_EQ(stored.remaining, std::chrono::milliseconds(2));
  EXPECT_EQ(stored.monitors, (std::set{NodeId(2), NodeId(5)}));
  EXPECT_EQ(LeaseRenewal::Decode("\xff").remaining, Duration(0));
  EXPECT_FALSE(DecodeLeaseState(LeaseId(1), "\xff").has_value());
}

}  // namespace
}  // namespace flotilla
