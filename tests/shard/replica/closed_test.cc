// Up to when a replica is whole, and as of when it may answer.

#include <gtest/gtest.h>

#include "shard/replica/time/closed_times.h"
#include "shard/replica/time/moment.h"
#include "shard/routing/close_codec.h"

namespace flotilla {
namespace {

using raft::Index;
using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr MonoTime At(int second) { return MonoTime(seconds(second)); }

Timestamp AtMs(std::uint64_t ms) { return Timestamp(ms << kTimestampCounterBits); }

TEST(ClosedTimes, HoldOnceTheirEntriesAreApplied) {
  ClosedTimes closed;
  EXPECT_EQ(closed.At(Index(9)).timestamp, Timestamp());
  closed.Note({.index = Index(5), .timestamp = Timestamp(100), .asked = At(1)});
  closed.Note({.index = Index(7), .timestamp = Timestamp(200), .asked = At(2)});
  EXPECT_EQ(closed.At(Index(4)).timestamp, Timestamp());
  EXPECT_FALSE(closed.At(Index(4)).asked);
  EXPECT_EQ(closed.At(Index(5)).timestamp, Timestamp(100));
  EXPECT_EQ(closed.At(Index(6)).asked, At(1));
  EXPECT_EQ(closed.At(Index(7)).timestamp, Timestamp(200));
  EXPECT_EQ(closed.At(Index(7)).asked, At(2));
  EXPECT_EQ(closed.At(Index(6)).timestamp, Timestamp()) << "the state is another";
}

TEST(ClosedTimes, AReplicaThatLagsFarReachesTheFirstAndTheLast) {
  ClosedTimes closed;
  for (int i = 1; i <= 100; ++i) {
    const auto number = static_cast<std::uint64_t>(i);
    closed.Note({.index = Index(number), .timestamp = Timestamp(number), .asked = At(i)});
  }
  EXPECT_EQ(closed.At(Index(1)).timestamp, Timestamp(1));
  EXPECT_EQ(closed.At(Index(100)).timestamp, Timestamp(100));
}

TEST(ClosedTimes, AreWantedWhileSomebodyReads) {
  ClosedTimes closed;
  EXPECT_TRUE(closed.Want(At(10)));
  EXPECT_FALSE(closed.Want(At(11))) << "it is known already";
  EXPECT_TRUE(closed.StillWanted(At(12), seconds(3)));
  EXPECT_FALSE(closed.StillWanted(At(15), seconds(3)));
  EXPECT_TRUE(closed.Want(At(16)));
}

TEST(Moment, ASnapshotIsReadWhereAllOfItIs) {
  const ReplicaState state{.applied = Timestamp(50), .closed = Timestamp(80)};
  EXPECT_EQ(MomentFor({.as_of = Timestamp(50)}, state), Timestamp(50));
  EXPECT_EQ(MomentFor({.as_of = Timestamp(80)}, state), Timestamp(80));
  EXPECT_FALSE(MomentFor({.as_of = Timestamp(81)}, state));
  EXPECT_EQ(MomentFor({.as_of = Timestamp(90)}, {.applied = Timestamp(91), .closed = {}}),
            Timestamp(90));
}

TEST(Moment, ASessionNeverGoesBackwards) {
  const ReplicaState state{.applied = AtMs(9'000), .closed = AtMs(10'000)};
  EXPECT_EQ(MomentFor({}, state), AtMs(10'000)) << "one that begins";
  EXPECT_EQ(MomentFor({.seen = AtMs(9'900)}, state), AtMs(9'900));
  EXPECT_EQ(MomentFor({.seen = AtMs(10'000)}, state), AtMs(10'000));
  EXPECT_FALSE(MomentFor({.seen = AtMs(10'000).Next()}, state));
  const auto later = MomentFor({.seen = AtMs(5'000)}, state);
  ASSERT_TRUE(later);
  EXPECT_GT(*later, AtMs(9'000)) << "it goes on";
  EXPECT_LT(*later, AtMs(9'800)) << "not ahead of replicas that lag a little";
  EXPECT_FALSE(MomentFor({}, {.applied = {}, .closed = {}}));
}

TEST(Moment, ABoundHoldsByWhatTheLeaderWasAsked) {
  ReplicaState state{.applied = AtMs(9'000), .closed = AtMs(9'500)};
  EXPECT_FALSE(MomentFor({.staleness_max = seconds(5)}, state)) << "nobody knows how old it is";
  state.age = seconds(2);
  EXPECT_EQ(MomentFor({.staleness_max = seconds(2)}, state), AtMs(9'500));
  EXPECT_FALSE(MomentFor({.staleness_max = milliseconds(1999)}, state));
  EXPECT_FALSE(MomentFor({.seen = AtMs(9'600), .staleness_max = seconds(2)}, state));
}

TEST(CloseCodec, BringsBackWhatItWasGiven) {
  const CloseMessage message{.timestamp = Timestamp(7'000'000'000),
                             .groups = {{GroupId(2), 17}, {GroupId(900), 0}}};
  const std::string bytes = EncodeCloseMessage(message);
  const auto decoded = DecodeCloseMessage(bytes);
  ASSERT_TRUE(decoded.ok());
  EXPECT_EQ(decoded->timestamp, message.timestamp);
  EXPECT_EQ(decoded->groups, message.groups);
  for (std::size_t size = 0; size < bytes.size(); ++size) {
    EXPECT_FALSE(DecodeCloseMessage(std::string_view(bytes).substr(0, size)).ok()) << size;
  }
  EXPECT_FALSE(DecodeCloseMessage(bytes + "x").ok());
}

}  // namespace
}  // namespace flotilla
