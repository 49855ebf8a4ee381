#include "kv/engine/store_directory.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "kv/engine/file_ops.h"
#include "tests/kv/store_parts.h"

namespace flotilla::kv {
namespace {

class StoreDirectoryTest : public testing::Test {
 protected:
  StoreDirectoryTest() { EXPECT_TRUE(directory_.Create().ok()); }

  void Make(const std::string& name, const std::string& content = "") {
    ASSERT_TRUE(disk_.env.CreateDir("/g/" + name).ok());
    ASSERT_TRUE(WriteSyncedFile(disk_.env, "/g/" + name + "/file", content).ok());
  }
  // The content of db/, which must be the only entry.
  std::string OnlyDatabase() {
    std::vector<std::string> names;
    EXPECT_TRUE(ListDirectory(disk_.env, "/g", names).ok());
    EXPECT_EQ(names, std::vector<std::string>{"db"});
    std::string content;
    EXPECT_TRUE(rocksdb::ReadFileToString(&disk_.env, "/g/db/file", &content).ok());
    return content;
  }

  InlineDisk disk_;
  StoreDirectory directory_{disk_.env, "/g"};
};

TEST_F(StoreDirectoryTest, AnInstallIsUndoneWhileTheOldDatabaseIsInPlace) {
  Make("db", "old");
  for (const char* name : {"db.new", "incoming", "taking", "child", "child/db"}) Make(name);
  ASSERT_TRUE(directory_.FinishInterruptedInstall().ok());
  EXPECT_EQ(OnlyDatabase(), "old");
}

TEST_F(StoreDirectoryTest, AnInstallIsCompletedOnceTheOldDatabaseHasMoved) {
  Make("db.old", "old");
  Make("db.new", "new");
  ASSERT_TRUE(directory_.FinishInterruptedInstall().ok());
  EXPECT_EQ(OnlyDatabase(), "new");
}

TEST_F(StoreDirectoryTest, AFailedInstallCanBeRepeated) {
  Make("db", "old");
  Make("incoming", "new");
  EXPECT_TRUE(*directory_.StageSnapshot("/g/incoming"));
  disk_.files->AddFault({.operation = sim::DiskOperation::kRename, .skip = 1});
  EXPECT_FALSE(directory_.ActivateSnapshot().ok());
  EXPECT_TRUE(*directory_.StageSnapshot("/g/incoming"));
  EXPECT_TRUE(directory_.ActivateSnapshot().ok());
  EXPECT_FALSE(*directory_.StageSnapshot("/g/incoming"));
  EXPECT_TRUE(directory_.RemoveReplacedDatabase().ok());
  EXPECT_EQ(OnlyDatabase(), "new");
}

TEST_F(StoreDirectoryTest, TheBaseReplacesTheDatabaseOnce) {
  Make("db", "uncommitted");
  Make("base", "committed");
  ASSERT_TRUE(directory_.RestoreBase().ok());
  ASSERT_TRUE(directory_.RestoreBase().ok());
  EXPECT_EQ(OnlyDatabase(), "committed");
}

}  // namespace
}  // namespace flotilla::kv
