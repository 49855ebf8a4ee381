#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <fstream>
#include <functional>

#include "tests/archive/storage/store_testing.h"

// If set, runs before each fsync() and returns an errno value to inject, or zero.
static std::function<int()> before_fsync;

extern "C" int fsync(int descriptor) {
  if (const int error = before_fsync ? before_fsync() : 0) {
    errno = error;
    return -1;
  }
  return static_cast<int>(syscall(SYS_fsync, descriptor));
}

namespace flotilla::storage {
namespace {

namespace fs = std::filesystem;

class DirectoryStoreTest : public StoreTest {
 protected:
  void SetUp() override { store_ = OpenDirectoryStore(root_ / "", &executor_).value(); }
  void TearDown() override {
    executor_.Stop();
    before_fsync = nullptr;
  }

  std::vector<std::string> Files() const {
    std::vector<std::string> files;
    for (const fs::path& path : fs::recursive_directory_iterator(root_)) {
      files.push_back(path.lexically_relative(root_));
    }
    return files;
  }

  const fs::path root_ = scratch_ / "parent/store";
};

TEST_F(DirectoryStoreTest, CreatesPrivateFilesOnlyOnPut) {
  EXPECT_TRUE(List("").ok());
  EXPECT_EQ(Delete("a/b"), Status());
  EXPECT_TRUE(fs::is_empty(scratch_));
  int syncs = 0;
  before_fsync = [&syncs] { return ++syncs, 0; };
  ASSERT_EQ(Put("a/b", "x"), Status());
  EXPECT_EQ(syncs, 5);  // the parents of three new folders, the file and its folder
  EXPECT_EQ(fs::status(root_).permissions(), fs::perms(0700));
  EXPECT_EQ(fs::status(root_ / "a").permissions(), fs::perms(0700));
  EXPECT_EQ(fs::status(root_ / "a/b").permissions(), fs::perms(0600));
}

TEST_F(DirectoryStoreTest, DeleteRemovesEmptyFoldersButNotTheRoot) {
  ASSERT_EQ(Put("a/b/c", "x"), Status());
  ASSERT_EQ(Put("a/d", "x"), Status());
  EXPECT_EQ(Delete("a/b/c"), Status());
  EXPECT_THAT(Files(), testing::ElementsAre("a", "a/d"));
  EXPECT_EQ(Delete("a/d"), Status());
  EXPECT_THAT(Files(), testing::IsEmpty());
}

TEST_F(DirectoryStoreTest, AFailedPutChangesNothing) {
  ASSERT_EQ(Put("a", "old"), Status());
  for (const int error : {ENOSPC, EDQUOT, EIO}) {
    before_fsync = [error] { return error; };
    const Reason reason = error == EIO ? Reason::kDestinationUnavailable : Reason::kDestinationFull;
    EXPECT_THAT(Put("a", "new"), FailsWith(reason, root_.native()));
    EXPECT_THAT(Put("b/c", "new"), FailsWith(reason, root_.native()));
    EXPECT_THAT(Files(), testing::ElementsAre("a"));
    EXPECT_EQ(Get("a").value().view(), "old");
  }
}

TEST_F(DirectoryStoreTest, CancelDoesNotWaitForTheDisk) {
  ASSERT_EQ(Put("a", "old"), Status());
  std::promise<void> entered;
  std::promise<void> released;
  before_fsync = [&] {
    entered.set_value();
    released.get_future().wait();
    return 0;
  };
  std::future<Status> put;
  store_->Put("a", Bytes("new"), Into(put));
  entered.get_future().wait();
  store_->Cancel();
  EXPECT_EQ(ReasonOf(put.get()), Reason::kCancelled);
  released.set_value();
  SetUp();
  EXPECT_EQ(Get("a").value().view(), "old");
}

TEST_F(DirectoryStoreTest, ListsForeignFilesAndClearsStaleTemporaries) {
  fs::create_directories(root_);
  for (const char* name : {".flotilla-tmp-fresh", ".flotilla-tmp-stale", ".hidden", "my notes"}) {
    std::ofstream(root_ / name) << "x";
  }
  for (const char* name : {".flotilla-tmp-stale", ".hidden"}) {
    fs::last_write_time(root_ / name, fs::file_time_type::clock::now() - std::chrono::hours(2));
  }
  EXPECT_THAT(Listed(""), testing::ElementsAre(".hidden:1", "my notes:1"));
  EXPECT_THAT(Files(), testing::UnorderedElementsAre(".flotilla-tmp-fresh", ".hidden", "my notes"));
}

TEST_F(DirectoryStoreTest, ReadsOnlyRegularFilesOfBoundedSize) {
  ASSERT_EQ(Put("a/large", ""), Status());
  fs::resize_file(root_ / "a/large", archive::kObjectBytesMax + 1);
  ASSERT_EQ(mkfifo((root_ / "pipe").c_str(), 0600), 0);
  EXPECT_EQ(ReasonOf(Get("a/large").status()), Reason::kBackupDamaged);
  EXPECT_EQ(ReasonOf(Get("a").status()), Reason::kBackupNotFound);
  EXPECT_EQ(ReasonOf(Get("pipe").status()), Reason::kBackupNotFound);
}

TEST_F(DirectoryStoreTest, RefusesUrlsAndFiles) {
  const std::string file = scratch_ / "file";
  std::ofstream(file) << "x";
  for (const std::string& path :
       std::vector<std::string>{"", "gs://a/b", "file:///a", "s3:/a/b", file, file + "/a"}) {
    EXPECT_EQ(ReasonOf(OpenDirectoryStore(path, &executor_).status()), Reason::kBadRequest) << path;
  }
  EXPECT_TRUE(OpenDirectoryStore("backup-12:30", &executor_).ok());
}

}  // namespace
}  // namespace flotilla::storage
