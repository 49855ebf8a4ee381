#include "shard/oracle/oracle_server.h"

#include <gtest/gtest.h>

#include "base/timestamp.h"
#include "tests/shard/oracle/fake_directory.h"

namespace flotilla {
namespace {

struct OracleServerTest : ::testing::Test {
  Timestamp Take(std::uint64_t count = 1) {
    Taken now;
    server.Take(count, {}, now.Sink());
    EXPECT_EQ(now.answers.size(), 1u);
    return now.last();
  }

  FakeRow row;
  FakeDirectory directory{&row};
  OracleServer server{directory.World()};
  Taken taken;
};

TEST_F(OracleServerTest, GivesOutTimestampsBelowTheDurableRow) {
  const Timestamp first = Take(5);
  EXPECT_EQ(Take(), first + 5);
  EXPECT_GT(row.end, first + 5);
}

TEST_F(OracleServerTest, RefusesNoneAndTooMany) {
  server.Take(0, {}, taken.Sink());
  EXPECT_EQ(taken.reason(), Reason::kBadRequest);
  server.Take(kTimestampsTakenMax + 1, {}, taken.Sink());
  EXPECT_EQ(taken.reason(), Reason::kBadRequest);
}

TEST_F(OracleServerTest, AnswersOnlyOnceLeadershipIsConfirmed) {
  Take();
  directory.at_once = false;
  server.Take(1, {}, taken.Sink());
  EXPECT_TRUE(taken.answers.empty());
  directory.ConfirmAll();
  EXPECT_TRUE(taken.last());
}

TEST_F(OracleServerTest, ADeposedLeaderGivesOutNothing) {
  Take();
  directory.leads = false;
  server.Take(1, {}, taken.Sink());
  EXPECT_EQ(taken.reason(), Reason::kNotLeader);
}

TEST_F(OracleServerTest, AnswersOnlyOnceTheWindowIsDurable) {
  directory.at_once = false;
  server.Take(1, {}, taken.Sink());
  server.Take(1, {}, taken.Sink());
  directory.ConfirmAll();
  EXPECT_TRUE(taken.answers.empty());
  ASSERT_EQ(directory.moves.size(), 1u);
  directory.MoveAll();
  ASSERT_EQ(taken.answers.size(), 2u);
  EXPECT_EQ(*taken.answers[1], *taken.answers[0] + 1);
}

TEST_F(OracleServerTest, NobodyWaitsWhileTheWindowIsExtendedAhead) {
  Take();
  directory.at_once = false;
  directory.Pass(TimestampOracle::kAhead - TimestampOracle::kAheadMin / 2);
  server.Take(1, {}, taken.Sink());
  directory.ConfirmAll();
  EXPECT_EQ(taken.answers.size(), 1u);
  EXPECT_EQ(directory.moves.size(), 1u);
}

TEST_F(OracleServerTest, ABacklogDoesNotMoveTheTimeAhead) {
  Take();
  const Timestamp window = row.end;
  directory.at_once = false;
  int answered = 0;
  for (int i = 0; i < 20; ++i) {
    server.Take(6'000, {}, [&](const StatusOr<Timestamp>& first) {
      ++answered;
      EXPECT_LE(MillisecondsOf(*first), MillisecondsOf(TimestampAt(directory.clock.wall)) + 1);
    });
  }
  directory.ConfirmAll();
  EXPECT_EQ(answered, 20);
  EXPECT_EQ(directory.waited, std::chrono::milliseconds(9));
  EXPECT_TRUE(directory.moves.empty());
  EXPECT_EQ(row.end, window);
}

TEST_F(OracleServerTest, AMoveThatFailsTurnsAwayWhoWaits) {
  directory.at_once = false;
  server.Take(1, {}, taken.Sink());
  directory.ConfirmAll();
  row.end = Timestamp(7);  // somebody else was first
  directory.MoveAll();
  EXPECT_EQ(taken.reason(), Reason::kConditionFailed);
  directory.at_once = true;
  EXPECT_GT(Take(), Timestamp(7));
}

TEST_F(OracleServerTest, WhoWaitsForTheWindowOfADeposedLeaderIsTurnedAway) {
  directory.at_once = false;
  server.Take(1, {}, taken.Sink());
  directory.ConfirmAll();
  server.OnDeposed();
  EXPECT_EQ(taken.reason(), Reason::kNotLeader);
  directory.MoveAll();  // it was done after all
  EXPECT_EQ(taken.answers.size(), 1u);
}

TEST_F(OracleServerTest, ALeaderThatComesBackStartsAboveItsSuccessor) {
  FakeDirectory second(&row);
  OracleServer successor(second.World());
  const Timestamp before = Take();
  successor.Take(1, {}, taken.Sink());
  const Timestamp meanwhile = taken.last();
  EXPECT_GT(meanwhile, before);
  directory.term = raft::Term(3);
  directory.clock.wall -= std::chrono::hours(1);
  EXPECT_GT(Take(), meanwhile);
}

TEST_F(OracleServerTest, ItsClockIsBelievedNoFurtherThanTheOthersHaveCome) {
  using std::chrono::hours;
  using std::chrono::seconds;
  const auto seconds_of = [](Timestamp timestamp) { return MillisecondsOf(timestamp) / 1000; };
  const std::uint64_t start = seconds_of(Take());
  const auto pass = [&](seconds time) {
    directory.clock.now += time;
    directory.clock.wall += time;
    directory.others_wall = *directory.others_wall + time;
  };
  directory.others_wall = directory.clock.wall;
  directory.clock.wall += hours(10'000);
  pass(seconds(100));
  EXPECT_EQ(seconds_of(Take()), start + 100);
  directory.term = raft::Term(2);
  pass(seconds(100));
  EXPECT_EQ(seconds_of(Take()), start + 200);
  const int asked = directory.asked;
  for (int i = 0; i < 10; ++i) Take();
  EXPECT_EQ(directory.asked, asked);
  // All of them were off for long.
  directory.term = raft::Term(3);
  directory.clock.wall = *directory.others_wall += hours(100);
  EXPECT_EQ(seconds_of(Take()), start + 200 + 360'000);
}

TEST_F(OracleServerTest, TimeGoesOnFromTheRowWhenNobodySaysWhatItIs) {
  const Timestamp before = Take();
  directory.term = raft::Term(2);
  directory.clock.wall += std::chrono::hours(10'000);
  Take();
  directory.clock.now += std::chrono::seconds(100);
  const std::uint64_t passed_ms = MillisecondsOf(Take()) - MillisecondsOf(before);
  EXPECT_GE(passed_ms, 100'000u);
  EXPECT_LE(passed_ms, 110'000u);
}

TEST_F(OracleServerTest, TimeGoesOnWithALeaderWhoseClockIsBehind) {
  const Timestamp before = Take();
  directory.term = raft::Term(2);
  directory.clock.wall -= std::chrono::hours(1);
  Take();
  directory.clock.now += std::chrono::seconds(200);
  directory.clock.wall += std::chrono::seconds(200);
  EXPECT_GE(MillisecondsOf(Take()) - MillisecondsOf(before), 100'000u);
}

TEST_F(OracleServerTest, NewLeadersWaitForTheOldWindowInsteadOfJumping) {
  Take();
  for (int i = 0; i < 20; ++i) {
    directory.term = directory.term.Next();
    directory.waited = {};
    const Timestamp given = Take();
    EXPECT_EQ(MillisecondsOf(given), MillisecondsOf(directory.clock.wall));
    EXPECT_LE(directory.waited, TimestampOracle::kAhead);
  }
}

TEST_F(OracleServerTest, FastMovesShortenTheWindowAndASlowOneRestoresIt) {
  const auto ahead = [&] { return OracleTime::Of(row.end) - directory.clock.wall; };
  for (int i = 0; i < 10; ++i) {
    directory.Pass(std::chrono::seconds(1));
    Take();
  }
  EXPECT_EQ(ahead(), TimestampOracle::kAheadOfFastMoves);
  directory.at_once = false;
  directory.Pass(std::chrono::seconds(1));
  server.Take(1, {}, taken.Sink());
  directory.ConfirmAll();
  directory.Pass(std::chrono::milliseconds(200));
  directory.MoveAll();
  directory.at_once = true;
  Take();
  EXPECT_EQ(ahead(), TimestampOracle::kAhead);
}

TEST_F(OracleServerTest, OnASlowDiskTheWindowOutlastsItsMoveAndTimeDoesNotJump) {
  directory.at_once = false;
  for (int i = 0; i < 3; ++i) {
    server.Take(1, {}, taken.Sink());
    directory.ConfirmAll();
    directory.Pass(std::chrono::milliseconds(1'200));
    directory.MoveAll();
  }
  const std::size_t answered = taken.answers.size();
  server.Take(1, {}, taken.Sink());
  directory.ConfirmAll();
  EXPECT_EQ(taken.answers.size(), answered + 1);
  FakeDirectory second(&row);
  OracleServer successor(second.World());
  second.clock.wall = directory.clock.wall - std::chrono::milliseconds(1'200);
  successor.Take(1, {}, taken.Sink());
  EXPECT_EQ(MillisecondsOf(taken.last()), MillisecondsOf(second.clock.wall));
}

TEST_F(OracleServerTest, ASuccessorThatIsHandedTheWindowDoesNotWait) {
  FakeDirectory second(&row);
  OracleServer successor(second.World());
  second.term = raft::Term(2);
  const Timestamp last = Take();
  EXPECT_FALSE(server.GiveUpBefore(directory.term));
  successor.OnHandover(second.term, server.GiveUpBefore(second.term).value());
  EXPECT_FALSE(server.GiveUpBefore(raft::Term(3)));
  successor.Take(1, {}, taken.Sink());
  EXPECT_EQ(taken.last(), last + 1);
  EXPECT_EQ(second.waited, Duration(0));
}

TEST_F(OracleServerTest, AHandoverIncludesTheMoveInFlight) {
  Take();
  directory.at_once = false;
  directory.Pass(TimestampOracle::kAheadMin);
  server.Take(1, {}, taken.Sink());
  directory.ConfirmAll();
  ASSERT_EQ(directory.moves.size(), 1);
  EXPECT_FALSE(server.GiveUpBefore(raft::Term(2)));
  directory.MoveAll();
  const TimestampOracle::Rest rest = server.GiveUpBefore(raft::Term(2)).value();
  EXPECT_EQ(rest.next, taken.last() + 1);
  EXPECT_EQ(rest.end, row.end);
}

TEST_F(OracleServerTest, ARepeatedHandoverIsOfNoUse) {
  FakeDirectory second(&row);
  OracleServer successor(second.World());
  second.term = raft::Term(2);
  Take();
  const TimestampOracle::Rest rest = server.GiveUpBefore(second.term).value();
  successor.OnHandover(second.term, rest);
  successor.Take(1, {}, taken.Sink());
  // This request was confirmed before the successor lost its leadership.
  second.at_once = false;
  successor.Take(1, {}, taken.Sink());
  directory.term = raft::Term(3);
  server.OnHandover(directory.term, successor.GiveUpBefore(directory.term).value());
  const Timestamp third = Take();
  successor.OnHandover(second.term, rest);
  second.at_once = true;
  second.ConfirmAll();
  EXPECT_NE(taken.last(), third);
}

TEST_F(OracleServerTest, AHandoverCountsOnlyWhileNobodyHasMovedTheRow) {
  Take();
  const TimestampOracle::Rest rest = server.GiveUpBefore(raft::Term(3)).value();
  const Timestamp moved = row.end = rest.end + 1;
  directory.term = raft::Term(3);
  server.OnHandover(directory.term, rest);
  EXPECT_GE(Take(), moved);
}

TEST_F(OracleServerTest, AWindowFarAheadCostsNoLongerWaitAndItsLeadIsWorkedOff) {
  row.end = TimestampAt(directory.clock.wall + std::chrono::seconds(5));
  const Timestamp old_end = row.end;
  EXPECT_GE(Take(), old_end);
  EXPECT_LT(directory.waited, std::chrono::seconds(1));
  for (int i = 0; i < 50; ++i) {
    const Timestamp before = Take();
    directory.Pass(std::chrono::seconds(1));
    EXPECT_NEAR(static_cast<double>(MillisecondsOf(Take()) - MillisecondsOf(before)), 950, 51);
  }
  EXPECT_EQ(MillisecondsOf(Take()), MillisecondsOf(directory.clock.wall));
}

TEST_F(OracleServerTest, AWindowThatIsOverBeforeItIsDurableServesThoseWhoWaited) {
  directory.at_once = false;
  const Timestamp asked = TimestampAt(directory.clock.wall);
  server.Take(1, {}, taken.Sink());
  directory.ConfirmAll();
  directory.Pass(3 * TimestampOracle::kAhead);
  directory.MoveAll();
  EXPECT_GE(taken.last(), asked);
}

TEST_F(OracleServerTest, TimeKeepsItsPaceOverFailoversAfterClocksWereSetBackAYear) {
  FakeDirectory second(&row);
  OracleServer successor(second.World());
  const std::uint64_t start_ms = MillisecondsOf(Take());
  directory.clock.wall -= std::chrono::hours(24 * 365);
  second.clock.wall = directory.clock.wall;
  directory.Pass(std::chrono::seconds(3));
  EXPECT_EQ(MillisecondsOf(Take()), start_ms + 3'000);
  successor.OnRow();
  second.Pass(std::chrono::seconds(100));
  successor.Take(1, {}, taken.Sink());
  EXPECT_EQ(MillisecondsOf(taken.last()), start_ms + 103'000);
}

TEST_F(OracleServerTest, AMoveOfAnEarlierTermIsOfNoUse) {
  directory.at_once = false;
  server.Take(1, {}, taken.Sink());
  directory.ConfirmAll();
  auto late = std::move(directory.moves);
  directory.moves.clear();
  const Status moved = row.Move(late.front().first);
  // In between another leader has given out what follows.
  const Timestamp theirs = row.end;
  row.end = theirs + TimestampOracle::kStep;
  directory.term = raft::Term(3);
  Taken now;
  server.Take(1, {}, now.Sink());
  directory.ConfirmAll();
  late.front().second(moved);
  EXPECT_TRUE(now.answers.empty());
  directory.MoveAll();
  EXPECT_GE(now.last(), theirs + TimestampOracle::kStep);
}

}  // namespace
}  // namespace flotilla
