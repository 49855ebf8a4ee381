// Backups and restores on whole nodes: the rare cases that the simulator's workload seldom meets.

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <map>
#include <memory>
#include <optional>
#include <string>

#include "archive/files.h"
#include "base/timestamp.h"
#include "kv/format/key_codec.h"
#include "kv/format/row_block.h"
#include "kv/format/txn_command.h"
#include "shard/directory/job_edits.h"
#include "tests/node/faults/backup_world.h"
#include "tests/node/system/recovering.h"

namespace flotilla {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;
using Rows = BackupWorld::Rows;

constexpr char kInterruptedBackup[] =
    "stopped (interrupted): run `kvctl backup create` again to resume";

TEST(Backup, OutlastsAReadErrorOfOneDisk) {
  BackupWorld world;
  const Rows rows = world.Fill(20);
  for (int node = 0; node < 3; ++node) {
    world.TruncateLog(node);
    world.cluster().Kill(node);  // It forgets the blocks that it has cached.
    ASSERT_TRUE(world.cluster().Start(node));
    ASSERT_TRUE(world.Await([&] { return world.AllReady(); }));
  }
  world.RunFor(seconds(2));
  int failures = 0;
  const int leader = world.AwaitLeader();
  world.cluster().disk(leader).SetCallHook([&failures](const sim::DiskCall& call) {
    const bool fails = call.operation == sim::DiskOperation::kRead && failures == 0 &&
                       call.path.ends_with(".sst") &&
                       call.path.find("/groups/2/") != std::string_view::npos;
    failures += fails ? 1 : 0;
    return fails ? rocksdb::IOStatus::IOError("injected") : rocksdb::IOStatus::OK();
  });
  world.BackUp();
  world.cluster().disk(leader).SetCallHook(nullptr);
  EXPECT_EQ(failures, 1);
  EXPECT_EQ(world.Restored(), rows);
}

TEST(Backup, RestoresEveryTimestampBetweenTwoBackups) {
  BackupWorld world;
  std::map<Timestamp, Rows> states;
  const Rows first = world.Fill(20);
  const Timestamp full = world.BackUp().timestamp;
  // One key gets more versions than fit into a chunk.
  for (int i = 0; i < 12; ++i) {
    const Timestamp at = i % 4 == 3 ? world.Write(fmt::format("key{:03}", i), std::nullopt)
                                    : world.Write("hot", std::string(300, 'a' + i));
    states[at] = world.All();
  }
  const BackupProgress second = world.BackUp();
  EXPECT_TRUE(second.incremental);
  EXPECT_EQ(second.rows, 12);
  EXPECT_FALSE(world.Hold());
  EXPECT_EQ(world.Restored(full), first);
  for (const auto& [at, rows] : states) EXPECT_EQ(world.Restored(at), rows);
  for (const Timestamp outside : {Timestamp(full.value() - 1), second.timestamp + 1}) {
    EXPECT_EQ(ReasonOf(world.End(world.StartRestore({.location = {}, .timestamp = outside}))),
              Reason::kBackupNotFound);
  }
}

TEST(Backup, AfterARecoveryLeavesOutWhatWasLost) {
  // A survivor that lags only in the shard has a record of the backup.
  for (const bool directory_lags : {true, false}) {
    BackupWorld world;
    const Rows rows = world.Fill(5);
    world.RunFor(seconds(1));
    if (directory_lags) world.CutOff(0);
    world.network().DropIf([survivor = world.IdentityOf(0)](const raft::PeerMessage& message) {
      const auto* const sent = std::get_if<raft::GroupMessage>(&message.payload);
      return sent != nullptr && sent->group == kFirstDataGroup &&
             (message.to == survivor || message.from == survivor);
    });
    world.RunFor(seconds(3));
    ASSERT_EQ(world.Put(1, "lost", "1").status, absl::OkStatus());
    ASSERT_EQ(world.End(world.StartBackup({}, 1)), absl::OkStatus());
    world.RunFor(seconds(1));
    LoseAndRecover(world, {1, 2});
    EXPECT_FALSE(world.BackUp().incremental);
    EXPECT_TRUE(world.BackUp().incremental);
    EXPECT_EQ(world.Restored(), rows);
  }
}

TEST(Backup, FindsDeletionsThatWereGarbageCollected) {
  BackupWorld world(1);
  world.Fill(20);
  world.BackUp();
  const Timestamp between = world.Write("key003", std::nullopt);
  world.Write("key019", std::nullopt);
  world.CollectGarbage();
  // The two deletions, and the two versions of the key that advanced the time.
  EXPECT_EQ(world.BackUp().rows, 4);
  EXPECT_EQ(world.Restored(), world.All());
  EXPECT_EQ(ReasonOf(world.End(world.StartRestore({.location = {}, .timestamp = between}))),
            Reason::kBackupNotFound);
}

TEST(Backup, HoldsBackTheVacuumWhileItRuns) {
  BackupWorld world(1);
  EXPECT_TRUE(
      world.Change(0, AlterKeyspaceCall{.name = "default", .retention = Duration(0)}).status.ok());
  const Rows before = world.Fill(150);
  const auto run = world.StartBackup({.location = {}, .bytes_per_second = 1024});
  ASSERT_TRUE(world.Await([&] { return run->progress.rows > 0; }));
  const Timestamp timestamp = run->progress.timestamp;
  const MonoTime begun = world.loop().now();
  for (int i = 0; i < 100 && !run->end; ++i, world.RunFor(seconds(1))) world.Write("key149", "new");
  EXPECT_EQ(world.End(run), absl::OkStatus());
  EXPECT_GT(world.loop().now() - begun, seconds(25));
  EXPECT_EQ(run->progress.timestamp, timestamp);
  EXPECT_EQ(world.Restored(), before);
  world.RunFor(seconds(2));
  world.Write("key149", "newer");
  EXPECT_EQ(world.ValueOf(world.Wait(world.Begin(0, GetCall{.key = "key149", .as_of = timestamp}))),
            "TIMESTAMP_TOO_OLD");
}

TEST(Backup, ResumesAfterItsNodeDiesAndReleasesItsHold) {
  BackupWorld world;
  world.Fill(100);
  const auto run = world.StartBackup({.location = {}, .bytes_per_second = 2048}, 1);
  ASSERT_TRUE(world.Await([&] { return run->progress.rows > 70; }, seconds(30)));
  EXPECT_EQ(ReasonOf(world.End(world.StartBackup())), Reason::kBackupBusy);
  world.cluster().Crash(1);
  EXPECT_TRUE(world.Hold());
  EXPECT_TRUE(world.Await([&] { return !world.Hold(); }, seconds(30)));
  EXPECT_EQ(world.Job(run->progress.job).error, kInterruptedBackup);
  EXPECT_EQ(ReasonOf(world.End(world.StartRestore())), Reason::kBackupNotFound);
  world.Write("key000", std::nullopt);
  EXPECT_LT(world.BackUp().rows, 50);
  EXPECT_EQ(world.Restored(), world.All());
}

TEST(Backup, AnInterruptedOneEndsLikeOneWhoseNodeDied) {
  BackupWorld world(1);
  world.Fill(50);
  const auto run = world.StartBackup({.location = {}, .bytes_per_second = 1024});
  ASSERT_TRUE(world.Await([&] { return run->progress.rows > 0; }));
  run->interrupt();
  EXPECT_EQ(ReasonOf(world.End(run)), Reason::kCancelled);
  EXPECT_EQ(world.Job(run->progress.job).error, kInterruptedBackup);
}

TEST(Backup, AnInterruptedOneDoesNotWaitForASilentUploader) {
  BackupWorld world;
  world.Fill(50);
  const auto dropped = std::make_shared<bool>(false);
  world.network().DropIf([dropped](const raft::PeerMessage& message) {
    const auto* call = std::get_if<raft::Call>(&message.payload);
    const bool uploads = call != nullptr &&
                         call->method == static_cast<std::uint32_t>(raft::PeerMethod::kUploadChunk);
    *dropped = *dropped || uploads;
    return uploads;
  });
  // A node that does not lead the shard leaves the uploads to another.
  const auto run = world.StartBackup({}, (world.AwaitLeader() + 1) % 3);
  ASSERT_TRUE(world.Await([&] { return *dropped; }));
  run->interrupt();
  ASSERT_TRUE(world.Await([&] { return run->end.has_value(); }, seconds(1)));
  EXPECT_EQ(ReasonOf(*run->end), Reason::kCancelled);
  EXPECT_EQ(world.Job(run->progress.job).error, kInterruptedBackup);
}

// The first upload of a shard goes to one of its voters, whether or not that still exists.
TEST(Backup, DoesNotWaitForANodeThatHasLostItsDisk) {
  for (int wiped = 0; wiped < 3; ++wiped) {
    BackupWorld world;
    world.Fill(5);
    world.cluster().LoseDisk(wiped);
    ASSERT_TRUE(world.cluster().Start(wiped));
    world.RunFor(seconds(5));
    const auto run = world.StartBackup({}, (wiped + 1) % 3);
    ASSERT_TRUE(world.Await([&] { return run->end.has_value(); }, seconds(2))) << wiped;
    EXPECT_EQ(*run->end, absl::OkStatus());
  }
}

TEST(Backup, AFullDestinationHarmsNoEarlierBackup) {
  BackupWorld world(1);
  const Rows first = world.Fill(5);
  world.BackUp();
  world.Fill(50);
  world.cluster().bucket().set_capacity(world.cluster().bucket().bytes() + 300);
  EXPECT_EQ(ReasonOf(world.End(world.StartBackup())), Reason::kDestinationFull);
  EXPECT_FALSE(world.Hold());
  EXPECT_EQ(world.Restored(), first);
}

TEST(Backup, AContinuousOneSurvivesFailoverAndAnOutageUntilItIsCancelled) {
  BackupWorld world;
  const JobId job = world.BackUp({.location = {}, .every = seconds(2)}).job;
  const auto catches_up = [&](const std::string& key) {
    const Timestamp written = world.Write(key, "1");
    return world.Await([&] { return world.Job(job).archive->timestamp > written; }, seconds(20));
  };
  EXPECT_TRUE(catches_up("a"));
  const int leader = world.AwaitLeader(-1, kDirectoryGroup);
  world.cluster().Crash(leader);
  world.RunFor(seconds(3));
  world.cluster().Start(leader);
  ASSERT_TRUE(world.Await([&] { return world.AllReady(); }));
  EXPECT_TRUE(catches_up("b"));
  world.cluster().bucket().set_failure_chance(1);
  EXPECT_FALSE(catches_up("c"));
  EXPECT_THAT(world.Job(job).step, testing::StartsWith("failing"));
  world.cluster().bucket().set_failure_chance(0);
  EXPECT_TRUE(catches_up("d"));
  EXPECT_EQ(ReasonOf(world.End(world.StartBackup())), Reason::kBackupBusy);
  EXPECT_TRUE(world.Change(0, CancelJobCall{job}).status.ok());
  EXPECT_TRUE(world.Await([&] { return world.Job(job).state == JobState::kCancelled; }));
  EXPECT_FALSE(world.Hold());
  EXPECT_EQ(world.Restored(), world.All());
}

TEST(Backup, NeedsTheClusterVersion) {
  BackupWorld world(3, /*old=*/true);
  EXPECT_EQ(ReasonOf(world.End(world.StartBackup())), Reason::kVersionMismatch);
  EXPECT_TRUE(world.objects().empty());
  const kv::ExportRequest all{.start = kv::KeyspaceStart(kv::kDefaultKeyspace),
                              .end = kv::KeyspaceEnd(kv::kDefaultKeyspace),
                              .as_of = world.Write("key", "1")};
  EXPECT_EQ(ReasonOf(world.Wait(world.Begin(0, ExportCall{all})).status), Reason::kVersionMismatch);
}

TEST(Backup, NamesAShardWithoutAQuorumAndTheCause) {
  NodeOptions options = BackupWorld::WithoutBalancer();
  options.snapshot_bytes_per_second_max = 64;
  BackupWorld world(3, /*old=*/false, options);
  world.cluster().Crash(2);
  world.RunFor(seconds(3));
  world.Fill(100);
  for (const int node : {0, 1}) world.TruncateLog(node);
  world.cluster().Start(2);
  world.RunFor(seconds(3));
  const int leader = world.AwaitLeader();
  const NodeId dead = world.IdentityOf(1 - leader);
  const NodeId behind = world.IdentityOf(2);
  const auto run = world.StartBackup({.location = {}, .bytes_per_second = 1024}, leader);
  ASSERT_TRUE(world.Await([&] { return run->progress.rows > 0; }));
  world.cluster().Crash(1 - leader);
  world.Begin(leader, NodeWorld::PutCall("never", "committed"));
  const Status failure = world.End(run);
  EXPECT_EQ(ReasonOf(failure), Reason::kNoQuorum);
  EXPECT_THAT(
      std::string(MessageOf(failure)),
      testing::AllOf(testing::StartsWith("shard 2 has no quorum"),
                     testing::HasSubstr(fmt::format("node {} does not respond", dead.value())),
                     testing::HasSubstr(
                         fmt::format("node {} is still receiving a snapshot", behind.value()))));
}

TEST(Restore, RaisesTheTimeOfAClusterThatIsBehindTheBackup) {
  BackupWorld source(1);
  source.cluster().SetWallOffset(0, std::chrono::hours(24 * 365));
  source.RunFor(seconds(5));
  const Rows rows = source.Fill(3);
  const Timestamp backup = source.BackUp().timestamp;
  BackupWorld target;
  target.objects() = source.objects();
  ASSERT_LT(MillisecondsOf(target.Write("gone", std::nullopt)) + 1'000'000, MillisecondsOf(backup));
  ASSERT_EQ(target.End(target.StartRestore()), absl::OkStatus());
  EXPECT_EQ(target.All(), rows);
  EXPECT_GT(target.Write("key000", "later"), backup);
  EXPECT_EQ(target.objects(), source.objects());
  EXPECT_EQ(ReasonOf(target.End(target.StartRestore())), Reason::kKeyspaceExists);
}

TEST(Restore, StaysHiddenAfterDamageAndCanBeResumedOrUndone) {
  for (const bool resume : {true, false}) {
    BackupWorld world(1);
    const Rows rows = world.Fill(60);
    world.BackUp();
    for (const auto& [key, value] : rows) world.Write(key, std::nullopt);
    // The chunk that is read last has the highest number.
    std::string last;
    for (const auto& [name, data] : world.objects()) {
      if (name.starts_with(archive::kDataFolder) && name.size() >= last.size()) last = name;
    }
    world.objects()[last][10] ^= 1;
    const auto failed = world.StartRestore();
    EXPECT_EQ(ReasonOf(world.End(failed)), Reason::kBackupDamaged);
    EXPECT_TRUE(world.All().contains("(hidden)"));
    world.objects()[last][10] ^= 1;
    if (resume) {
      const auto resumed = world.StartRestore();
      EXPECT_EQ(world.End(resumed), absl::OkStatus());
      EXPECT_LT(resumed->progress.rows, 30);
      EXPECT_EQ(world.All(), rows);
      continue;
    }
    EXPECT_TRUE(world.Change(0, CancelJobCall{failed->progress.job}).status.ok());
    EXPECT_TRUE(world.Await([&] { return Ended(world.Job(failed->progress.job)); }, seconds(30)));
    EXPECT_EQ(world.All(), Rows());
  }
}

TEST(Restore, WaitsUntilItsNodeKnowsTheNewKeyspace) {
  BackupWorld world;
  const Rows rows = world.Fill(5);
  world.BackUp();
  const int behind = (world.AwaitLeader(-1, kDirectoryGroup) + 1) % 3;
  const NodeId behind_id = world.IdentityOf(behind);
  // From the edit that creates the keyspace on, that node's copy of the directory stands still.
  bool dropping = false;
  world.network().DropIf([&](const raft::PeerMessage& message) {
    if (const auto* call = std::get_if<raft::Call>(&message.payload)) {
      dropping = dropping || call->body.view().find("late-copy") != std::string_view::npos;
      return false;
    }
    return dropping && message.to == behind_id &&
           std::get<raft::GroupMessage>(message.payload).group == kDirectoryGroup;
  });
  const auto run =
      world.StartRestore({.location = {}, .keyspace = "default", .into = "late-copy"}, behind);
  ASSERT_TRUE(world.Await([&] { return dropping; }));
  world.RunFor(seconds(4));
  EXPECT_EQ(world.node(behind).DirectoryView()->FindKeyspace("late-copy"), nullptr);
  world.network().DropIf(nullptr);
  EXPECT_EQ(world.End(run), absl::OkStatus());
  world.RunFor(seconds(1));
  EXPECT_EQ(world.All("late-copy"), rows);
}

TEST(Restore, ALateIngestionDoesNotUndoLaterWrites) {
  BackupWorld world;
  const Timestamp begun = world.Write("other", "1");
  std::string block;
  for (const char* key : {"a", "b", "c"}) {
    kv::AppendBlockRow(block,
                       {.key = kv::EncodeKey(kv::kDefaultKeyspace, key).substr(kv::kKeyspaceBytes),
                        .value = "restored"});
  }
  const std::string compressed = kv::CompressBlock(block);
  const std::string last = kv::EncodeKey(kv::kDefaultKeyspace, "c");
  const kv::TxnIngest step{
      .last = last, .valid_until_ms = MillisecondsOf(begun) + 5'000, .block = compressed};
  const WriteCall ingest{
      Bytes(kv::EncodeTxnCommand({.key = kv::EncodeKey(kv::kDefaultKeyspace, "a"),
                                  .txn = kv::TxnId(begun.value()),
                                  .step = step}))};
  EXPECT_EQ(world.Wait(world.Begin(0, ingest)).status, absl::OkStatus());
  world.Write("a", "new");
  world.Write("b", std::nullopt);
  EXPECT_EQ(world.Wait(world.Begin(0, ingest)).status, absl::OkStatus());
  EXPECT_EQ(world.All(), (Rows{{"a", "new"}, {"c", "restored"}, {"other", "1"}}));
  world.RunFor(seconds(6));
  EXPECT_FALSE(world.Wait(world.Begin(0, ingest)).status.ok());
}

}  // namespace
}  // namespace flotilla
