// The comparison of replicas on whole nodes: real differences, and replicas that cannot be checked.

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "kv/format/txn_rows.h"
#include "node/verify/capture_service.h"
#include "shard/directory/job_edits.h"
#include "tests/kv/closed_replica.h"
#include "tests/node/system/node_world.h"

namespace flotilla {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using enum ReplicaVerdict;

std::string Name(int number) { return fmt::format("key{:03}", number); }
std::string Stored(int number) { return kv::EncodeKey(kv::kDefaultKeyspace, Name(number)); }
ReplicaDifference Keys(int first, int last, std::uint64_t count) {
  return {.first = Stored(first), .last = Stored(last), .count = count};
}

std::vector<ReplicaVerdict> Verdicts(const std::vector<ReplicaReport>& replicas) {
  std::vector<ReplicaVerdict> verdicts;
  verdicts.reserve(replicas.size());
  for (const ReplicaReport& replica : replicas) verdicts.push_back(replica.verdict);
  return verdicts;
}

NodeOptions QuietOptions() {
  NodeOptions options;
  options.balance = false;
  options.vacuum.automatic = false;
  options.quiesce_after = seconds(1);
  return options;
}

// Nodes are named by their ids, from 1 to 3. A page has 256 bytes.
class VerifyWorld : public NodeWorld {
 public:
  using Result = std::optional<StatusOr<VerifyReport>>;
  struct Run {
    int pages = 0;
    Result end;
    Verification::Interrupt interrupt;
  };

  explicit VerifyWorld(Duration interval = {}, bool old = false)
      : NodeWorld(QuietOptions(), 3, 0, old, /*start=*/false) {
    cluster().SetVerifyOptions({.interval = interval, .page_bytes = 256});
    for (int i = 0; i < 3; ++i) EXPECT_TRUE(cluster().Start(i));
    EXPECT_TRUE(Await([this] { return AllReady(); }));
    for (int i = 0; i < 3; ++i) machines_[IdentityOf(i).value()] = i;
  }

  int Machine(std::uint64_t id) const { return machines_.at(id); }

  std::shared_ptr<Run> Start(std::uint64_t through = 1, GroupId group = kFirstDataGroup) {
    auto run = std::make_shared<Run>();
    run->interrupt = node(Machine(through))
                         .verification()
                         .Verify({.group = group, .bytes_per_second = kVerifyRateMin},
                                 {.on_progress = [run](std::uint64_t) { ++run->pages; },
                                  .on_end = [run](const auto& report) { run->end = report; }});
    return run;
  }
  StatusOr<VerifyReport> End(const std::shared_ptr<Run>& run) {
    EXPECT_TRUE(Await([&] { return run->end.has_value(); }, seconds(60)));
    return run->end.value_or(Error(Reason::kInternal, "it did not end"));
  }
  // Returns once the check has compared its first page.
  std::shared_ptr<Run> StartAndReadAPage() {
    auto run = Start();
    EXPECT_TRUE(Await([&] { return run->pages > 0; }));
    EXPECT_FALSE(run->end.has_value());
    return run;
  }
  std::vector<ReplicaReport> Replicas(const std::shared_ptr<Run>& run) {
    const StatusOr<VerifyReport> report = End(run);
    EXPECT_EQ(report.status(), absl::OkStatus());
    return report.ok() ? report->replicas : std::vector<ReplicaReport>(3);
  }
  std::vector<ReplicaReport> Check() { return Replicas(Start()); }

