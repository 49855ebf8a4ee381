// Leader leases among members whose settings differ. The cluster's invariants end the test if a
// read is confirmed at an index below what another leader has committed.

#include <gtest/gtest.h>

#include <cstdint>
#include <map>
#include <variant>

#include "tests/raft/core/script.h"

namespace flotilla::raft {
namespace {

class RaftLeasePromises : public ::testing::Test {
 protected:
  static constexpr int kLongTicks = 100;

  static CoreOptions Leasing(int election_timeout_ticks) {
    CoreOptions options;
    options.leases = true;
    options.election_timeout_ticks = election_timeout_ticks;
    return options;
  }

  // Node 1 leads with a long timeout and has just heard from the others.
  Cluster Form(const CoreOptions& followers) {
    settings_ = {{1, Leasing(kLongTicks)}, {2, followers}, {3, followers}};
    ClusterOptions options;
    options.configure = [this](std::uint64_t id, CoreOptions& core) {
      settings_[id].self = core.self;
      settings_[id].seed = core.seed;
      core = settings_[id];
    };
    Cluster cluster(options);
    cluster.Round(3 * kLongTicks);
    if (cluster.leader() != 1) cluster.Transfer(cluster.leader(), 1);
    cluster.Round(20);
    EXPECT_EQ(cluster.leader(), 1U);
    return cluster;
  }

  // Cuts node 1 off and reads there at every tick. Returns how many reads its lease confirmed.
  static std::size_t ReadsOfCutOffLeader(Cluster& cluster) {
    cluster.Isolate({1});
    for (std::uint64_t tick = 1; tick <= std::uint64_t{4} * kLongTicks; ++tick) {
      cluster.Round(1);
      if (cluster.leader() > 1) cluster.Propose(cluster.leader(), "x");
      cluster.Settle();
      cluster.Read(1, tick);
    }
    EXPECT_GT(cluster.leader(), 1U);
    return cluster.at(1).reads_confirmed.size();
  }

  void RestartFollowers(Cluster& cluster, const CoreOptions& options) {
    for (const std::uint64_t id : {2U, 3U}) {
      cluster.Crash(id);
      settings_[id] = options;
      cluster.Restart(id);
    }
  }

 private:
  std::map<std::uint64_t, CoreOptions> settings_;
};

TEST_F(RaftLeasePromises, ALeaderWithALongerTimeoutServesNothingStale) {
  Cluster cluster = Form(Leasing(15));
  const std::size_t reads = ReadsOfCutOffLeader(cluster);
  EXPECT_GT(reads, 0U);
  EXPECT_LT(reads, 15U);
}

TEST_F(RaftLeasePromises, EqualTimeoutsGiveTheWholeLease) {
  Cluster cluster = Form(Leasing(kLongTicks));
  EXPECT_GT(ReadsOfCutOffLeader(cluster), 80U);
}

TEST_F(RaftLeasePromises, PromisesAreComparedAsTimesAndNotAsTicks) {
  CoreOptions short_ticks = Leasing(kLongTicks);
  short_ticks.tick_us /= 10;
  Cluster cluster = Form(short_ticks);
  EXPECT_LT(ReadsOfCutOffLeader(cluster), 10U);
}

TEST_F(RaftLeasePromises, FollowersWithoutLeasesGiveNoLease) {
  Cluster cluster = Form(CoreOptions());
  EXPECT_EQ(ReadsOfCutOffLeader(cluster), 0U);
}

TEST_F(RaftLeasePromises, FollowersThatCannotRecordAPromiseGiveNoLease) {
  CoreOptions followers = Leasing(kLongTicks);
  followers.promises = false;
  Cluster cluster = Form(followers);
  EXPECT_EQ(ReadsOfCutOffLeader(cluster), 0U);
}

TEST_F(RaftLeasePromises, APromiseOutlivesARestartWithOtherSettings) {
  Cluster cluster = Form(Leasing(kLongTicks));
  CoreOptions restarted;
  restarted.promised_ticks = kLongTicks;
  RestartFollowers(cluster, restarted);
  cluster.core(2).Campaign();
  EXPECT_EQ(cluster.core(2).role(), Role::kFollower);
  EXPECT_GT(ReadsOfCutOffLeader(cluster), 80U);
}

TEST_F(RaftLeasePromises, ADifferenceIsReportedOnce) {
  Cluster cluster = Form(Leasing(kLongTicks));
  Core& leader = cluster.core(1);
  for (int i = 0; i < 3; ++i) {
    leader.Step(From(2, 1, leader.term().value(), HeartbeatReply{.read_round = 1}));
  }
  const Ready ready = leader.TakeReady();
  ASSERT_EQ(ready.notices.size(), 1U);
  const auto& notice = std::get<PromiseDiffers>(ready.notices.front());
  EXPECT_EQ(notice.node, N(2));
  EXPECT_EQ(notice.theirs_us, 0U);
  EXPECT_EQ(notice.own_us, 990'000U);
}

}  // namespace
}  // namespace flotilla::raft
