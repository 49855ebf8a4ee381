// Whole nodes with more replicas than their resources allow, and with storage that disappears.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <memory>
#include <string>

#include "tests/node/system/shards.h"
#include "tests/sim/world/sim_file_stamps.h"

namespace flotilla {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;
using testing::HasSubstr;

// Three nodes. The test decides how many replicas each may open, the directory's included.
class LimitedCluster final : public Shards {
 public:
  explicit LimitedCluster(std::uint32_t replicas_max = 0)
      : LimitedCluster(replicas_max, std::make_shared<std::size_t>(SIZE_MAX)) {}
  void TestBody() override {}

  void AllowOpen(std::size_t replicas) { *open_max_ = replicas; }
  void Restart(int node) {
    world_.cluster().Crash(node);
    ASSERT_TRUE(world_.cluster().Start(node)) << world_.cluster().failure();
  }
  std::size_t OpenOn(int node) {
    std::optional<std::size_t> open;
    world_.node(node).Info([&](const NodeInfo& info) { open = info.groups.size(); });
    EXPECT_TRUE(world_.Await([&] { return open.has_value(); }));
    return open.value_or(0);
  }
  GroupId Holder(kv::KeyspaceId keyspace, const std::string& key) {
    return world_.node(0).DirectoryView()->Locate(kv::EncodeKey(keyspace, key))->group;
  }
  void Put(kv::KeyspaceId keyspace, const std::string& key) {
    const Status put = Ask(0, Puts(keyspace, {{key, key}})).status;
    EXPECT_TRUE(put.ok()) << put;
  }
  std::string Get(kv::KeyspaceId keyspace, const std::string& key) {
    return NodeWorld::ValueOf(Ask(0, GetCall{.keyspace = keyspace, .key = key}));
  }

 private:
  LimitedCluster(std::uint32_t replicas_max, std::shared_ptr<std::size_t> open_max)
      : Shards(3, Options(replicas_max, open_max)), open_max_(std::move(open_max)) {}

  static NodeOptions Options(std::uint32_t replicas_max, std::shared_ptr<std::size_t> open_max) {
    NodeOptions options = ByHand();
    options.capacity.replicas_max = replicas_max;
    options.capacity.check_room = [open_max](std::size_t open, std::size_t opening) {
      return open + opening < *open_max ? absl::OkStatus() : Error(Reason::kOverloaded, "no room");
    };
    return options;
  }

