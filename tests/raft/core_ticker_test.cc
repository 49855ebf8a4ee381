#include "raft/core_ticker.h"

#include <gtest/gtest.h>

#include <chrono>

#include "tests/raft/group_parts.h"

namespace flotilla::raft {
namespace {

// One of three voters. The others are silent, so a leader steps down once it has had enough ticks.
struct TickedCore {
  explicit TickedCore(bool leases)
      : options(Options(leases)), core(options, StateWithLog(3, {}, 0)) {}

  static CoreOptions Options(bool leases) {
    CoreOptions options = PartsCoreOptions();
    options.leases = leases;
    return options;
  }
  void Lead() {
    for (int i = 0; i < options.election_timeout_ticks; ++i) core.Tick();
    WinElection(core);
    ticker.CatchUp();
  }
  void TickMany() {
    for (int i = 0; i < 100; ++i) ticker.Tick();
  }
  void Pause() {
    loop.RunFor(std::chrono::seconds(10));
    ticker.CatchUp();
  }

  sim::EventLoop loop;
  sim::SimProcess clock{&loop, 1};
  CoreOptions options;
  Core core;
  CoreTicker ticker{options, std::chrono::milliseconds(10), &clock, &core};
};

TEST(CoreTicker, WithoutLeasesALeaderFollowsTheTimer) {
  TickedCore member(/*leases=*/false);
  member.Lead();
  member.Pause();
  EXPECT_EQ(member.core.role(), Role::kLeader);
  member.TickMany();
  EXPECT_NE(member.core.role(), Role::kLeader);
}

TEST(CoreTicker, WithLeasesALeaderFollowsTheClock) {
  TickedCore member(/*leases=*/true);
  member.Lead();
  member.TickMany();
  EXPECT_EQ(member.core.role(), Role::kLeader);
  member.Pause();
  EXPECT_NE(member.core.role(), Role::kLeader);
}

TEST(CoreTicker, AFollowerNeverFollowsTheClock) {
  TickedCore member(/*leases=*/true);
  member.ticker.CatchUp();
  member.Pause();
  EXPECT_EQ(member.core.role(), Role::kFollower);
  member.TickMany();
  EXPECT_EQ(member.core.role(), Role::kPreCandidate);
}

TEST(CoreTicker, WithLeasesOnlyOneTickCountsBesideAMessage) {
  const TickedCore with(/*leases=*/true);
  EXPECT_EQ(with.ticker.CountedTicks(5, /*batch_has_messages=*/true), 1);
  EXPECT_EQ(with.ticker.CountedTicks(0, /*batch_has_messages=*/true), 0);
  EXPECT_EQ(with.ticker.CountedTicks(5, /*batch_has_messages=*/false), 5);
  EXPECT_EQ(TickedCore(/*leases=*/false).ticker.CountedTicks(5, /*batch_has_messages=*/true), 5);
}

}  // namespace
}  // namespace flotilla::raft
