#include "archive/catalog.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "tests/archive/catalog_testing.h"

namespace flotilla::archive {
namespace {

// The chunks that a restore reads, or the reason of its refusal.
std::string ChunksFor(const Catalog& catalog, const std::string& name, std::uint64_t at) {
  const StatusOr<RestoreSource> source = catalog.Resolve(name, Timestamp(at));
  if (!source.ok()) return std::string(InfoOf(ReasonOf(source.status())).name);
  std::string chunks;
  for (const KeyspaceSource& keyspace : source->keyspaces) {
    for (const Run* const run : keyspace.runs) chunks += run->chunks(0).name() + " ";
  }
  return chunks;
}

Catalog ChainOfThree() {
  Catalog catalog;
  AddToBackup(catalog, 10, "a", 5);
  AddToBackup(catalog, 20, "a", 5, /*parent=*/10);
  AddToBackup(catalog, 30, "a", 5, /*parent=*/20);
  return catalog;
}

TEST(Catalog, ATimeNeedsTheNextBackupAndItsAncestors) {
  const Catalog catalog = ChainOfThree();
  EXPECT_EQ(ChunksFor(catalog, "", 0), "30 20 10 ");
  EXPECT_EQ(ChunksFor(catalog, "a", 15), "20 10 ");
  EXPECT_EQ(ChunksFor(catalog, "a", 10), "10 ");
  for (const std::uint64_t outside : {9, 31})
    EXPECT_EQ(ChunksFor(catalog, "a", outside), "BACKUP_NOT_FOUND");
  EXPECT_EQ(ChunksFor(catalog, "b", 0), "BACKUP_NOT_FOUND");
}

TEST(Catalog, AMissingOrUnreadableManifestSpoilsOnlyWhatBuildsOnIt) {
  Catalog catalog = ChainOfThree();
  catalog.backups.at(Timestamp(20)) = DamagedFile("20", "is cut off");
  EXPECT_EQ(ChunksFor(catalog, "a", 30), "BACKUP_DAMAGED");
  EXPECT_EQ(ChunksFor(catalog, "a", 10), "10 ");
  catalog.backups.erase(Timestamp(20));
  EXPECT_EQ(ChunksFor(catalog, "a", 30), "BACKUP_DAMAGED");
}

TEST(Catalog, ALaterKeyspaceDoesNotStandInForAnEarlierOneOfItsName) {
  Catalog catalog = ChainOfThree();
  AddToBackup(catalog, 40, "a", 6).set_restorable_from(30);
  EXPECT_EQ(ChunksFor(catalog, "a", 35), "BACKUP_NOT_FOUND");
  EXPECT_EQ(ChunksFor(catalog, "a", 40), "40 ");
}

TEST(Catalog, AWholeRestoreDoesNotSilentlyLeaveAKeyspaceOut) {
  Catalog catalog = ChainOfThree();
  AddToBackup(catalog, 40, "b", 6);
  catalog.backups.at(Timestamp(40))->set_selective(true);
  EXPECT_EQ(ChunksFor(catalog, "", 0), "BACKUP_NOT_FOUND");
  EXPECT_THAT(catalog.Resolve("", Timestamp(40))->notices,
              ::testing::ElementsAre(::testing::HasSubstr("keyspace a is left out")));
}

TEST(Catalog, ATimeThatTheClusterSkippedIsRefused) {
  Catalog catalog = ChainOfThree();
  auto& gap = *catalog.backups.at(Timestamp(30))->add_gaps();
  gap.set_start_timestamp(22);
  gap.set_end_timestamp(25);
  EXPECT_EQ(ChunksFor(catalog, "a", 24), "BACKUP_NOT_FOUND");
  EXPECT_EQ(ChunksFor(catalog, "a", 25), "30 20 10 ");
}

}  // namespace
}  // namespace flotilla::archive