  const std::shared_ptr<std::size_t> open_max_;
};

TEST(ReplicaCapacity, CreateSplitAndMoveBeyondThePlannedLimitAreRefused) {
  LimitedCluster cluster(3);
  const auto refused = [&](DirectoryCall call) {
    const Status status = cluster.Change(0, std::move(call)).status;
    EXPECT_EQ(ReasonOf(status), Reason::kBadRequest);
    EXPECT_THAT(std::string(MessageOf(status)), HasSubstr("limits allow 3"));
  };
  refused(CreateKeyspaceCall{.spec = {.name = "a", .split_keys = {"b", "c"}}});
  const kv::KeyspaceId wide = cluster.Make({.name = "a"});
  const kv::KeyspaceId single = cluster.Make({.name = "b", .replicas = 1});
  cluster.Make({.name = "c", .replicas = 2});
  refused(SplitCall{.group = cluster.Holder(wide, "m"), .key = kv::EncodeKey(wide, "m")});
  const GroupId lone = cluster.Holder(single, "m");
  const NodeId home = *cluster.world_.node(0).DirectoryView()->Find(lone)->voters.begin();
  refused(MoveCall{.group = lone, .to = NodeId(home.value() % 3 + 1)});

  const DirectoryAnswer dropped = cluster.Change(0, DropKeyspaceCall{.name = "a"});
  EXPECT_EQ(cluster.AwaitJob(0, dropped.job)->state, JobState::kDone);
  cluster.Make({.name = "d"});
}

TEST(ReplicaCapacity, NewReplicasWaitForRoom) {
  LimitedCluster cluster;
  cluster.AllowOpen(3);
  const kv::KeyspaceId keyspace = cluster.Make({.name = "a", .split_keys = {"b", "c"}});
  cluster.world_.RunFor(seconds(3));
  EXPECT_EQ(cluster.OpenOn(0), 3u);
  EXPECT_TRUE(cluster.world_.Put(0, "k", "v").status.ok());
  cluster.AllowOpen(SIZE_MAX);
  for (const char* key : {"a", "b", "c"}) cluster.Put(keyspace, key);
  EXPECT_EQ(cluster.world_.cluster().failure(), "");
}

TEST(ReplicaCapacity, ARestartServesTheOldestShardsAndLosesNothing) {
  LimitedCluster cluster;
  const kv::KeyspaceId keyspace = cluster.Make({.name = "a", .split_keys = {"b", "c"}});
  for (const char* key : {"a", "b", "c"}) cluster.Put(keyspace, key);
  cluster.AllowOpen(3);
  for (int node = 0; node < 3; ++node) cluster.Restart(node);
  ASSERT_TRUE(cluster.world_.Await([&] { return cluster.world_.AllReady(); }));
  // The API would refresh the directory before it reports a missing keyspace.
  ASSERT_TRUE(cluster.world_.Await(
      [&] { return cluster.world_.node(0).DirectoryView()->Find(keyspace) != nullptr; }));
  EXPECT_EQ(cluster.Get(keyspace, "a"), "a");
  EXPECT_EQ(cluster.OpenOn(0), 3u);
  cluster.AllowOpen(SIZE_MAX);
  for (const char* key : {"b", "c"}) EXPECT_EQ(cluster.Get(keyspace, key), key);
  EXPECT_EQ(cluster.world_.cluster().failure(), "");
}

// The left shard is opened, and may have to apply its merge with the right one again.
TEST(ReplicaCapacity, ARestartWithoutRoomAtAnyMomentOfAMerge) {
  bool merged = false;
  for (Duration after(0); !merged && !HasFailure(); after += milliseconds(4)) {
    SCOPED_TRACE(after.count());
    LimitedCluster cluster;
    const kv::KeyspaceId keyspace = cluster.Make({.name = "a", .split_keys = {"b"}});
    for (const char* key : {"a", "b"}) cluster.Put(keyspace, key);
    const JobId job = cluster.Change(0, MergeCall{.left = cluster.Holder(keyspace, "a")}).job;
    cluster.world_.RunFor(after);
    merged = cluster.ShardsOf(0, keyspace) == 1;
    cluster.AllowOpen(3);
    for (int node = 0; node < 3; ++node) cluster.Restart(node);
    cluster.world_.RunFor(seconds(2));
    ASSERT_EQ(cluster.world_.cluster().failure(), "");
    cluster.AllowOpen(SIZE_MAX);
    EXPECT_EQ(cluster.AwaitJob(0, job)->state, JobState::kDone);
    for (const char* key : {"a", "b"}) EXPECT_EQ(cluster.Get(keyspace, key), key);
  }
}

TEST(ReplicaCapacity, AShardSplitsWhileOneOfItsReplicasIsClosed) {
  LimitedCluster cluster;
  const kv::KeyspaceId keyspace = cluster.Make({.name = "a"});
  for (const char* key : {"a", "b"}) cluster.Put(keyspace, key);
  cluster.world_.cluster().Crash(2);
  const DirectoryAnswer split = cluster.Change(
      0, SplitCall{.group = cluster.Holder(keyspace, "a"), .key = kv::EncodeKey(keyspace, "b")});
  EXPECT_EQ(cluster.AwaitJob(0, split.job)->state, JobState::kDone);
  cluster.Put(keyspace, "b");
  cluster.AllowOpen(2);
  ASSERT_TRUE(cluster.world_.cluster().Start(2));
  cluster.world_.RunFor(seconds(2));
  EXPECT_EQ(cluster.OpenOn(2), 2u);
  cluster.AllowOpen(SIZE_MAX);
  cluster.world_.cluster().Crash(1);
  for (const char* key : {"a", "b"}) EXPECT_EQ(cluster.Get(keyspace, key), key);
  EXPECT_EQ(cluster.world_.cluster().failure(), "");
}

TEST(ChangedStorage, StopsAnIdleNode) {
  for (const std::string path : {"/data", "/data/wal", "/data/groups", "/data/groups/2"}) {
    sim::SimFileStamps stamps;
    sim::SimFileSystem* disk = nullptr;
    NodeOptions options;
    options.log.stamp_file = [&](const std::string& file) -> StatusOr<raft::FileStamp> {
      if (disk == nullptr) return Error(Reason::kInternal, "not known yet");
      return stamps.Stamp(*disk, file);
    };
    NodeWorld world(options, 1);
    disk = &world.cluster().disk(0);
    world.cluster().Kill(0);
    ASSERT_TRUE(world.cluster().Start(0));
    world.RunFor(seconds(2));
    ASSERT_EQ(world.cluster().failure(), "");
    ASSERT_TRUE(disk->RenameFile(path, "/elsewhere", {}, nullptr).ok());
    world.RunFor(2 * options.election_timeout + milliseconds(20));
    EXPECT_THAT(world.cluster().failure(), HasSubstr("the storage changed")) << path;
  }
}

}  // namespace
}  // namespace flotilla
