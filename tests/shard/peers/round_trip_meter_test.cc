#include "shard/peers/round_trip_meter.h"

#include <gtest/gtest.h>

namespace flotilla {
namespace {

using std::chrono::milliseconds;

// Two nodes whose clocks are an hour apart. Each probes the other twice a second.
class RoundTripMeterTest : public ::testing::Test {
 protected:
  void Exchange(Duration one_way) {
    constexpr Duration kApart = std::chrono::hours(1);
    there_.NoteProbe(here_.ForProbe(now_), now_ + kApart + one_way);
    now_ += one_way + milliseconds(250);
    here_.NoteProbe(there_.ForProbe(now_ + kApart), now_ + one_way);
    now_ += one_way + milliseconds(250);
  }

  MonoTime now_{std::chrono::seconds(1)};
  RoundTripMeter here_;
  RoundTripMeter there_;
};

TEST_F(RoundTripMeterTest, ItFollowsALastingDelayButNotAPause) {
  for (int i = 0; i < 4; ++i) Exchange(milliseconds(75));
  EXPECT_EQ(here_.value(), milliseconds(150));
  EXPECT_EQ(there_.value(), milliseconds(150));
  Exchange(std::chrono::seconds(5));
  EXPECT_EQ(here_.value(), milliseconds(150));
  for (int i = 0; i < 2; ++i) Exchange(std::chrono::seconds(5));
  EXPECT_EQ(here_.value(), RoundTripMeter::kMax);
  Exchange(milliseconds(1));
  EXPECT_EQ(here_.value(), milliseconds(2));
}

TEST_F(RoundTripMeterTest, TheProbesThatArriveAfterAPauseAreNoLastingDelay) {
  for (int i = 0; i < 4; ++i) Exchange(milliseconds(1));
  for (int i = 0; i < 6; ++i) {
    const MonoTime sent = now_ + std::chrono::hours(1) + i * milliseconds(500);
    here_.NoteProbe(there_.ForProbe(sent), now_ + std::chrono::seconds(7));
  }
  EXPECT_EQ(here_.value(), milliseconds(2));
}

TEST_F(RoundTripMeterTest, ProbesOfOlderReleasesAndNonsenseChangeNothing) {
  for (const std::int64_t stamp : {std::int64_t{0}, INT64_MIN, INT64_MAX}) {
    for (int i = 0; i < 3; ++i) here_.NoteProbe({stamp, stamp}, now_);
    EXPECT_EQ(here_.value(), Duration(0));
    EXPECT_EQ(here_.ForProbe(now_).echo_us, 0);
  }
}

}  // namespace
}  // namespace flotilla
