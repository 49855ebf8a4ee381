#include "server/host/host_limits.h"

#include <gtest/gtest.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>
#include <string>

#include "server/config/config.h"

namespace flotilla {
namespace {

constexpr std::uint64_t kHostMiB = 1 << 20;

// A machine with 64 GiB and 32 CPUs, whose /proc and /sys are in a temporary directory.
class CgroupTest : public ::testing::Test {
 protected:
  void TearDown() override { std::filesystem::remove_all(root); }

  void Put(const std::string& path, const std::string& text) const {
    std::filesystem::create_directories(std::filesystem::path(root + path).parent_path());
    std::ofstream(root + path) << text << "\n";
  }
  void ExpectLimits(std::uint64_t mebibytes, std::uint32_t cpus) const {
    const HostLimits limits = ApplyCgroupLimits({65536 * kHostMiB, 32}, root);
    EXPECT_EQ(limits.memory_bytes, mebibytes * kHostMiB);
    EXPECT_EQ(limits.cpus, cpus);
  }
  static std::string MiB(std::uint64_t count) { return std::to_string(count * kHostMiB); }

  const std::string root = ::testing::TempDir() + "cgroup-" + std::to_string(getpid());
};

TEST_F(CgroupTest, NoFilesMeanNoLimits) { ExpectLimits(65536, 32); }

TEST_F(CgroupTest, Version2TakesTheLowestLimitOfAServiceAndItsSlices) {
  Put("/proc/self/mountinfo", "35 24 0:30 / /sys/fs/cgroup rw shared:9 - cgroup2 cgroup2 rw");
  Put("/proc/self/cgroup", "0::/db.slice/flotilla.service");
  Put("/sys/fs/cgroup/other.slice/memory.max", MiB(1));
  Put("/sys/fs/cgroup/db.slice/flotilla.service/memory.max", "max");
  Put("/sys/fs/cgroup/db.slice/flotilla.service/cpu.max", "max 100000");
  ExpectLimits(65536, 32);
  Put("/sys/fs/cgroup/db.slice/memory.max", MiB(2048));
  Put("/sys/fs/cgroup/db.slice/cpu.max", "250000 100000");
  ExpectLimits(2048, 3);
  Put("/sys/fs/cgroup/db.slice/flotilla.service/memory.high", MiB(512));
  Put("/sys/fs/cgroup/db.slice/flotilla.service/cpu.max", "5000 100000");
  ExpectLimits(512, 1);
}

TEST_F(CgroupTest, Version2InAContainerWithItsOwnNamespace) {
  Put("/proc/self/mountinfo", "35 24 0:30 / /my\\040groups ro - cgroup2 cgroup rw");
  Put("/proc/self/cgroup", "0::/");
  Put("/my groups/memory.max", MiB(300));
  ExpectLimits(300, 32);
}

TEST_F(CgroupTest, Version1HasAHierarchyForEachController) {
  Put("/proc/self/mountinfo",
      "40 36 0:36 / /cg/memory rw - cgroup cgroup rw,memory\n"
      "41 36 0:37 / /cg/cpu,cpuacct rw - cgroup cgroup rw,cpu,cpuacct");
  Put("/proc/self/cgroup", "5:cpuset:/c\n4:memory:/a/b\n2:cpu,cpuacct:/c/d\n0::/");
  Put("/cg/memory/a/b/memory.limit_in_bytes", "9223372036854771712");
  Put("/cg/memory/a/memory.limit_in_bytes", MiB(1024));
  Put("/cg/memory/c/memory.limit_in_bytes", MiB(1));
  Put("/cg/cpu,cpuacct/c/d/cpu.cfs_quota_us", "-1");
  Put("/cg/cpu,cpuacct/c/d/cpu.cfs_period_us", "100000");
  Put("/cg/cpu,cpuacct/c/cpu.cfs_quota_us", "200000");
  Put("/cg/cpu,cpuacct/c/cpu.cfs_period_us", "50000");
  ExpectLimits(1024, 4);
}

TEST_F(CgroupTest, Version1InAContainerThatSeesOnlyItsOwnGroup) {
  Put("/proc/self/mountinfo", "40 36 0:36 /pods/a /cg/memory ro - cgroup cgroup rw,memory");
  Put("/proc/self/cgroup", "4:memory:/pods/a");
  Put("/cg/memory/memory.limit_in_bytes", MiB(4096));
  ExpectLimits(4096, 32);
  Put("/cg/memory/memory.stat", "cache 5\nhierarchical_memory_limit " + MiB(700));
  ExpectLimits(700, 32);
}

NodeOptions DefaultSizes() {
  const Config config = LoadConfig({"--bootstrap-expect", "1"}, {}, "").config;
  NodeOptions options;
  options.block_cache_bytes = config.storage.block_cache;
  options.store.memtable_bytes = config.storage.memtable;
  options.log.cache_bytes = config.storage.wal_cache;
  return options;
}

TEST(FitToMemory, ShrinksDefaultsOnASmallHostOnly) {
  NodeOptions small = DefaultSizes();
  FitToMemory(256 * kHostMiB, small);
  EXPECT_EQ(small.block_cache_bytes, 64 * kHostMiB);
  EXPECT_EQ(small.store.memtable_bytes, 8 * kHostMiB);
  EXPECT_EQ(small.log.cache_bytes, 8 * kHostMiB);
  EXPECT_EQ(small.store.changed_value_bytes, 2 * kHostMiB);
  EXPECT_EQ(small.admitted_bytes_max, 96 * kHostMiB);

  NodeOptions large = DefaultSizes();
  FitToMemory(16384 * kHostMiB, large);
  EXPECT_EQ(large.block_cache_bytes, 2048 * kHostMiB);
  EXPECT_EQ(large.store.changed_value_bytes, 32 * kHostMiB);
  EXPECT_EQ(large.admitted_bytes_max, DefaultSizes().admitted_bytes_max);
}

TEST(FitToMemory, KeepsWhatTheUserChose) {
  NodeOptions options = DefaultSizes();
  options.block_cache_bytes = options.store.memtable_bytes = 200 * kHostMiB;
  FitToMemory(256 * kHostMiB, options);
  EXPECT_EQ(options.block_cache_bytes, 200 * kHostMiB);
  EXPECT_EQ(options.store.memtable_bytes, 200 * kHostMiB);
}

TEST(AutoSizes, GrowWithTheThreadsAsFarAsMemoryAllows) {
  EXPECT_EQ(AutoWriteBuffer(2, 256 * kHostMiB, 64 * kHostMiB), 32 * kHostMiB);
  EXPECT_EQ(AutoWriteBuffer(2, 16384 * kHostMiB, 2048 * kHostMiB), 256 * kHostMiB);
  EXPECT_EQ(AutoWriteBuffer(32, 65536 * kHostMiB, 8192 * kHostMiB), 2048 * kHostMiB);
  EXPECT_EQ(AutoWriteBuffer(32, 8192 * kHostMiB, 1024 * kHostMiB), 512 * kHostMiB);
  EXPECT_EQ(AutoCompactionRate(2), 256 * kHostMiB);
  EXPECT_EQ(AutoCompactionRate(32), 2048 * kHostMiB);
}

TEST(AutoSizes, AreTheDefaultAndGiveWayToANumber) {
  const StorageConfig storage =
      LoadConfig({"--bootstrap-expect", "1", "--write-buffer", "256MiB"}, {}, "").config.storage;
  EXPECT_EQ(storage.write_buffer, 256 * kHostMiB);
  EXPECT_EQ(storage.compaction_rate, std::nullopt);
}

TEST(CapacityOfHost, MemoryLimitsReplicas) {
  const ReplicaCapacity capacity = CapacityOfHost(32 * kHostMiB);
  EXPECT_EQ(capacity.replicas_max, 16u);
  EXPECT_TRUE(capacity.check_room(23, 0).ok());
  EXPECT_EQ(ReasonOf(capacity.check_room(23, 1)), Reason::kOverloaded);
}

}  // namespace
}  // namespace flotilla
