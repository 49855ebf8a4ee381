// Changes of shards that meet nodes which are full, dead, damaged, or not known.

#include <gtest/gtest.h>
#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <chrono>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "kv/format/key_codec.h"
#include "tests/node/system/shards.h"

namespace flotilla {
namespace {

using std::chrono::seconds;

TEST_F(Shards, ANodeIsAddedToAShardByItsAddress) {
  const kv::KeyspaceId keyspace = Make({.name = "a"});
  const ShardDescriptor shard =
      *world_.node(0).DirectoryView()->Locate(kv::KeyspaceStart(keyspace));
  int added = 0;
  while (shard.Has(NodeId(added + 1ull))) ++added;
  ASSERT_TRUE(world_.Await([&] { return world_.node(0).DirectoryView()->nodes().size() == 5; }));
  const auto add = [&](const std::string& address) {
    std::optional<StatusOr<NodeId>> answer;
    world_.node(0).AddReplica(shard.group, address, false, world_.loop().now() + seconds(5),
                              [&](StatusOr<NodeId> node) { answer = std::move(node); });
    EXPECT_TRUE(world_.Await([&] { return answer.has_value(); }));
    return answer.value_or(NodeId());
  };
  EXPECT_EQ(ReasonOf(add("nowhere:1").status()), Reason::kBadRequest);
  const StatusOr<NodeId> node = add(sim::SimCluster::AddressOf(added));
  ASSERT_TRUE(node.ok()) << node.status();
  EXPECT_EQ(*node, NodeId(added + 1ull));
  ASSERT_TRUE(Ask(0, Puts(keyspace, {{"k", "v"}})).status.ok());
  for (int i = 0; i < 5; ++i) world_.cluster().Crash(i);
  for (int i = 0; i < 5; ++i) ASSERT_TRUE(world_.cluster().Start(i)) << world_.cluster().failure();
  ASSERT_TRUE(world_.Await([&] { return world_.AllReady(); }));
  EXPECT_EQ(NodeWorld::ValueOf(Ask(added, GetCall{.keyspace = keyspace, .key = "k"})), "v");
}

// Its shard can go nowhere else as long as the job goes on.
TEST_F(Shards, AMoveToANodeThatIsDeadOrHasNoRoomIsGivenUp) {
  const kv::KeyspaceId keyspace = Make({.name = "a", .replicas = 1});
  const ShardDescriptor shard =
      *world_.node(0).DirectoryView()->Locate(kv::KeyspaceStart(keyspace));
  const NodeId from = *shard.voters.begin();
  const int to = from == NodeId(2) ? 2 : 1;
  const std::string path = fmt::format("/data/groups/{}", shard.group.value());
  // The state of a large shard may take long to arrive.
  for (const auto& [dead, minutes] : {std::pair(true, 9), std::pair(false, 55)}) {
    SCOPED_TRACE(dead);
    if (dead) {
      world_.cluster().Crash(to);
      world_.AwaitLeader(to, kDirectoryGroup);
    } else {
      ASSERT_TRUE(world_.cluster().Start(to)) << world_.cluster().failure();
      world_.cluster().disk(to).SetCallHook([incoming = path + "/incoming"](const auto& call) {
        const bool arrives = call.path.starts_with(incoming);
        return arrives ? rocksdb::IOStatus::NoSpace("no room") : rocksdb::IOStatus::OK();
      });
    }
    const DirectoryAnswer begun =
        Change(0, MoveCall{.group = shard.group, .from = from, .to = NodeId(to + 1ull)});
    ASSERT_TRUE(begun.status.ok()) << begun.status;
    world_.RunFor(std::chrono::minutes(minutes));
    EXPECT_FALSE(Ended(*world_.node(0).DirectoryView()->Find(begun.job)));
    world_.RunFor(std::chrono::minutes(6));
    const JobRecord job = *AwaitJob(0, begun.job);
    EXPECT_EQ(job.state, JobState::kFailed) << job.step;
    EXPECT_NE(job.error.find("is not responding, or has no room"), std::string::npos) << job.error;
    EXPECT_EQ(image_->Find(shard.group)->Members(), shard.Members());
  }
}

// The disk of its leader has decayed: nobody else is to suffer from that.
TEST_F(Shards, AReplicaComesFromAnotherLeaderWhenTheFilesOfOneAreDamaged) {
  const kv::KeyspaceId keyspace = Make({.name = "a"});
  const ShardDescriptor shard =
      *world_.node(0).DirectoryView()->Locate(kv::KeyspaceStart(keyspace));
  for (int i = 0; i < 20; ++i) {
    const std::string key = "k" + std::to_string(i);
    ASSERT_TRUE(Ask(0, Puts(keyspace, {{key, std::string(8 << 10, 'v')}})).status.ok());
  }
  const int damaged = world_.AwaitLeader(-1, shard.group);
  sim::SimFileSystem& disk = world_.cluster().disk(damaged);
  const std::string path = fmt::format("/data/groups/{}/db", shard.group.value());
  std::vector<std::string> names;
  ASSERT_TRUE(disk.GetChildren(path, {}, &names, nullptr).ok());
  std::erase_if(names, [](const std::string& name) { return !name.ends_with(".sst"); });
  ASSERT_FALSE(names.empty());
  for (const std::string& name : names) {
    std::uint64_t bytes = 0;
    ASSERT_TRUE(disk.GetFileSize(path + "/" + name, {}, &bytes, nullptr).ok());
    disk.FlipBits(path + "/" + name, bytes - 1);
  }
  std::set<NodeId> others = shard.voters;
  others.erase(NodeId(damaged + 1ull));
  int to = 0;
  while (shard.Has(NodeId(to + 1ull))) ++to;
  const DirectoryAnswer begun =
      Change(to, MoveCall{.group = shard.group, .from = *others.begin(), .to = NodeId(to + 1ull)});
  ASSERT_TRUE(begun.status.ok()) << begun.status;
  world_.RunFor(seconds(5));
  EXPECT_EQ(world_.cluster().failure(), "");
  EXPECT_FALSE(Ended(*world_.node(to).DirectoryView()->Find(begun.job)));
  world_.node(damaged).TransferLeadership(shard.group, *others.rbegin(),
                                          world_.loop().now() + seconds(5),
                                          [](const StatusOr<NodeId>&) {});
  EXPECT_EQ(AwaitJob(to, begun.job)->state, JobState::kDone);
  EXPECT_EQ(world_.cluster().failure(), "");
}

// Nobody can say whether it was in use.
TEST_F(Shards, ALostShardKeepsItsKeyspaceFromGoingForAMinute) {
  const kv::KeyspaceId keyspace =
      Make({.name = "a", .replicas = 1, .split_keys = {"d", "h", "m", "q"}});
  const auto image = world_.node(0).DirectoryView();
  int lost = 0;
  for (const auto& [group, shard] : image->shards()) {
    if (shard.keyspace == keyspace) {
      lost = std::max(lost, static_cast<int>(shard.voters.begin()->value()) - 1);
    }
  }
  ASSERT_NE(lost, 0);
  world_.cluster().Crash(lost);
  world_.AwaitLeader(lost, kDirectoryGroup);
  const DirectoryAnswer dropped = Change(0, DropKeyspaceCall{.name = "a"});
  ASSERT_TRUE(dropped.status.ok()) << dropped.status;
  world_.RunFor(seconds(50));
  EXPECT_FALSE(Ended(*world_.node(0).DirectoryView()->Find(dropped.job)));
  world_.RunFor(seconds(10));
  EXPECT_EQ(AwaitJob(0, dropped.job)->state, JobState::kDone);
}

TEST_F(Shards, ALearnerStaysWhenTheMoveThatWasToMakeItVoteIsCancelled) {
  const kv::KeyspaceId keyspace = Make({.name = "a", .replicas = 1});
  const ShardDescriptor shard =
      *world_.node(0).DirectoryView()->Locate(kv::KeyspaceStart(keyspace));
  const NodeId from = *shard.voters.begin();
  const int node = from == NodeId(2) ? 2 : 1;
  const NodeId to = world_.IdentityOf(node);
  const JobId added =
      Change(0, MoveCall{.group = shard.group, .from = {}, .to = to, .learner = true}).job;
  ASSERT_EQ(AwaitJob(0, added)->state, JobState::kDone);
  world_.cluster().Crash(node);
  world_.AwaitLeader(node, kDirectoryGroup);
  ASSERT_TRUE(Ask(0, Puts(keyspace, {{"k", "v"}})).status.ok());
  world_.RunFor(seconds(2));
  const JobId moved = Change(0, MoveCall{.group = shard.group, .from = from, .to = to}).job;
  world_.RunFor(seconds(1));
  ASSERT_TRUE(Change(0, CancelJobCall{moved}).status.ok());
  EXPECT_EQ(AwaitJob(0, moved)->state, JobState::kCancelled);
  EXPECT_EQ(image_->Find(shard.group)->voters, shard.voters);
  EXPECT_EQ(image_->Find(shard.group)->learners, std::set{to});
}

// An asynchronous leader leads on without a majority, and commits nothing.
TEST_F(Shards, AJobSaysWhatItWaitsForThoughThatIsOnItsOwnNode) {
  const kv::KeyspaceId keyspace =
      Make({.name = "a",
            .replicas = 2,
            .replication = {.mode = ReplicationMode::kAsync, .lag_max = {}}});
  const ShardDescriptor shard =
      *world_.node(0).DirectoryView()->Locate(kv::KeyspaceStart(keyspace));
  const int leader = world_.AwaitLeader(-1, shard.group);
  const NodeId id = world_.IdentityOf(leader);
  world_.node(leader).TransferLeadership(kDirectoryGroup, id, world_.loop().now() + seconds(2),
                                         [](const StatusOr<NodeId>&) {});
  world_.RunFor(seconds(2));
  ASSERT_TRUE(world_.node(leader).Leads(kDirectoryGroup));
  const NodeId other = id == *shard.voters.begin() ? *shard.voters.rbegin() : *shard.voters.begin();
  const int away = static_cast<int>(other.value()) - 1;
  world_.cluster().Crash(away);
  const JobId job =
      Change(leader, SplitCall{.group = shard.group, .key = kv::EncodeKey(keyspace, "m")}).job;
  world_.RunFor(seconds(11));
  const std::string step = world_.node(leader).DirectoryView()->Find(job)->step;
  EXPECT_NE(step.find("majority of its voters"), std::string::npos) << step;
  ASSERT_TRUE(world_.cluster().Start(away)) << world_.cluster().failure();
  EXPECT_EQ(AwaitJob(leader, job)->state, JobState::kDone);
}

TEST_F(Shards, AnyNodeTellsTheLoadOfAllShards) {
  const NodeId leader = world_.IdentityOf(world_.AwaitLeader());
  for (int i = 0; i < 40; ++i) {
    ASSERT_TRUE(world_.Put(0, "k", "v").status.ok());
    world_.RunFor(std::chrono::milliseconds(100));
  }
  for (int node = 0; node < 5; ++node) {
    const DirectoryAnswer survey = Change(node, SurveyCall{});
    ASSERT_EQ(survey.shards.size(), 1u) << survey.status;
    EXPECT_EQ(survey.shards[0].leader, leader);
    EXPECT_GT(survey.shards[0].writes_per_s, 1);
  }
}

class ShardsThatMove : public Shards {
 protected:
  ShardsThatMove() : Shards(5, Soon()) {}
  static NodeOptions Soon() {
    NodeOptions options;
    options.balancer.dead_after = seconds(15);
    return options;
  }
};

// They were emptied, so that no others have as few replicas. Gossip remembers for a while that they
// have said farewell, and a node that was restarted since never hears of them.
TEST_F(ShardsThatMove, AKeyspaceDoesNotBeginOnNodesThatWereStopped) {
  const kv::KeyspaceId first = Make({.name = "a", .split_keys = {"d", "h", "m", "q"}});
  for (const int node : {3, 4}) {
    bool stopped = false;
    world_.node(node).Stop(seconds(5), [&] { stopped = true; });
    ASSERT_TRUE(world_.Await([&] { return stopped; }));
    world_.cluster().Kill(node);
    const NodeId away(static_cast<std::uint64_t>(node) + 1);
    ASSERT_TRUE(world_.Await(
        [&] {
          const auto image = world_.node(0).DirectoryView();
          return std::ranges::none_of(image->shards(), [&](const auto& one) {
            return one.second.keyspace == first && one.second.Has(away);
          });
        },
        std::chrono::minutes(1)));
  }
  const std::set<NodeId> living{NodeId(1), NodeId(2), NodeId(3)};
  for (const bool restarted : {false, true}) {
    SCOPED_TRACE(restarted);
    if (restarted) {
      world_.cluster().Kill(0);
      ASSERT_TRUE(world_.cluster().Start(0)) << world_.cluster().failure();
      ASSERT_TRUE(world_.Await([&] { return world_.node(0).Ready(); }));
      world_.RunFor(seconds(15));
    }
    const kv::KeyspaceId next = Make({.name = restarted ? "c" : "b"});
    EXPECT_EQ(world_.node(0).DirectoryView()->Locate(kv::KeyspaceStart(next))->voters, living);
    const GatewayAnswer put = Ask(0, Puts(next, {{"k", "v"}}));
    EXPECT_TRUE(put.status.ok()) << put.status;
  }
}

}  // namespace
}  // namespace flotilla
