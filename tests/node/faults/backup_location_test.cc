// What backups and prunes do when the location is not as they left it.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <optional>
#include <string>
#include <vector>

#include "archive/catalog_reader.h"
#include "archive/claim.h"
#include "archive/prune.h"
#include "tests/node/faults/backup_world.h"

namespace flotilla {
namespace {

class BackupLocationTest : public testing::Test {
 protected:
  ~BackupLocationTest() override { process_.Stop(); }

  template <class T>
  void Start(Task<T> task, std::optional<T>* result, Duration delay = {}) {
    strand_->After(delay, [this, task = std::move(task), result]() mutable {
      scope_.Spawn(archive::RunInto<T>(std::move(task),
                                       [result](T value) { result->emplace(std::move(value)); }));
    });
  }
  template <class T>
  T Finish(Task<T> task) {
    std::optional<T> result;
    Start(std::move(task), &result);
    CHECK(world_.Await([&] { return result.has_value(); }));
    return *std::move(result);
  }
  std::map<std::string, std::string>::iterator FirstIn(const char* folder) {
    const auto file = world_.objects().lower_bound(folder);
    CHECK(file != world_.objects().end() && file->first.starts_with(folder));
    return file;
  }
  void InterruptBackupAfter(std::uint64_t rows) {
    const auto run = world_.StartBackup({.location = {}, .bytes_per_second = 2048});
    ASSERT_TRUE(world_.Await([&] { return run->progress.rows > rows; }));
    run->interrupt();
    EXPECT_EQ(ReasonOf(world_.End(run)), Reason::kCancelled);
  }
  Status Prune(Timestamp keep_from) {
    return Finish(archive::PruneArchive(store_.get(), {.keep_from = keep_from})).status();
  }

