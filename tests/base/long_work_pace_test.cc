#include "base/long_work_pace.h"

#include <gtest/gtest.h>

namespace flotilla {
namespace {

using std::chrono_literals::operator""ms;

class LongWorkPaceTest : public testing::Test {
 protected:
  // One piece after the other, beside so much of a core of other work. The part of a core they get.
  double ShareOf(Duration piece, int others_percent) {
    constexpr int kPieces = 1'000;
    const MonoTime began = now_;
    for (int i = 0; i < kPieces; ++i) {
      const Duration passed = pace_.Pause(now_, cpu_) + piece;
      const Duration delivery = piece / 2;
      now_ += passed;
      cpu_ += piece + delivery + passed * others_percent / 100;
      pace_.Worked(now_, piece);
    }
    return InSeconds(kPieces * piece) / InSeconds(now_ - began);
  }

  MonoTime now_;
  Duration cpu_{0};
  LongWorkPace pace_{2, now_, cpu_};
};

TEST_F(LongWorkPaceTest, AloneItNeverWaits) { EXPECT_EQ(ShareOf(10ms, 5), 1); }

TEST_F(LongWorkPaceTest, ItGetsAShareForAsLongAsOthersAreBusy) {
  EXPECT_NEAR(ShareOf(10ms, 80), 2.0 / 40, 0.005);
  EXPECT_GT(ShareOf(10ms, 0), 0.95);
}

TEST_F(LongWorkPaceTest, APauseIsBounded) {
  EXPECT_NEAR(ShareOf(LongWorkPace::kPauseMax, 80), 0.5, 0.005);
}

}  // namespace
}  // namespace flotilla
