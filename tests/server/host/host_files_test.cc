#include "server/host/host_files.h"

#include <gtest/gtest.h>
#include <rocksdb/file_system.h>
#include <sys/statvfs.h>

#include <cstdint>

namespace flotilla {
namespace {

// RocksDB's own figure differs only for root, on a file system with reserved blocks.
TEST(HostFiles, FreeSpaceExcludesReservedBlocks) {
  const auto env = NewHostEnv(std::make_shared<spdlog::logger>("test"));
  rocksdb::FileSystem& files = *env->GetFileSystem();
  const std::string path = ::testing::TempDir();
  std::uint64_t bytes = 0;
  ASSERT_TRUE(files.GetFreeSpace(path, {}, &bytes, nullptr).ok());
  struct statvfs disk = {};
  ASSERT_EQ(statvfs(path.c_str(), &disk), 0);
  constexpr double kConcurrentWriteBytes = 256 << 20;
  EXPECT_NEAR(static_cast<double>(bytes), static_cast<double>(disk.f_bavail * disk.f_frsize),
              kConcurrentWriteBytes);
  EXPECT_FALSE(files.GetFreeSpace(path + "/no/such/directory", {}, &bytes, nullptr).ok());
}

}  // namespace
}  // namespace flotilla
