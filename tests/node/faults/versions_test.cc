// Cluster versions: bootstrap with mixed binaries, going back, finalizing, and the formats of
// the directory's rows.

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <memory>
#include <optional>
#include <set>
#include <string>

#include "base/crc32c.h"
#include "kv/engine/inline_env.h"
#include "kv/format/key_codec.h"
#include "kv/format/version_codec.h"
#include "shard/datadir/identity.h"
#include "shard/directory/legacy_row_reader.h"
#include "shard/directory/proto_rows.h"
#include "tests/kv/closed_replica.h"
#include "tests/node/system/node_world.h"
#include "tests/node/system/transacting_by_hand.h"

namespace flotilla {
namespace {

using std::chrono::seconds;
using ::testing::ElementsAre;
using ::testing::HasSubstr;

constexpr ClusterVersion kOldVersions[] = {kFirstClusterVersion, kVerifiedPeersVersion};

StatusOr<UpgradeStatus> Upgrade(NodeWorld& world, int asked, bool finalize) {
  auto status = std::make_shared<std::optional<StatusOr<UpgradeStatus>>>();
  world.node(asked).Upgrade(
      finalize, world.loop().now() + seconds(5),
      [status](StatusOr<UpgradeStatus> given) { *status = std::move(given); });
  EXPECT_TRUE(world.Await([&] { return status->has_value(); }));
  return status->value_or(Error(Reason::kInternal, "no response"));
}

void Install(NodeWorld& world, int node, ClusterVersion binary) {
  world.cluster().Kill(node);
  world.cluster().SetBinary(node, binary);
  ASSERT_TRUE(world.cluster().Start(node)) << world.cluster().failure();
  ASSERT_TRUE(world.Await([&] { return world.AllReady(); }));
}

// Three nodes that have founded a cluster with binaries that support up to `binary`.
class ClusterFoundedAt : public NodeWorld {
 public:
  explicit ClusterFoundedAt(ClusterVersion binary, int spares = 0)
      : NodeWorld({}, 3, spares, /*old_founders=*/false, /*start=*/false) {
    for (int i = 0; i < 3; ++i) {
      cluster().SetBinary(i, binary);
      EXPECT_TRUE(cluster().Start(i)) << cluster().failure();
    }
    EXPECT_TRUE(Await([this] { return AllReady(); }));
  }
};

// The first byte of the stored value of a directory row.
int StoredFormat(NodeWorld& world, const std::string& key) {
  const GetCall get{.keyspace = kDirectoryKeyspace, .key = key};
  return NodeWorld::ValueOf(world.Wait(world.Begin(0, get))).front();
}

// The formats of all keyspace, shard, node and job rows, and of the counters.
std::set<int> StoredFormats(NodeWorld& world) {
  const std::shared_ptr<const DirectoryImage> image = world.node(0).DirectoryView();
  std::set<int> formats = {StoredFormat(world, RowKey(Counters()))};
  const auto add = [&](const auto& rows) {
    for (const auto& [id, row] : rows) formats.insert(StoredFormat(world, RowKey(id)));
  };
  add(image->keyspaces());
  add(image->shards());
  add(image->nodes());
  add(image->jobs());
  return formats;
}

// Writes rows of a keyspace, of shards and of a job through `node`. Returns the keyspace's id.
kv::KeyspaceId CreateAndSplit(NodeWorld& world, int node, const std::string& name) {
  const DirectoryAnswer created = world.Change(node, CreateKeyspaceCall{.spec = {.name = name}});
  EXPECT_TRUE(created.status.ok()) << created.status;
  const std::string key = kv::EncodeKey(created.keyspace, "m");
  const GroupId group = world.node(node).DirectoryView()->Locate(key)->group;
  const DirectoryAnswer split = world.Change(node, SplitCall{.group = group, .key = key});
  EXPECT_TRUE(split.status.ok()) << split.status;
  EXPECT_TRUE(world.Await([&] {
    const std::shared_ptr<const DirectoryImage> image = world.node(0).DirectoryView();
    const JobRecord* job = image->Find(split.job);
    return job != nullptr && job->state == JobState::kDone;
  }));
  return created.keyspace;
}

TEST(Versions, ANewClusterStartsAtTheNewest) {
  NodeWorld world;
  const StatusOr<UpgradeStatus> status = Upgrade(world, 0, /*finalize=*/true);
  ASSERT_TRUE(status.ok()) << status.status();
  EXPECT_EQ(status->active, kNewestClusterVersion);
  ASSERT_EQ(status->nodes.size(), 3U);
  for (const NodeVersions& node : status->nodes) EXPECT_EQ(node.data, kNewestClusterVersion);
  EXPECT_THAT(StoredFormats(world), ElementsAre(kProtoRowFormat));
}

TEST(Versions, LargeValuesGetRowsOfTheirOwnOnlyAfterFinalizing) {
  ClusterFoundedAt world(kAccessVersion);
  for (int i = 0; i < 3; ++i) Install(world, i, kNewestClusterVersion);
  const std::string value(70'000, 'v');
  ASSERT_TRUE(world.Put(0, "before", value).status.ok());
  world.RunFor(seconds(1));
  ASSERT_TRUE(Upgrade(world, 0, /*finalize=*/true).ok());
  ASSERT_TRUE(world.Put(0, "after", value).status.ok());
  world.RunFor(seconds(1));
  bool flushed = false;
  world.node(0).TriggerSnapshot(kFirstDataGroup, world.IdentityOf(0),
                                world.loop().now() + seconds(5),
                                [&](const auto& taken) { flushed = taken.ok(); });
  ASSERT_TRUE(world.Await([&] { return flushed; }));
  world.cluster().Kill(0);

  kv::InlineEnv env(std::shared_ptr<rocksdb::FileSystem>(&world.cluster().disk(0), [](auto*) {}),
                    world.cluster().process(1));
  kv::ClosedReplica replica(&env, "/data/groups/2", /*simulated=*/true);
  const auto rows = replica.database().IterateVersions(kv::PointReads());
  for (const std::string_view key : {"before", "after"}) {
    ASSERT_TRUE(kv::SeekVersion(*rows, kv::EncodeKey(kv::kDefaultKeyspace, key)));
    EXPECT_EQ(kv::IsHead(rows->value().ToStringView()), key == "after");
  }
}

TEST(Versions, ANodeThatGoesBackDuringFinalizeNeverSeesTheNewVersion) {
  for (const ClusterVersion old : kOldVersions) {
    for (int wait_ms = 1; wait_ms <= 8; ++wait_ms) {
      ClusterFoundedAt world(old);
      for (int i = 0; i < 3; ++i) Install(world, i, kNewestClusterVersion);
      world.node(0).Upgrade(/*finalize=*/true, world.loop().now() + seconds(5),
                            [](const StatusOr<UpgradeStatus>&) {});
      world.RunFor(std::chrono::milliseconds(wait_ms));
      Install(world, 2, old);
      world.RunFor(seconds(2));
      EXPECT_EQ(world.cluster().failure(), "") << old.value() << ", " << wait_ms;
    }
  }
}

TEST(Versions, AClusterCanStopAtEveryVersion) {
  ClusterFoundedAt world(kFirstClusterVersion);
  for (ClusterVersion next = kFirstClusterVersion.Next(); next <= kNewestClusterVersion;
       next = next.Next()) {
    for (int i = 0; i < 3; ++i) Install(world, i, next);
    const StatusOr<UpgradeStatus> done = Upgrade(world, 0, /*finalize=*/true);
    ASSERT_TRUE(done.ok()) << done.status();
    EXPECT_EQ(done->active, next);
    for (const NodeVersions& node : done->nodes) EXPECT_EQ(node.data, next);
    const kv::KeyspaceId keyspace = CreateAndSplit(world, 1, fmt::format("at{}", next.value()));
    EXPECT_EQ(StoredFormat(world, RowKey(keyspace)),
              next >= kProtobufVersion ? kProtoRowFormat : kLegacyRowFormat);
  }
}

// The parameter is the newest cluster version that the old binary supports.
class UpgradeFrom : public ::testing::TestWithParam<ClusterVersion> {
 protected:
  const ClusterVersion old_ = GetParam();
};

INSTANTIATE_TEST_SUITE_P(Versions, UpgradeFrom, ::testing::ValuesIn(kOldVersions),
                         [](const auto& test) { return std::to_string(test.param.value()); });

TEST_P(UpgradeFrom, NodesCanGoBackUntilTheUpgradeIsFinalized) {
  ClusterFoundedAt world(old_);
  ASSERT_TRUE(world.Put(0, "key", "value").status.ok());
  Install(world, 0, kNewestClusterVersion);
  Install(world, 1, kNewestClusterVersion);
  const Status refused = Upgrade(world, 0, /*finalize=*/true).status();
  EXPECT_EQ(ReasonOf(refused), Reason::kVersionMismatch);
  // Only release 0.1.0 is recognized by its behaviour; later ones report their name.
  EXPECT_THAT(
      std::string(MessageOf(refused)),
      HasSubstr(old_ == kFirstClusterVersion ? "n3:1 runs release 0.1.0" : "n3:1 runs release"));
  Install(world, 1, old_);
  EXPECT_EQ(world.cluster().binary(1), old_);

  Install(world, 1, kNewestClusterVersion);
  Install(world, 2, kNewestClusterVersion);
  world.cluster().Kill(2);
  EXPECT_THAT(std::string(MessageOf(Upgrade(world, 0, /*finalize=*/true).status())),
              HasSubstr("n3:1 did not respond"));
  Install(world, 2, kNewestClusterVersion);
  EXPECT_EQ(Upgrade(world, 0, /*finalize=*/false)->active, old_);
  const StatusOr<UpgradeStatus> done = Upgrade(world, 0, /*finalize=*/true);
  ASSERT_TRUE(done.ok()) << done.status();
  for (const NodeVersions& node : done->nodes) EXPECT_EQ(node.active, kNewestClusterVersion);

  // The simulated operator replaces an old binary that refuses the data directory.
  Install(world, 1, old_);
  EXPECT_EQ(world.cluster().binary(1), kNewestClusterVersion);
  EXPECT_EQ(world.Read(1, "key"), "value");
}

TEST_P(UpgradeFrom, AnOldBinaryCannotJoinANewCluster) {
  NodeWorld world({}, 3, 1);
  world.cluster().SetBinary(3, old_);
  ASSERT_TRUE(world.cluster().Start(3));
  world.RunFor(seconds(5));
  EXPECT_EQ(world.node(3).state(), NodeState::kJoining);
  EXPECT_EQ(Upgrade(world, 0, /*finalize=*/false)->nodes.size(), 3U);
  Install(world, 3, kNewestClusterVersion);
}

TEST_P(UpgradeFrom, OneOldFounderKeepsTheClusterAtItsVersion) {
  for (int old = 0; old < 3; ++old) {
    NodeWorld world({}, 3, 0, /*old_founders=*/false, /*start=*/false);
    world.cluster().SetBinary(old, old_);
    for (int i = 0; i < 3; ++i) ASSERT_TRUE(world.cluster().Start(i));
    ASSERT_TRUE(world.Await([&] { return world.AllReady(); }));
    EXPECT_EQ(Upgrade(world, (old + 1) % 3, /*finalize=*/false)->active, old_);
    EXPECT_THAT(StoredFormats(world), ElementsAre(kLegacyRowFormat));
  }
}

TEST_P(UpgradeFrom, RowsAreProtobufOnlyAfterFinalizeAndBothFormatsSurviveRestarts) {
  ClusterFoundedAt world(old_, /*spares=*/1);
  for (int i = 0; i < 3; ++i) Install(world, i, kNewestClusterVersion);
  const kv::KeyspaceId untouched = CreateAndSplit(world, 1, "untouched");
  const kv::KeyspaceId altered = CreateAndSplit(world, 2, "altered");
  EXPECT_THAT(StoredFormats(world), ElementsAre(kLegacyRowFormat));

  ASSERT_TRUE(Upgrade(world, 0, /*finalize=*/true).ok());
  EXPECT_THAT(StoredFormats(world), ElementsAre(kLegacyRowFormat));
  // The first edit after this restart is conditional on counters in the old format.
  Install(world, 1, kNewestClusterVersion);
  ASSERT_TRUE(
      world.Change(1, AlterKeyspaceCall{.name = "altered", .retention = seconds(77)}).status.ok());
  const kv::KeyspaceId added = CreateAndSplit(world, 2, "added");
  const std::shared_ptr<const DirectoryImage> before = world.node(0).DirectoryView();

  // Node 0 reads the rows from its tables, nodes 1 and 2 from their logs, and node 3 is new.
  bool flushed = false;
  world.node(0).TriggerSnapshot(
      kDirectoryGroup, world.IdentityOf(0), world.loop().now() + seconds(5),
      [&](const StatusOr<Node::SnapshotTaken>& taken) { flushed = taken.ok(); });
  ASSERT_TRUE(world.Await([&] { return flushed; }));
  for (int i = 0; i < 3; ++i) world.cluster().Crash(i);
  for (int i = 0; i < 4; ++i) ASSERT_TRUE(world.cluster().Start(i)) << world.cluster().failure();
  ASSERT_TRUE(world.Await([&] { return world.AllReady(); }));
  for (int i = 0; i < 4; ++i) {
    ASSERT_TRUE(
        world.Await([&] { return world.node(i).DirectoryView()->version() >= before->version(); }));
    const std::shared_ptr<const DirectoryImage> after = world.node(i).DirectoryView();
    EXPECT_TRUE(after->keyspaces() == before->keyspaces()) << i;
    EXPECT_EQ(after->shards().size(), before->shards().size()) << i;
    EXPECT_TRUE(after->CheckTiling().ok()) << i;
  }
  EXPECT_EQ(StoredFormat(world, RowKey(untouched)), kLegacyRowFormat);
  EXPECT_EQ(StoredFormat(world, RowKey(altered)), kProtoRowFormat);
  EXPECT_EQ(StoredFormat(world, RowKey(added)), kProtoRowFormat);
  EXPECT_EQ(StoredFormat(world, RowKey(Counters())), kProtoRowFormat);
  EXPECT_EQ(StoredFormat(world, RowKey(ActiveVersion())), kLegacyRowFormat);
  EXPECT_TRUE(world.Change(3, CreateKeyspaceCall{.spec = {.name = "last"}}).status.ok());
  EXPECT_TRUE(world.Put(3, "key", "value").status.ok());
  EXPECT_EQ(world.cluster().failure(), "");
}

TEST_P(UpgradeFrom, EditsThatRaceWithFinalizeAllTakeEffect) {
  ClusterFoundedAt world(old_);
  for (int i = 0; i < 3; ++i) Install(world, i, kNewestClusterVersion);
  const MonoTime deadline = world.loop().now() + seconds(5);
  std::optional<Status> finalized;
  world.node(0).Upgrade(/*finalize=*/true, deadline,
                        [&](const StatusOr<UpgradeStatus>& done) { finalized = done.status(); });
  constexpr int kEdits = 12;
  int edited = 0;
  for (int i = 1; i <= kEdits; ++i) {
    world.node(i % 3).ChangeDirectory(
        AlterKeyspaceCall{.name = "default", .retention = seconds(100 + i)}, deadline,
        [&](const DirectoryAnswer& answer) {
          EXPECT_TRUE(answer.status.ok()) << answer.status;
          ++edited;
        });
    world.RunFor(std::chrono::milliseconds(2));
  }
  ASSERT_TRUE(world.Await([&] { return finalized && edited == kEdits; }));
  EXPECT_TRUE(finalized->ok()) << *finalized;
  EXPECT_EQ(StoredFormat(world, RowKey(kv::kDefaultKeyspace)), kProtoRowFormat);
}

class RollingRestart : public TransactingByHand {};

TEST_F(RollingRestart, ANodeFinishesItsCommitsBeforeItStops) {
  MakeTwoShards();
  for (int node = 0; node < 3; ++node) {
    const Txn txn = Begin(node);
    Put(txn, "a", "1");
    Put(txn, "z", "1");
    // Slow disks keep the commit in flight for longer than the node needs to stop.
    for (int i = 0; i < 3; ++i) world_.cluster().SetSyncTime(i, std::chrono::milliseconds(30));
    const auto committed = BeginCommit(txn);
    const auto stopped = std::make_shared<std::optional<bool>>();
    world_.node(node).Stop(seconds(3), [stopped] { *stopped = true; });
    const StatusOr<Timestamp> outcome = Wait(committed);
    EXPECT_TRUE(outcome.ok()) << outcome.status();
    Wait(stopped);
    Install(world_, node, kNewestClusterVersion);
  }
}

TEST_F(RollingRestart, ALeaderLearnsTheOutcomeOfItsProposalsBeforeItStops) {
  for (int round = 0; round < 6; ++round) {
    world_.RunFor(seconds(2));
    const int leader = world_.AwaitLeader();
    // The fast follower can take over before a majority has the write.
    const int fast = (leader + 1 + round % 2) % 3;
    for (int i = 0; i < 3; ++i) {
      world_.cluster().SetSyncTime(i, std::chrono::milliseconds(i == fast ? 1 : 40));
    }
    ASSERT_TRUE(world_.Put(leader, "key", "before").status.ok());
    const auto written = world_.Begin(leader, world_.PutCall("key", "value"));
    world_.RunFor(std::chrono::milliseconds(10));
    ASSERT_EQ(world_.AwaitLeader(), leader);
    const auto stopped = std::make_shared<std::optional<bool>>();
    world_.node(leader).Stop(seconds(3), [stopped] { *stopped = true; });
    EXPECT_EQ(world_.Wait(written).status, absl::OkStatus());
    Wait(stopped);
    Install(world_, leader, kNewestClusterVersion);
  }
}

TEST_F(RollingRestart, AResponseToTheFormerProcessIsNotTakenForANewOne) {
  const int leader = world_.AwaitLeader();
  const int node = (leader + 1) % 3;
  // Writes wait at the leader behind an intent. There are many, to cover many request numbers.
  const auto write_behind = [&](const Txn& holder, const std::string& key) {
    EXPECT_TRUE(Prepare(holder, {At(keyspace_, key)}, 0, 60'000).status.ok());
    std::vector<NodeWorld::Answer> writes;
    for (int i = 0; i < 30; ++i) {
      writes.push_back(world_.Begin(node, NodeWorld::PutCall(key, "2")));
      world_.RunFor(std::chrono::milliseconds(1));
    }
    return writes;
  };
  const Txn first = Begin(leader);
  const Txn second = Begin(leader);
  write_behind(first, "a");
  Install(world_, node, kNewestClusterVersion);
  const std::vector<NodeWorld::Answer> blocked = write_behind(second, "b");
  Settle(leader, first->id(), {At(keyspace_, "a")}, /*commits=*/false);
  world_.RunFor(std::chrono::milliseconds(200));
  ASSERT_EQ(Read("a", leader), "2");
  for (const NodeWorld::Answer& write : blocked) ASSERT_FALSE(write->has_value());
}

TEST_F(RollingRestart, ACommitThatIsBlockedBeyondTheGracePeriodIsAborted) {
  MakeTwoShards();
  int node = 0;
  for (const bool two_shards : {false, true}) {
    const std::string key = two_shards ? "a" : "b";
    const Txn txn = Begin(++node);
    Put(txn, key, "2");
    if (two_shards) Put(txn, "y", "2");
    // The coordinator of this transaction has gone, and its intent stays for ten seconds.
    const Txn abandoned = Begin(0);
    ASSERT_TRUE(
        Prepare(abandoned, {At(keyspace_, key), At(keyspace_, "z")}, 0, 10'000).status.ok());
    const auto committed = BeginCommit(txn);
    const auto stopped = std::make_shared<std::optional<bool>>();
    world_.node(node).Stop(seconds(3), [stopped] { *stopped = true; });
    const Status outcome = Wait(committed).status();
    EXPECT_EQ(ReasonOf(outcome), Reason::kTxnAborted) << outcome;
    Wait(stopped);
    Install(world_, node, kNewestClusterVersion);
    world_.RunFor(seconds(15));
    EXPECT_FALSE(VersionOf(key));
    EXPECT_FALSE(VersionOf("y"));
  }
}

TEST(Versions, AnIdentityOfALaterReleaseNamesThatRelease) {
  std::string text = "flotilla-identity 99\nuuid 05\nrelease 7.1.0\nfuture field\n";
  text += fmt::format("crc {:08x}\n", Crc32c(text));
  const Status status = DecodeIdentity(text).status();
  EXPECT_EQ(ReasonOf(status), Reason::kVersionMismatch);
  EXPECT_THAT(std::string(MessageOf(status)), HasSubstr("release 7.1.0"));
}

TEST(Versions, AnIdentityNamesTheFirstReleaseThatOpensIt) {
  Identity identity;
  identity.data_version = kProtobufVersion;
  const Status status = DecodeIdentity(EncodeIdentity(identity), kVerifiedPeersVersion).status();
  EXPECT_EQ(ReasonOf(status), Reason::kVersionMismatch);
  EXPECT_THAT(std::string(MessageOf(status)), HasSubstr("release 0.3.0"));
  identity.data_version = kVerifiedPeersVersion;
  EXPECT_THAT(EncodeIdentity(identity), HasSubstr("release 0.2.0"));
}

TEST(Versions, AnUnknownFlagOfAStoredVersionIsRefused) {
  kv::VersionView version;
  EXPECT_TRUE(kv::DecodeVersion("\x01value", version));
  EXPECT_FALSE(kv::DecodeVersion("\x41value", version));
  EXPECT_FALSE(kv::DecodeVersion("\x09value", version));
  EXPECT_FALSE(kv::DecodeVersion("\x81v", version)) << "its metadata is cut off";
}

}  // namespace
}  // namespace flotilla
