#include "client/internal/policy/patience.h"

#include <gtest/gtest.h>

namespace flotilla::client {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

const MonoTime kBegun{seconds(100)};

TEST(ClientPatience, HasALeast) {
  Patience patience(milliseconds(500));
  EXPECT_EQ(patience.With(0, kBegun), milliseconds(500));
  patience.Answered(milliseconds(1), 0);
  EXPECT_EQ(patience.With(0, kBegun), milliseconds(500));
}

TEST(ClientPatience, FollowsWhatAnswersTakeAndForgetsIt) {
  Patience patience(milliseconds(500));
  patience.Answered(milliseconds(400), 0);
  EXPECT_EQ(patience.With(0, kBegun), milliseconds(1600));
  patience.Answered(milliseconds(1), 0);
  EXPECT_EQ(patience.With(0, kBegun), milliseconds(1400));
  patience.Answered(milliseconds(60'000), 0);
  EXPECT_EQ(patience.With(0, kBegun), milliseconds(2000));
  for (int i = 0; i < 50; ++i) patience.Answered(milliseconds(1), 0);
  EXPECT_EQ(patience.With(0, kBegun), milliseconds(500));
}

TEST(ClientPatience, DoublesWhileItKeepsRunningOut) {
  Patience patience(milliseconds(500));
  patience.RanOut("a", 0, kBegun);
  patience.RanOut("b", 0, kBegun);
  EXPECT_EQ(patience.With(0, kBegun), milliseconds(2000));
  for (int i = 0; i < 50; ++i) patience.RanOut(i % 2 == 0 ? "a" : "b", 0, kBegun);
  EXPECT_EQ(patience.With(0, kBegun), milliseconds(16000));
}

TEST(ClientPatience, ForgetsWithTimeThatItRanOutAndNotWithTheNextAnswer) {
  Patience patience(milliseconds(500));
  patience.RanOut("a", 0, kBegun);
  patience.RanOut("b", 0, kBegun);
  patience.Answered(milliseconds(1), 0);
  EXPECT_EQ(patience.With(0, kBegun + seconds(29)), milliseconds(2000));
  EXPECT_EQ(patience.With(0, kBegun + seconds(31)), milliseconds(1000));
  EXPECT_EQ(patience.With(0, kBegun + seconds(61)), milliseconds(500));
}

TEST(ClientPatience, SeveralConnectionsToANodeFallSilentAsOne) {
  Patience patience(milliseconds(500));
  patience.RanOut("a", 0, kBegun);
  patience.RanOut("a", 0, kBegun + milliseconds(300));
  EXPECT_EQ(patience.With(0, kBegun), milliseconds(1000));
  patience.RanOut("a", 0, kBegun + milliseconds(1100));
  EXPECT_EQ(patience.With(0, kBegun), milliseconds(2000));
}

TEST(ClientPatience, ANodeThatWasGoneIndeedChangesNothing) {
  Patience patience(milliseconds(500));
  patience.RanOut("a", 0, kBegun);
  patience.Unreachable("b");
  patience.Connected("a", milliseconds(20));
  EXPECT_EQ(patience.With(0, kBegun), milliseconds(1000)) << "it was only slow";
  patience.Connected("a", milliseconds(700));
  EXPECT_EQ(patience.With(0, kBegun), milliseconds(500));
  // What was sent may be in the way of a new connection, too.
  patience.RanOut("b", 8 << 20, kBegun);
  patience.Unreachable("b");
  EXPECT_EQ(patience.With(0, kBegun), milliseconds(1000));
}

TEST(ClientPatience, GrowsWithWhatWasSent) {
  EXPECT_EQ(Patience(milliseconds(500)).With(8 << 20, kBegun), milliseconds(1000));
}

TEST(ClientPatience, GrowsWithTheLargestMessageAndNotWithAllThatIsOnItsWay) {
  EXPECT_LE(Patience(milliseconds(500)).With(64 << 20, kBegun), milliseconds(1100));
}

TEST(ClientPatience, IsAsEverOnceAsMuchHasGotThrough) {
  Patience patience(milliseconds(500));
  patience.RanOut("a", 2 << 20, kBegun);
  patience.Unreachable("a");
  patience.Answered(milliseconds(1), 1 << 20);
  EXPECT_EQ(patience.With(0, kBegun), milliseconds(1000));
  patience.Answered(milliseconds(1), 1 << 20);
  EXPECT_EQ(patience.With(0, kBegun), milliseconds(500));
}

}  // namespace
}  // namespace flotilla::client
