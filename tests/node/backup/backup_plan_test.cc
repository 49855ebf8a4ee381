#include "node/backup/backup_plan.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "kv/format/key_codec.h"
#include "shard/directory/codec.h"
#include "tests/archive/catalog_testing.h"

namespace flotilla {
namespace {

// The keyspace has two shards, and the location has its backup of time 10.
class BackupPlanTest : public ::testing::Test {
 protected:
  BackupPlanTest() {
    keyspace_.id = kv::KeyspaceId(7);
    keyspace_.name = "k";
    const std::string bounds[] = {kv::KeyspaceStart(keyspace_.id), kv::EncodeKey(keyspace_.id, "m"),
                                  kv::KeyspaceEnd(keyspace_.id)};
    for (const int i : {0, 1}) {
      const DirectoryRow row = ShardDescriptor{.group = GroupId(2 + i),
                                               .keyspace = keyspace_.id,
                                               .start = bounds[i],
                                               .end = bounds[i + 1],
                                               .epoch = Epoch(1),
                                               .voters = {NodeId(1)},
                                               .learners = {}};
      EXPECT_TRUE(image_.Apply({{RowKey(row), EncodeRow(row)}}, image_.version() + 1).ok());
    }
    archive::AddToBackup(catalog_, 10, "k", 7);
  }

  KeyspaceBackupPlan Plan(const BackupBasis& basis) const {
    return PlanKeyspaceBackup(image_, keyspace_, basis, Timestamp(50));
  }
  BackupBasis Basis(const std::set<Timestamp>& known = {Timestamp(10)}) const {
    return {catalog_, {}, known, {}};
  }

  KeyspaceDescriptor keyspace_;
  DirectoryImage image_;
  archive::Catalog catalog_;
};

TEST_F(BackupPlanTest, AnIncrementalBackupReadsEachShardSinceItsParent) {
  const KeyspaceBackupPlan plan = Plan(Basis());
  EXPECT_EQ(plan.entry.parent(), 10u);
  EXPECT_EQ(plan.entry.restorable_from(), 10u);
  EXPECT_THAT(plan.entry.split_keys(), ::testing::ElementsAre("m"));
  ASSERT_EQ(plan.spans.size(), 2u);
  EXPECT_EQ(plan.spans[0].end, plan.spans[1].start);
  for (const kv::ExportRequest& span : plan.spans) EXPECT_EQ(span.since, Timestamp(10));
}

TEST_F(BackupPlanTest, ABackupOfAnAbandonedHistoryIsNoParent) {
  const KeyspaceBackupPlan plan = Plan(Basis(/*known=*/{Timestamp(4)}));
  EXPECT_EQ(plan.entry.parent(), 0u);
  EXPECT_EQ(plan.entry.restorable_from(), 50u);
}

TEST_F(BackupPlanTest, ABackupFromBeforeARecoveryIsNoParent) {
  BackupBasis basis = Basis();
  basis.ForgetBefore(Timestamp(20));
  EXPECT_EQ(Plan(basis).entry.parent(), 0u);
}

TEST_F(BackupPlanTest, ARestoredKeyspaceGetsAFullBackup) {
  keyspace_.restored_at = Timestamp(20);
  const KeyspaceBackupPlan plan = Plan(Basis());
  EXPECT_EQ(plan.entry.parent(), 0u);
  EXPECT_EQ(plan.entry.restorable_from(), 20u);
}

TEST_F(BackupPlanTest, AnotherKeyspaceOfThatNameIsNoParent) {
  archive::AddToBackup(catalog_, 20, "k", 6);
  EXPECT_EQ(Plan(Basis({Timestamp(10), Timestamp(20)})).entry.parent(), 0u);
}

}  // namespace
}  // namespace flotilla