  void Write(const std::vector<kv::WriteOp>& ops) {
    const WriteCall call{Bytes(kv::EncodeCommand({.ops = ops}))};
    EXPECT_EQ(Wait(Begin(Machine(1), call)).status, absl::OkStatus());
  }
  void Fill(int count, std::size_t value_bytes = 40, std::uint64_t ttl_ms = 0) {
    const std::string value(value_bytes, static_cast<char>('a' + fills_++));
    std::vector<std::string> keys(count);
    std::vector<kv::WriteOp> ops;
    for (int i = 0; i < count; ++i) {
      ops.push_back({.key = keys[i] = Name(i), .value = value, .ttl_ms = ttl_ms});
    }
    Write(ops);
  }
  void Flush(std::uint64_t id) {
    RunFor(milliseconds(200));
    bool done = false;
    node(Machine(id))
        .TriggerSnapshot(kFirstDataGroup, NodeId(id), loop().now() + seconds(5),
                         [&](const auto& taken) { done = taken.ok(); });
    EXPECT_TRUE(Await([&] { return done; }));
  }
  void Vacuum(std::uint64_t id) {
    bool done = false;
    node(Machine(id)).RunVacuum(GroupId(), loop().now() + seconds(9), [&](const auto& report) {
      done = report.ok();
    });
    EXPECT_TRUE(Await([&] { return done; }));
  }
  void Restart(std::uint64_t id) {
    cluster().Kill(Machine(id));
    EXPECT_TRUE(cluster().Start(Machine(id))) << cluster().failure();
    RunFor(seconds(3));
  }
  // Changes the files of the first shard while the node is down.
  void Alter(std::uint64_t id, const std::function<void(kv::ClosedReplica&)>& change) {
    Flush(id);
    cluster().Kill(Machine(id));
    sim::SimFileSystem& disk = cluster().disk(Machine(id));
    {
      kv::InlineEnv env(std::shared_ptr<rocksdb::FileSystem>(&disk, [](auto*) {}),
                        cluster().process(Machine(id % 3 + 1)));
      kv::ClosedReplica replica(&env, "/data/groups/2", /*simulated=*/true);
      change(replica);
    }
    EXPECT_TRUE(cluster().Start(Machine(id))) << cluster().failure();
    RunFor(seconds(3));
  }
  void AlterValue(std::uint64_t id, int key, const std::string& value = "altered") {
    Alter(id, [&](auto& replica) { replica.SetValue(replica.VersionKey(Stored(key)), value); });
  }
  void RunJob(DirectoryCall call) {
    const DirectoryAnswer begun = Change(Machine(1), std::move(call));
    ASSERT_EQ(begun.status, absl::OkStatus());
    EXPECT_TRUE(Await([&] { return Ended(*node(Machine(1)).DirectoryView()->Find(begun.job)); }));
  }

  NodeInfo Info(std::uint64_t id) {
    std::optional<NodeInfo> info;
    node(Machine(id)).Info([&](NodeInfo given) { info = std::move(given); });
    EXPECT_TRUE(Await([&] { return info.has_value(); }));
    return info.value_or(NodeInfo());
  }
  std::uint64_t Sum(std::uint64_t VerifyStats::* field) {
    std::uint64_t sum = 0;
    for (const auto& [id, machine] : machines_) {
      if (cluster().running(machine)) sum += Info(id).verify.*field;
    }
    return sum;
  }
  // The nodes whose replicas this node reports as different.
  std::vector<std::uint64_t> Reported(std::uint64_t id) {
    std::vector<std::uint64_t> nodes;
    for (const Problem& problem : node(Machine(id)).Health().problems) {
      if (problem.kind == ProblemKind::kReplicaDiffers) nodes.push_back(problem.node.value());
    }
    return nodes;
  }

