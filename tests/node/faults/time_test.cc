// Durations and leader leases on whole nodes: over failovers, restarts, wrong clocks and settings
// that differ between nodes.

#include <gtest/gtest.h>

#include <chrono>
#include <functional>
#include <string>
#include <vector>

#include "tests/node/system/transacting_by_hand.h"

namespace flotilla {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr std::chrono::hours kYear{24 * 365};

class StoreTime : public TransactingByHand {
 protected:
  sim::SimCluster& cluster() { return world_.cluster(); }
  MonoTime Now() { return world_.loop().now(); }

  void Lead(GroupId group, int node) {
    const int before = world_.AwaitLeader(-1, group);
    if (before == node) return;
    world_.node(before).TransferLeadership(group, world_.IdentityOf(node), Soon(),
                                           [](const StatusOr<NodeId>&) {});
    ASSERT_TRUE(world_.Await([&] { return world_.node(node).Leads(group); }));
  }

  void Restart(const std::vector<int>& nodes) {
    for (const int node : nodes) cluster().Crash(node);
    for (const int node : nodes) ASSERT_TRUE(cluster().Start(node));
    ASSERT_TRUE(world_.Await([&] { return world_.AllReady(); }));
  }

  void KillTheOracle() { Restart({world_.AwaitLeader(-1, kDirectoryGroup)}); }

  void ShiftAllClocks(std::chrono::microseconds offset) {
    for (int node = 0; node < 3; ++node) cluster().SetWallOffset(node, offset);
  }