  BackupWorld world_{1};
  const std::shared_ptr<archive::ObjectStore> store_ = world_.cluster().bucket().Open();
  sim::SimProcess process_{&world_.loop(), 900};
  const std::unique_ptr<Strand> strand_ = process_.NewStrand("operator");
  TaskScope scope_{strand_.get()};
};

TEST_F(BackupLocationTest, ResumingNeedsEveryFileOfTheEarlierAttempts) {
  const auto rows = world_.Fill(150);
  for (const char* folder : {archive::kProgressFolder, archive::kDataFolder}) {
    world_.objects().clear();
    InterruptBackupAfter(40);
    InterruptBackupAfter(40);
    world_.objects().erase(FirstIn(folder));
    world_.BackUp();
    EXPECT_TRUE(world_.Restored() == rows) << folder;
  }
}

TEST_F(BackupLocationTest, ABackupReadsAllOfItsBaseUnlessItIsQuick) {
  const auto rows = world_.Fill(150);
  world_.BackUp();
  FirstIn(archive::kDataFolder)->second[10] ^= 1;
  EXPECT_TRUE(world_.BackUp({.location = {}, .quick = true}).incremental);
  EXPECT_FALSE(world_.BackUp().incremental);
  EXPECT_TRUE(world_.Restored() == rows);
}

TEST(RestoreTest, AWriteThatMayHaveTakenEffectIsReportedAsSuch) {
  BackupWorld world;
  world.Fill(150);
  world.Change(0, AlterKeyspaceCall{.name = "default", .replicas = 1});
  world.BackUp();
  const auto run = world.StartRestore({.location = {}, .keyspace = "default", .into = "copy"}, 1);
  ASSERT_TRUE(world.Await([&] { return run->progress.rows > 20; }));
  const int host = world.AwaitLeader(-1, kFirstDataGroup.Next());
  ASSERT_NE(host, 1);
  world.CutOff(host);
  EXPECT_EQ(ReasonOf(world.End(run)), Reason::kOutcomeUnknown) << *run->end;
}

TEST_F(BackupLocationTest, AContinuousBackupReplacesADamagedBase) {
  const auto rows = world_.Fill(3);
  world_.BackUp({.location = {}, .every = std::chrono::seconds(1)});
  world_.RunFor(std::chrono::seconds(5));
  FirstIn(archive::kDataFolder)->second[10] ^= 1;
  world_.RunFor(std::chrono::seconds(3));
  EXPECT_EQ(world_.Restored(), rows);
  world_.objects().erase(std::prev(world_.objects().end(), 2));
  world_.RunFor(std::chrono::seconds(3));
  EXPECT_EQ(world_.Restored(), rows);
}

TEST_F(BackupLocationTest, AFullBackupLeavesNoGap) {
  const auto rows = world_.Fill(100);
  const Timestamp first = world_.BackUp().timestamp;
  world_.Write("key001", std::nullopt);
  world_.Write("key002", "new");
  EXPECT_FALSE(world_.BackUp({.location = {}, .full = true}).incremental);
  EXPECT_TRUE(world_.Restored(first + 1) == rows);
  EXPECT_TRUE(world_.Restored() == world_.All());
}

TEST_F(BackupLocationTest, ARestoreFromALongSeriesReadsFewManifests) {
  world_.BackUp({.location = {}, .every = std::chrono::seconds(1)});
  std::vector<Timestamp> times;
  for (int i = 0; i < 300; ++i, world_.RunFor(std::chrono::seconds(1))) {
    times.push_back(world_.Write("key", std::to_string(i)));
  }
  world_.RunFor(std::chrono::seconds(2));
  for (const Timestamp at : times) {
    const auto catalog = Finish(archive::ReadCatalogFor(store_.get(), {}, at));
    ASSERT_LE(catalog.value().backups.size(), 80);
    ASSERT_EQ(catalog->Resolve("", at).status(), absl::OkStatus());
  }
  EXPECT_EQ(world_.Restored(times[250]).at("key"), "250");
}

TEST_F(BackupLocationTest, SoDoesOneFromALongSeriesOfOneKeyspace) {
  world_.BackUp({.location = {}, .keyspaces = {"default"}});
  world_.BackUp({.location = {}, .keyspaces = {"default"}, .every = std::chrono::seconds(1)});
  world_.RunFor(std::chrono::seconds(200));
  EXPECT_LE(Finish(archive::ReadCatalogFor(store_.get(), {}, {})).value().backups.size(), 80);
}

// The simulation is deterministic, so two worlds are copies of one cluster.
TEST_F(BackupLocationTest, AChainFollowsOneHistory) {
  BackupWorld abandoned(1);
  BackupWorld rolled_back(1);
  for (BackupWorld* const world : {&abandoned, &rolled_back}) {
    world->Write("k", "shared");
    world->BackUp();
  }
  abandoned.Write("k", "abandoned");
  abandoned.BackUp();
  rolled_back.RunFor(std::chrono::seconds(10));
  rolled_back.objects() = abandoned.objects();
  rolled_back.BackUp();
  EXPECT_EQ(rolled_back.Restored().at("k"), "shared");
}

TEST_F(BackupLocationTest, ManyOtherJobsDoNotEndAChain) {
  world_.BackUp();
  const auto location = std::exchange(world_.objects(), {});
  for (int i = 0; i < 210; ++i) world_.BackUp();
  world_.objects() = location;
  EXPECT_TRUE(world_.BackUp().incremental);
}

TEST_F(BackupLocationTest, ExactlyOneClusterClaimsIt) {
  for (int round = 0; round < 50; ++round) {
    world_.objects().clear();
    std::optional<StatusOr<archive::Marker>> first;
    std::optional<StatusOr<archive::Marker>> second;
    Start(archive::ClaimLocation(store_.get(), {1, 1}), &first, std::chrono::milliseconds(round));
    Start(archive::ClaimLocation(store_.get(), {2, 2}), &second, std::chrono::milliseconds(25));
    ASSERT_TRUE(world_.Await([&] { return first && second; }));
    EXPECT_THAT((std::vector{ReasonOf(first->status()), ReasonOf(second->status())}),
                testing::UnorderedElementsAre(Reason::kNone, Reason::kWrongCluster));
    EXPECT_EQ(world_.objects().size(), 1);
  }
}

TEST_F(BackupLocationTest, OverlappingPrunesKeepTheNewestBackup) {
  std::vector<Timestamp> backups;
  for (int i = 1; i <= 3; ++i) {
    world_.Fill(2 * i);
    backups.push_back(world_.BackUp().timestamp);
  }
  const auto location = world_.objects();
  for (int round = 0; round < 30; ++round) {
    world_.objects() = location;
    std::optional<StatusOr<archive::PruneReport>> other;
    Start(archive::PruneArchive(store_.get(), {.keep_from = backups[2]}), &other,
          std::chrono::milliseconds(2 * round));
    Prune(backups[1 + round % 2]).IgnoreError();
    ASSERT_TRUE(world_.Await([&] { return other.has_value(); }));
    ASSERT_EQ(world_.Restored(), world_.All()) << round;
  }
}

TEST_F(BackupLocationTest, APruneRemovesNothingInFavourOfADamagedBackup) {
  world_.Fill(3);
  world_.BackUp();
  ASSERT_TRUE(world_.Change(0, CreateKeyspaceCall{{.name = "other"}}).status.ok());
  const Timestamp selective = world_.BackUp({.location = {}, .keyspaces = {"other"}}).timestamp;
  const Timestamp second = world_.BackUp({.location = {}, .full = true}).timestamp;
  std::prev(FirstIn(archive::kManifestFolder))->second[10] ^= 1;
  const auto location = world_.objects();
  EXPECT_EQ(ReasonOf(Prune(selective)), Reason::kBackupDamaged);
  EXPECT_EQ(ReasonOf(Prune(second)), Reason::kBackupDamaged);
  EXPECT_TRUE(world_.objects() == location);
}

TEST(BackupLocation, ABackupThatBeginsBeforeTheClusterClaimsItForThatCluster) {
  BackupWorld world(BackupWorld::NotStarted{});
  ASSERT_TRUE(world.cluster().Start(0));
  const auto early = world.StartBackup();
  world.RunFor(std::chrono::milliseconds(100));
  ASSERT_TRUE(world.cluster().Start(1) && world.cluster().Start(2));
  ASSERT_EQ(world.End(early), absl::OkStatus());
  const auto rows = world.Fill(3);
  world.BackUp();
  EXPECT_EQ(world.Restored(), rows);
}

}  // namespace
}  // namespace flotilla
