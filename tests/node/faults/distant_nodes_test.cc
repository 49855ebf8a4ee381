// The round trips and the order of reads and writes between distant nodes.
#include <gtest/gtest.h>

#include <optional>
#include <string>
#include <vector>

#include "tests/node/faults/backup_world.h"

namespace flotilla {
namespace {

using std::chrono::milliseconds;

class DistantNodes : public testing::Test {
 protected:
  static constexpr Duration kRoundTrip = milliseconds(60);

  void TearDown() override { writing_ = false; }
  void Start(int nodes) {
    world_.emplace(nodes);
    keyspace_ =
        world_
            ->Change(
                0, CreateKeyspaceCall{{.name = "k", .replicas = static_cast<std::uint32_t>(nodes)}})
            .keyspace;
    world_->RunFor(std::chrono::seconds(1));
    leader_ = world_->AwaitLeader(-1, world_->Wait(Put("first")).origin.group);
    follower_ = (leader_ + 1) % nodes;
    world_->network().SetWeather({.latency_min = kRoundTrip / 2, .latency_max = kRoundTrip / 2});
    world_->RunFor(std::chrono::seconds(5));
  }
  void MoveOracleTo(int node) {
    world_->node(node).TransferLeadership(kDirectoryGroup, world_->IdentityOf(node),
                                          world_->loop().now() + std::chrono::seconds(5),
                                          [](const auto&) {});
    world_->RunFor(std::chrono::seconds(2));
    ASSERT_TRUE(world_->node(node).Leads(kDirectoryGroup));
  }
  // For 20 s.
  void KeepWriting() {
    for (int i = 0; i < 4'000; ++i) {
      world_->loop().At(world_->loop().now() + milliseconds(5 * i), 0, 0, [this, i] {
        if (writing_) Put(std::to_string(i));
      });
    }
    world_->RunFor(std::chrono::seconds(1));
  }
  NodeWorld::Answer Put(const std::string& value) {
    const kv::CommandView command{.keyspace = keyspace_, .ops = {{.key = "k", .value = value}}};
    return world_->Begin(leader_, WriteCall{Bytes(kv::EncodeCommand(command))});
  }
  Timestamp Now() {
    Timestamp now;
    world_->node(follower_).local_client().TakeTimestamp(
        world_->loop().now() + std::chrono::seconds(5),
        [&](const StatusOr<Timestamp>& taken) { now = taken.value(); });
    CHECK(world_->Await([&] { return static_cast<bool>(now); }));
    return now;
  }
  std::string ReadAt(Timestamp at) {
    const MonoTime begun = world_->loop().now();
    const GatewayAnswer answer = world_->Wait(
        world_->Begin(follower_, GetCall{.keyspace = keyspace_, .key = "k", .as_of = at}));
    reading_ += world_->loop().now() - begun;
    return NodeWorld::ValueOf(answer);
  }

  bool writing_ = true;
  std::optional<BackupWorld> world_;
  kv::KeyspaceId keyspace_;
  int leader_ = 0;
  int follower_ = 0;
  Duration reading_{0};
};

TEST_F(DistantNodes, AForwardedReadTakesOneRoundTrip) {
  Start(3);
  EXPECT_EQ(ReadAt(Now()), "first");
  EXPECT_LT(reading_, kRoundTrip * 5 / 4);
}

TEST_F(DistantNodes, AForwardedReadWaitsOnlyForEarlierWrites) {
  Start(3);
  KeepWriting();
  const auto read_many = [&] {
    std::vector<std::pair<Timestamp, std::string>> seen;
    for (int i = 0; i < 20; ++i) {
      world_->RunFor(milliseconds(2 * i));
      const Timestamp at = Now();
      seen.emplace_back(at, ReadAt(at));
    }
    return seen;
  };
  auto seen = read_many();
  EXPECT_LT(reading_ / 20, kRoundTrip * 3 / 2);
  for (const auto& [at, value] : seen) EXPECT_EQ(ReadAt(at), value);
  // Now an entry can be overtaken by the timestamps of the next.
  world_->network().SetWeather({.latency_max = kRoundTrip});
  for (int round = 0; round < 2; ++round) {
    for (const auto& [at, value] : read_many()) EXPECT_EQ(ReadAt(at), value);
  }
}

TEST_F(DistantNodes, AWriteDoesNotWaitForTheTimestampsOfEarlierOnes) {
  Start(3);
  KeepWriting();
  for (const int oracle : {leader_, follower_}) {
    MoveOracleTo(oracle);
    for (int i = 0; i < 10; ++i) {
      world_->RunFor(milliseconds(3 * i));
      const MonoTime begun = world_->loop().now();
      ASSERT_TRUE(world_->Wait(Put("timed")).status.ok());
      EXPECT_LT((world_->loop().now() - begun).count(), (kRoundTrip * 5 / 2).count());
    }
  }
}

TEST_F(DistantNodes, APipelinedWriteIsAboveEveryTimestampFromBeforeItsArrival) {
  Start(3);
  MoveOracleTo(follower_);
  KeepWriting();
  world_->network().SetWeather({.latency_max = kRoundTrip});
  std::vector<std::pair<Timestamp, NodeWorld::Answer>> writes;
  for (int i = 0; i < 200; ++i) {
    const Timestamp before = Now();
    writes.emplace_back(before, Put("later"));
  }
  for (const auto& [before, write] : writes)
    EXPECT_GT(world_->Wait(write).origin.timestamp, before);
}

TEST_F(DistantNodes, ALeaderAndOneOfFourFollowersServeNothing) {
  Start(5);
  const Timestamp at = Now();
  for (int other = 2; other < 5; ++other) {
    for (const int node : {leader_, follower_}) world_->Part(node, (leader_ + other) % 5);
  }
  EXPECT_NE(ReadAt(at), "first");
}

}  // namespace
}  // namespace flotilla