 private:
  std::map<std::uint64_t, int> machines_;
  int fills_ = 0;
};

TEST(Verify, EqualReplicasAreEqualAndNothingChanges) {
  VerifyWorld world;
  world.Fill(50);
  const Epoch epoch = world.Info(1).groups.back().range.epoch;
  for (const GroupId group : {kDirectoryGroup, kFirstDataGroup}) {
    EXPECT_THAT(Verdicts(world.Replicas(world.Start(2, group))),
                ElementsAre(kEqual, kEqual, kEqual));
  }
  EXPECT_EQ(world.Info(1).groups.back().range.epoch, epoch);
  EXPECT_EQ(world.Sum(&VerifyStats::captures), 0);
  EXPECT_EQ(ReasonOf(world.End(world.Start(1, GroupId(99))).status()), Reason::kShardNotFound);
  EXPECT_EQ(ReasonOf(world.End(world.Start(1, GroupId())).status()), Reason::kBadRequest);
}

TEST(Verify, NamesTheReplicaAndTheKeysThatDiffer) {
  for (const std::uint64_t bad : {1, 3}) {
    VerifyWorld world;
    world.Fill(60);
    world.Fill(60);
    world.Alter(bad, [](kv::ClosedReplica& replica) {
      replica.SetValue(replica.VersionKey(Stored(0)), "another value");
      // A lost write, a changed old version, a changed TTL, and a key that nobody wrote.
      replica.Erase(replica.VersionKey(Stored(10)));
      replica.SetValue(replica.VersionKey(Stored(15), 1), "another history");
      replica.SetValue(replica.VersionKey(Stored(20)), std::string(40, 'b'), UINT64_MAX);
      std::string extra = Stored(70);
      kv::AppendVersionSuffix(extra, Timestamp(5));
      replica.SetValue(extra, "");
      for (int key = 30; key < 50; ++key) {
        for (int version = 0; version < 2; ++version)
          replica.Erase(replica.VersionKey(Stored(key)));
      }
    });
    for (const ReplicaReport& replica : world.Check()) {
      EXPECT_EQ(replica.verdict, replica.node.value() == bad ? kDiffers : kEqual);
      if (replica.node.value() != bad) continue;
      EXPECT_THAT(replica.differences,
                  ElementsAre(Keys(0, 0, 1), Keys(10, 10, 1), Keys(15, 15, 1), Keys(20, 20, 1),
                              Keys(30, 49, 20), Keys(70, 70, 1)));
    }
  }
}

TEST(Verify, ComparesLocksAndSessions) {
  VerifyWorld world;
  world.Fill(5);
  world.Alter(2, [](kv::ClosedReplica& replica) {
    replica.Put(replica.database().locks(),
                kv::LockRowKey(kv::LockTag::kFence, Stored(3), kv::TxnId(7)),
                kv::EncodeFence(UINT64_MAX / 2));
    replica.Put(replica.database().meta(), "forgotten", std::string(8, '\1'));
  });
  const std::vector<ReplicaReport> replicas = world.Check();
  EXPECT_THAT(Verdicts(replicas), ElementsAre(kEqual, kDiffers, kEqual));
  EXPECT_THAT(replicas[1].differences,
              ElementsAre(ReplicaDifference{StatePart::kLocks, Stored(3), Stored(3), 1},
                          ReplicaDifference{.part = StatePart::kSessions, .count = 1}));
}

TEST(Verify, BlamesNobodyWithoutAMajority) {
  VerifyWorld world;
  world.Fill(20);
  world.AlterValue(2, 7);
  world.cluster().Kill(world.Machine(3));
  const std::vector<ReplicaReport> replicas = world.Check();
  EXPECT_THAT(Verdicts(replicas), ElementsAre(kNoMajority, kNoMajority, kNotChecked));
  EXPECT_THAT(replicas[0].differences, ElementsAre(Keys(7, 7, 1)));
  EXPECT_THAT(world.Reported(1), ElementsAre(1, 2));
  world.Restart(3);
  EXPECT_THAT(Verdicts(world.Check()), ElementsAre(kEqual, kDiffers, kEqual));
  EXPECT_THAT(world.Reported(1), ElementsAre(2));
}

TEST(Verify, ReportsAChecksumError) {
  VerifyWorld world;
  for (int i = 0; i < 3; ++i) world.Fill(100, 100);
  world.Flush(1);
  world.Restart(1);
  sim::SimFileSystem& disk = world.cluster().disk(world.Machine(1));
  std::vector<std::string> names;
  ASSERT_TRUE(disk.GetChildren("/data/groups/2/db", {}, &names, nullptr).ok());
  std::map<std::uint64_t, std::string> tables;
  for (const std::string& name : names) {
    std::uint64_t bytes = 0;
    const std::string path = "/data/groups/2/db/" + name;
    if (name.ends_with(".sst") && disk.GetFileSize(path, {}, &bytes, nullptr).ok()) {
      tables[bytes] = path;
    }
  }
  disk.FlipBits(tables.rbegin()->second, 20);
  const std::vector<ReplicaReport> replicas = world.Check();
  EXPECT_THAT(Verdicts(replicas), ElementsAre(kCorrupt, kEqual, kEqual));
  EXPECT_THAT(replicas[0].detail, HasSubstr(tables.rbegin()->second));
  EXPECT_THAT(world.Reported(2), ElementsAre(1));
}

TEST(Verify, ReplicasThatAreDownOrLagAreNotChecked) {
  VerifyWorld world;
  world.Fill(100);
  world.RunFor(seconds(1));
  // It responds to the check, but cannot store its entry.
  const int leader = world.AwaitLeader();
  const std::uint64_t slow = world.Machine(2) == leader ? 3 : 2;
  world.cluster().SetSyncTime(world.Machine(slow), seconds(40));
  std::vector<ReplicaReport> replicas = world.Check();
  EXPECT_THAT(replicas[slow - 1].detail, HasSubstr("lags"));
  EXPECT_EQ(replicas[slow - 1].verdict, kNotChecked);
  EXPECT_EQ(replicas[0].verdict, kEqual);
  world.cluster().SetSyncTime(world.Machine(slow), milliseconds(1));
  world.RunFor(seconds(45));

  const auto run = world.StartAndReadAPage();
  world.cluster().Kill(world.Machine(2));
  EXPECT_THAT(Verdicts(world.Replicas(run)), ElementsAre(kEqual, kNotChecked, kEqual));
  world.cluster().Kill(world.Machine(3));
  EXPECT_THAT(Verdicts(world.Check()), ElementsAre(kNotChecked, kNotChecked, kNotChecked));
  EXPECT_EQ(world.Info(1).verify.incomplete_checks, 3);
  EXPECT_THAT(world.Reported(1), ElementsAre());
}

TEST(Verify, WaitsForAConnectionThatIsAboutToComeBack) {
  VerifyWorld world;
  world.Fill(100);
  const int follower = world.Machine(world.Machine(2) == world.AwaitLeader() ? 3 : 2);
  world.cluster().Kill(follower);
  const auto run = world.Start();
  world.RunFor(milliseconds(50));
  ASSERT_TRUE(world.cluster().Start(follower));
  EXPECT_THAT(Verdicts(world.Replicas(run)), ElementsAre(kEqual, kEqual, kEqual));
}

TEST(Verify, IgnoresGarbageThatOnlySomeReplicasHaveCollected) {
  VerifyWorld world;
  ASSERT_TRUE(
      world.Change(0, AlterKeyspaceCall{.name = "default", .retention = seconds(1)}).status.ok());
  world.Fill(40);
  world.Fill(30, 40, /*ttl_ms=*/100);
  world.Write({{.kind = kv::WriteKind::kDelete, .key = Name(35)}});
  world.RunFor(seconds(20));
  world.Fill(10);
  world.Vacuum(2);
  EXPECT_GT(world.Info(2).groups.back().counts.versions_collected, 0);
  EXPECT_EQ(world.Info(1).groups.back().counts.versions_collected, 0);
  EXPECT_THAT(Verdicts(world.Check()), ElementsAre(kEqual, kEqual, kEqual));
}

TEST(Verify, IgnoresWhenAnExpiredKeyGotItsTombstone) {
  VerifyWorld world;
  world.Fill(3, 40, /*ttl_ms=*/100);
  world.RunFor(seconds(2));
  world.Alter(2, [](kv::ClosedReplica& replica) {
    replica.VersionKey(Stored(1), 1);  // It has the tombstone and the put.
    replica.Erase(replica.VersionKey(Stored(1)));
  });
  EXPECT_THAT(Verdicts(world.Check()), ElementsAre(kEqual, kEqual, kEqual));
}

TEST(Verify, WritesSplitsAndVacuumsDuringACheckDoNotDisturbIt) {
  VerifyWorld world;
  ASSERT_TRUE(
      world.Change(0, AlterKeyspaceCall{.name = "default", .retention = Duration(0)}).status.ok());
  world.Fill(40, 400'000);
  world.RunFor(seconds(8));
  const auto run = world.StartAndReadAPage();
  world.Fill(40);
  world.RunFor(seconds(11));  // No version is dropped within 10 s of being superseded.
  world.Write({{.key = "tick", .value = ""}});
  world.RunFor(milliseconds(200));
  world.Vacuum(2);
  EXPECT_GT(world.Info(2).groups.back().counts.versions_collected, 0);
  world.RunJob(SplitCall{.group = kFirstDataGroup, .key = Stored(5)});
  ASSERT_FALSE(run->end.has_value()) << "16 MB take about 16 s at this rate";
  EXPECT_THAT(Verdicts(world.Replicas(run)), ElementsAre(kEqual, kEqual, kEqual));
  EXPECT_GT(world.End(run)->bytes_read, 16'000'000);
}

TEST(Verify, CapturesAreBoundedAndOutliveNoCoordinator) {
  VerifyWorld world;
  world.Fill(40, 200'000);
  std::vector<std::shared_ptr<VerifyWorld::Run>> runs;
  while (runs.size() < CaptureService::kCapturesMax) runs.push_back(world.StartAndReadAPage());
  const std::vector<ReplicaReport> refused = world.Check();
  EXPECT_THAT(Verdicts(refused), ElementsAre(kNotChecked, kNotChecked, kNotChecked));
  EXPECT_THAT(refused[0].detail, HasSubstr("too many checks"));
  runs[0]->interrupt();
  EXPECT_EQ(ReasonOf(world.End(runs[0]).status()), Reason::kCancelled);
  EXPECT_EQ(world.Info(2).verify.captures, CaptureService::kCapturesMax - 1);
  // The restarted node applies the entries again, and takes no captures.
  world.Restart(1);
  EXPECT_EQ(world.Info(1).verify.captures, 0);
  EXPECT_GT(world.Info(2).verify.captures, 0);
  world.RunFor(CaptureService::kIdleTimeout);
  EXPECT_EQ(world.Sum(&VerifyStats::captures), 0);
}

TEST(Verify, ACheckDelaysNeitherRemovalNorShutdown) {
  VerifyWorld world;
  world.Fill(40, 200'000);
  auto run = world.StartAndReadAPage();
  world.RunJob(MoveCall{.group = kFirstDataGroup, .from = NodeId(3)});
  sim::SimFileSystem& disk = world.cluster().disk(world.Machine(3));
  EXPECT_TRUE(world.Await([&] { return !disk.FileExists("/data/groups/2", {}, nullptr).ok(); }));
  EXPECT_FALSE(run->end.has_value());
  EXPECT_THAT(Verdicts(world.Replicas(run)), ElementsAre(kEqual, kEqual, kNotChecked));

  run = world.StartAndReadAPage();
  bool stopped = false;
  world.node(world.Machine(1)).Stop(seconds(1), [&] { stopped = true; });
  EXPECT_TRUE(world.Await([&] { return stopped; }, seconds(2)));
  EXPECT_EQ(ReasonOf(world.End(run).status()), Reason::kNodeStopping);
}

TEST(Verify, AnAsynchronousLeaderWithoutAQuorumKeepsAcceptingWrites) {
  VerifyWorld world;
  const ReplicationChange async{.mode = ReplicationMode::kAsync, .time = std::chrono::minutes(5)};
  ASSERT_TRUE(
      world.Change(0, AlterKeyspaceCall{.name = "default", .replication = async}).status.ok());
  world.Fill(10);
  EXPECT_THAT(Verdicts(world.Check()), ElementsAre(kEqual, kEqual, kEqual));
  // One voter is down, and the only other replica that responds is a learner.
  world.RunJob(MoveCall{.group = kFirstDataGroup, .from = NodeId(3)});
  world.RunJob(MoveCall{.group = kFirstDataGroup, .to = NodeId(3), .learner = true});
  world.Fill(10);
  world.RunFor(milliseconds(500));
  const std::uint64_t leader = world.AwaitLeader() == world.Machine(1) ? 1 : 2;
  world.cluster().Kill(world.Machine(3 - leader));
  EXPECT_THAT(Verdicts(world.Replicas(world.Start(leader))),
              ElementsAre(kNotChecked, kNotChecked, kNotChecked));
  EXPECT_EQ(world.Put(world.Machine(leader), "key", "value").status, absl::OkStatus());
}

TEST(Verify, TheAutomaticCheckReportsAReplicaUntilItIsReplaced) {
  VerifyWorld world(seconds(20));
  world.Fill(20);
  world.AlterValue(3, 4);
  EXPECT_TRUE(world.Await([&] { return !world.Reported(1).empty(); }, seconds(30)));
  world.RunFor(seconds(1));
  for (const std::uint64_t id : {1, 2, 3}) EXPECT_THAT(world.Reported(id), ElementsAre(3));
  world.RunJob(MoveCall{.group = kFirstDataGroup, .from = NodeId(3)});
  world.RunFor(seconds(3));
  for (const std::uint64_t id : {1, 2, 3}) EXPECT_THAT(world.Reported(id), ElementsAre());
  world.RunJob(MoveCall{.group = kFirstDataGroup, .to = NodeId(3)});
  EXPECT_THAT(Verdicts(world.Check()), ElementsAre(kEqual, kEqual, kEqual));

  // Each of the two groups is checked once in each interval, and is quiesced in between.
  const std::uint64_t before = world.Sum(&VerifyStats::checks);
  int quiesced = 0;
  for (int second = 0; second < 100; ++second) {
    world.RunFor(seconds(1));
    quiesced += world.Info(1).groups.back().core.quiescent;
  }
  EXPECT_NEAR(static_cast<double>(world.Sum(&VerifyStats::checks) - before), 10, 2);
  EXPECT_GT(quiesced, 80);
}

TEST(Verify, AFindingOutlastsTheRestartOfAllNodesUntilItIsCleared) {
  VerifyWorld world;
  world.Fill(20);
  world.AlterValue(3, 4);
  EXPECT_THAT(Verdicts(world.Check()), ElementsAre(kEqual, kEqual, kDiffers));
  for (const std::uint64_t id : {1, 2, 3}) world.Restart(id);
  for (const std::uint64_t id : {1, 2, 3}) EXPECT_THAT(world.Reported(id), ElementsAre(3));
  world.RunJob(MoveCall{.group = kFirstDataGroup, .from = NodeId(3)});
  world.RunFor(seconds(3));
  world.RunJob(MoveCall{.group = kFirstDataGroup, .to = NodeId(3)});
  for (const std::uint64_t id : {1, 2, 3}) world.Restart(id);
  for (const std::uint64_t id : {1, 2, 3}) EXPECT_THAT(world.Reported(id), ElementsAre());
}

TEST(Verify, NeedsTheUpgradeToBeFinalized) {
  VerifyWorld world(seconds(2), /*old=*/true);
  for (const std::uint64_t id : {1, 2, 3}) {
    world.cluster().SetBinary(world.Machine(id), kNewestClusterVersion);
    world.Restart(id);
  }
  const Status refused = world.End(world.Start()).status();
  EXPECT_EQ(ReasonOf(refused), Reason::kVersionMismatch);
  EXPECT_THAT(std::string(MessageOf(refused)), HasSubstr("kvctl upgrade finalize"));
  world.RunFor(seconds(5));
  EXPECT_EQ(world.Sum(&VerifyStats::checks), 0);
  world.node(0).Upgrade(/*finalize=*/true, world.loop().now() + seconds(5), [](const auto&) {});
  world.RunFor(seconds(8));
  EXPECT_GT(world.Sum(&VerifyStats::checks), 0);
  EXPECT_THAT(Verdicts(world.Check()), ElementsAre(kEqual, kEqual, kEqual));
}

}  // namespace
}  // namespace flotilla
