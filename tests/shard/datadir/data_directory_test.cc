#include "shard/datadir/data_directory.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <rocksdb/file_system.h>

#include <cerrno>
#include <cstring>
#include <filesystem>

namespace flotilla {
namespace {

using testing::AllOf;
using testing::HasSubstr;
using testing::Not;

// A disk on which LOCK cannot be opened, for this reason; 0: it can.
class Disk final : public rocksdb::FileSystemWrapper {
 public:
  explicit Disk(int error) : FileSystemWrapper(rocksdb::FileSystem::Default()), error_(error) {}

  static const char* kClassName() { return "Disk"; }
  const char* Name() const override { return kClassName(); }

  rocksdb::IOStatus LockFile(const std::string& path, const rocksdb::IOOptions& options,
                             rocksdb::FileLock** lock, rocksdb::IODebugContext* debug) override {
    if (error_ == 0) return target()->LockFile(path, options, lock, debug);
    return rocksdb::IOStatus::IOError("While open a file for lock: " + path, std::strerror(error_));
  }

 private:
  const int error_;
};

class DataDirectoryTest : public ::testing::Test {
 protected:
  ~DataDirectoryTest() override { std::filesystem::remove_all(path_); }

  StatusOr<std::unique_ptr<DataDirectory>> Open(int error = 0) const {
    return DataDirectory::Open(std::make_shared<Disk>(error), path_);
  }

  const std::string path_ = std::filesystem::path(::testing::TempDir()) / "flotilla-data-directory";
};

TEST_F(DataDirectoryTest, OneThatIsInUseSaysSo) {
  const auto first = Open();
  ASSERT_TRUE(first.ok()) << first.status();
  const auto second = Open();
  EXPECT_EQ(ReasonOf(second.status()), Reason::kBadRequest);
  EXPECT_THAT(std::string(MessageOf(second.status())), HasSubstr("another kvd may be running"));
}

TEST_F(DataDirectoryTest, OneThatMayNotBeWrittenSaysSoAndWhoWouldLikeTo) {
  for (const int error : {EACCES, EROFS}) {
    const auto opened = Open(error);
    EXPECT_EQ(ReasonOf(opened.status()), Reason::kBadRequest);
    EXPECT_THAT(std::string(MessageOf(opened.status())),
                AllOf(HasSubstr("not writable by uid"), Not(HasSubstr("another kvd"))));
  }
}

}  // namespace
}  // namespace flotilla