  // Writes a key with a TTL of 5 s, runs `fault`, and returns how long the key lived.
  Duration Lifetime(const std::function<void()>& fault, int node = 0) {
    kv::CommandView command{.keyspace = keyspace_};
    command.ops.push_back({.key = "brief", .value = "x", .ttl_ms = 5'000});
    const MonoTime sent = Now();
    EXPECT_TRUE(Ask(node, WriteCall{.command = Bytes(kv::EncodeCommand(command))}).status.ok());
    fault();
    while (Read("brief", node) != "(none)" && Now() - sent < seconds(30)) {
      PutPlain("other", "moves the time of the group");
      world_.RunFor(milliseconds(50));
    }
    return Now() - sent;
  }

  // A jump of the time shows only if it crosses the expiry, so faults strike shortly before that.
  void WriteUntilShortlyBefore(MonoTime expiry) {
    while (Now() < expiry - milliseconds(450)) {
      PutPlain("other", "keeps the oracle's window ahead");
      world_.RunFor(milliseconds(50));
    }
  }

  static void ExpectOnTime(Duration lifetime, Duration late_max = milliseconds(300)) {
    EXPECT_GE(InSeconds(lifetime), 4.999);
    EXPECT_LE(InSeconds(lifetime), 5 + InSeconds(late_max));
  }
};

TEST_F(StoreTime, NoKeyExpiresEarlyOverFailovers) {
  ExpectOnTime(Lifetime([this] {
                 const MonoTime expiry = Now() + seconds(5);
                 for (int i = 0; i < 3; ++i) {
                   if (i == 2) WriteUntilShortlyBefore(expiry);
                   const MonoTime killed = Now();
                   KillTheOracle();
                   PutPlain("other", "x");
                   EXPECT_LT(InSeconds(Now() - killed), 1.0);
                 }
               }),
               seconds(1));
}

// Slow syncs make the oracle's window longer than a failover.
TEST_F(StoreTime, NoKeyExpiresEarlyIfTheWindowOutlastsTheFailover) {
  const auto set_sync_times = [this](Duration time) {
    for (int node = 0; node < 3; ++node) cluster().SetSyncTime(node, time);
  };
  ExpectOnTime(Lifetime([&] {
                 set_sync_times(milliseconds(300));
                 WriteUntilShortlyBefore(Now() + milliseconds(4'300));
                 set_sync_times(sim::SimCluster::kSyncTime);
                 KillTheOracle();
                 PutPlain("other", "x");
               }),
               seconds(3));
}

TEST_F(StoreTime, NoKeyExpiresEarlyOverTransfers) {
  ExpectOnTime(Lifetime([this] {
                 const MonoTime expiry = Now() + seconds(5);
                 for (int i = 0; i < 30; ++i) Lead(kDirectoryGroup, i % 3);
                 WriteUntilShortlyBefore(expiry);
                 Lead(kDirectoryGroup, 0);
                 PutPlain("other", "x");
               }),
               seconds(1));
}

TEST_F(StoreTime, NoKeyExpiresEarlyOverARestartOfAllNodes) {
  ExpectOnTime(Lifetime([this] {
                 WriteUntilShortlyBefore(Now() + seconds(5));
                 Restart({0, 1, 2});
                 PutPlain("other", "x");
               }),
               seconds(1));
}

TEST_F(StoreTime, NoKeyExpiresEarlyThatWasWrittenWithoutTheOracle) {
  keyspace_ = Make(
      {.name = "loose", .replication = {.mode = ReplicationMode::kAsync, .lag_max = {.time = {}}}});
  PutPlain("a", "x");
  Lead(world_.node(0).DirectoryView()->Locate(kv::EncodeKey(keyspace_, "a"))->group, 0);
  world_.RunFor(seconds(2));
  PutPlain("a", "x");
  cluster().Crash(1);
  cluster().Crash(2);
  world_.RunFor(seconds(3));
  ExpectOnTime(Lifetime([this] { Restart({1, 2}); }));
}

TEST_F(StoreTime, DurationsStayRightAfterAllClocksWereAYearAhead) {
  MakeTwoShards();
  ShiftAllClocks(kYear);
  Restart({0, 1, 2});
  const Txn abandoned = Begin(0);
  ASSERT_GT(MillisecondsOf(abandoned->start()) + 5'000,
            MillisecondsOf(cluster().process(0)->WallNow()));
  ASSERT_TRUE(Prepare(abandoned, {At(keyspace_, "a"), At(keyspace_, "z")}, 1, 2'000).status.ok());
  ShiftAllClocks({});
  ExpectOnTime(Lifetime([] {}));
  EXPECT_EQ(Read("z"), "(none)");
  ExpectOnTime(Lifetime([this] { KillTheOracle(); }), seconds(1));
  ExpectOnTime(Lifetime([this] { Restart({0, 1, 2}); }), seconds(1));
}

class LeaseSettings : public StoreTime {
 protected:
  // Applies to nodes that start from now on. Node 0 always has leases and a timeout of 2 s.
  void ConfigureFollowers(Duration timeout, bool leases) {
    cluster().SetConfigure([timeout, leases](int node, NodeOptions& options) {
      options.election_timeout = node == 0 ? seconds(2) : timeout;
      options.leases = node == 0 || leases;
    });
  }

  void Form() {
    Restart({0, 1, 2});
    Lead(kDirectoryGroup, 1);
    Lead(kFirstDataGroup, 0);
    PutPlain("key", "old");
    world_.RunFor(milliseconds(300));
  }

  // Node 0 is cut off.
  void ExpectNoStaleRead() {
    const int successor = world_.AwaitLeader(0);
    ASSERT_TRUE(world_.Put(successor, "key", "new").status.ok());
    EXPECT_NE(Read("key", 0), "old");
  }
};

TEST_F(LeaseSettings, ALeaderWithALongerTimeoutServesNoStaleRead) {
  ConfigureFollowers(milliseconds(150), /*leases=*/true);
  Form();
  world_.CutOff(0);
  ExpectNoStaleRead();
}

TEST_F(LeaseSettings, FollowersKeepTheirPromisesOverARestartWithoutLeases) {
  ConfigureFollowers(seconds(2), /*leases=*/true);
  Form();
  world_.CutOff(0);
  EXPECT_EQ(Read("key", 0), "old") << "the leader has no lease";
  ConfigureFollowers(milliseconds(150), /*leases=*/false);
  for (const int node : {1, 2}) {
    cluster().Crash(node);
    ASSERT_TRUE(cluster().Start(node));
  }
  ExpectNoStaleRead();
  // The old promise has run out, so the next start does not wait for it.
  world_.network().HealAll();
  const MonoTime stopped = Now();
  Restart({0, 1, 2});
  world_.AwaitLeader(0);
  EXPECT_LT(InSeconds(Now() - stopped), 1.5);
}

}  // namespace
}  // namespace flotilla
