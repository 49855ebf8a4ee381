#include "server/host/host_limits.h"

#include <fmt/format.h>
#include <sched.h>
#include <unistd.h>

#include <algorithm>
#include <fstream>
#include <sstream>
#include <string_view>
#include <vector>

#include "server/host/descriptors.h"

namespace flotilla {
namespace {

constexpr std::uint64_t kMebibyte = 1 << 20;
// The defaults of --memtable and --wal-cache.
constexpr std::uint64_t kDefaultMemtableBytes = 32 * kMebibyte;
constexpr std::uint64_t kDefaultWalCacheBytes = 64 * kMebibyte;
constexpr std::uint64_t kBlockCacheBytesWanted = 256 * kMebibyte;
// With less, the watches of a busy shard read their events from its tables.
constexpr std::uint64_t kChangedValueBytesMax = 32 * kMebibyte;
// A queue must admit the largest batch, with its envelope.
constexpr std::uint64_t kRequestQueueBytesMin = 96 * kMebibyte;

// An idle replica takes about 0.75 MiB and 8 descriptors, and one more descriptor per table file.
constexpr std::uint64_t kReplicaBytes = kMebibyte;
constexpr int kReplicaDescriptors = 16;
// Kept free for the next table files of each open replica.
constexpr int kReplicaGrowthDescriptors = 2;
// For the write-ahead log, the directory's replica, listeners and peers.
constexpr int kNodeDescriptors = 64;

struct CgroupMount {
  std::string root;  // the control group that appears at `point`
  std::string point;
  std::string type;
  std::string options;
};

bool ListContains(const std::string& list, const std::string& item) {
  return ("," + list + ",").find("," + item + ",") != std::string::npos;
}

// mountinfo writes a space or a backslash as three octal digits after a backslash.
std::string UnescapeMountPath(std::string_view path) {
  std::string plain;
  while (!path.empty()) {
    const bool escaped = path[0] == '\\' && path.size() >= 4;
    plain += escaped
                 ? static_cast<char>((path[1] - '0') * 64 + (path[2] - '0') * 8 + (path[3] - '0'))
                 : path[0];
    path.remove_prefix(escaped ? 4 : 1);
  }
  return plain;
}

std::vector<CgroupMount> ReadCgroupMounts(const std::string& root) {
  std::vector<CgroupMount> mounts;
  std::ifstream file(root + "/proc/self/mountinfo");
  for (std::string line; std::getline(file, line);) {
    std::istringstream fields(line);
    CgroupMount mount;
    std::string skipped;
    fields >> skipped >> skipped >> skipped >> mount.root >> mount.point;
    while (fields && skipped != "-") fields >> skipped;
    fields >> mount.type >> skipped >> mount.options;
    if (mount.type != "cgroup" && mount.type != "cgroup2") continue;
    mount.root = mount.root == "/" ? "" : UnescapeMountPath(mount.root);
    mount.point = root + UnescapeMountPath(mount.point);
    mounts.push_back(std::move(mount));
  }
  return mounts;
}

// "max" and -1 mean that there is no limit.
void ApplyLimitsOfGroup(const std::string& directory, HostLimits& limits) {
  const auto limit_memory = [&](std::istream& text) {
    std::int64_t bytes = 0;
    if (text >> bytes && bytes > 0) {
      limits.memory_bytes = std::min(limits.memory_bytes, static_cast<std::uint64_t>(bytes));
    }
  };
  const auto limit_cpus = [&](std::istream& quota_text, std::istream& period_text) {
    std::int64_t quota = 0;
    std::int64_t period = 0;
    if (quota_text >> quota && period_text >> period && quota > 0 && period > 0) {
      limits.cpus =
          static_cast<std::uint32_t>(std::min<std::int64_t>(limits.cpus, (quota - 1) / period + 1));
    }
  };
  for (const char* name : {"/memory.max", "/memory.high", "/memory.limit_in_bytes"}) {
    std::ifstream file(directory + name);
    limit_memory(file);
  }
  // Version 1 also reports the limit of ancestors that a container cannot see.
  std::ifstream statistics(directory + "/memory.stat");
  for (std::string word; statistics >> word;) {
    if (word == "hierarchical_memory_limit") limit_memory(statistics);
  }
  std::ifstream both(directory + "/cpu.max");
  limit_cpus(both, both);
  std::ifstream quota(directory + "/cpu.cfs_quota_us");
  std::ifstream period(directory + "/cpu.cfs_period_us");
  limit_cpus(quota, period);
}

void ApplyLimitsOfAncestors(const CgroupMount& mount, const std::string& group,
                            HostLimits& limits) {
  // A container may see its own group mounted under a name that it does not know it by.
  const bool visible = (group + "/").starts_with(mount.root + "/") && !group.starts_with("/..");
  std::string below = visible ? group.substr(mount.root.size()) : "";
  while (true) {
    ApplyLimitsOfGroup(mount.point + below, limits);
    const std::size_t slash = below.rfind('/');
    if (slash == std::string::npos) return;
    below.resize(slash);
  }
}

// Replicas must leave these free: the reserve, and some for connections.
int DescriptorsKeptFromReplicas(int limit) {
  return DescriptorReserve(limit) + std::clamp(limit / 16, 16, 1024);
}

}  // namespace

HostLimits ApplyCgroupLimits(HostLimits limits, const std::string& root) {
  const std::vector<CgroupMount> mounts = ReadCgroupMounts(root);
  std::ifstream file(root + "/proc/self/cgroup");
  // Each line is ID:CONTROLLERS:PATH. Version 2 has no controllers there.
  for (std::string id, controllers, group; std::getline(file, id, ':') &&
                                           std::getline(file, controllers, ':') &&
                                           std::getline(file, group);) {
    for (const CgroupMount& mount : mounts) {
      const auto shared = [&](const std::string& controller) {
        return ListContains(controllers, controller) && ListContains(mount.options, controller);
      };
      const bool matches =
          mount.type == "cgroup2" ? controllers.empty() : shared("memory") || shared("cpu");
      if (matches) ApplyLimitsOfAncestors(mount, group, limits);
    }
  }
  return limits;
}

HostLimits DetectHostLimits() {
  HostLimits machine;
  machine.memory_bytes = static_cast<std::uint64_t>(sysconf(_SC_PHYS_PAGES)) *
                         static_cast<std::uint64_t>(sysconf(_SC_PAGE_SIZE));
  cpu_set_t allowed;
  const std::int64_t cpus = sched_getaffinity(0, sizeof allowed, &allowed) == 0
                                ? CPU_COUNT(&allowed)
                                : sysconf(_SC_NPROCESSORS_ONLN);
  machine.cpus = static_cast<std::uint32_t>(std::max<std::int64_t>(cpus, 1));
  return ApplyCgroupLimits(machine);
}

void FitToMemory(std::uint64_t memory_bytes, NodeOptions& options) {
  if (options.block_cache_bytes == 0) {
    options.block_cache_bytes =
        std::max(memory_bytes / 8, std::min(memory_bytes / 4, kBlockCacheBytesWanted));
  }
  const auto fit = [](std::size_t& bytes, std::uint64_t default_bytes, std::uint64_t share) {
    if (bytes == default_bytes) bytes = std::clamp(share, kMebibyte, default_bytes);
  };
  fit(options.store.memtable_bytes, kDefaultMemtableBytes, memory_bytes / 32);
  fit(options.log.cache_bytes, kDefaultWalCacheBytes, memory_bytes / 32);
  options.store.changed_value_bytes = std::min(memory_bytes / 128, kChangedValueBytesMax);
  const std::uint64_t queue_bytes = std::max(memory_bytes / 8, kRequestQueueBytesMin);
  options.admitted_bytes_max = std::min(options.admitted_bytes_max, queue_bytes);
  options.log.pending_bytes_max = std::min(options.log.pending_bytes_max, queue_bytes);
}

std::optional<std::string> CacheSizeWarning(std::uint64_t memory_bytes,
                                            const NodeOptions& options) {
  // The write buffer is charged to the block cache.
  const std::uint64_t cache_bytes =
      std::max(options.block_cache_bytes, options.write_buffer_bytes) + options.log.cache_bytes;
  if (cache_bytes <= memory_bytes / 4 * 3) return std::nullopt;
  return fmt::format(
      "the caches may take {} of the {} MiB of memory that this process may use, and the kernel "
      "may then kill it: lower --block-cache, --write-buffer or --wal-cache",
      cache_bytes >> 20, memory_bytes >> 20);
}

std::uint64_t AutoWriteBuffer(std::uint32_t threads, std::uint64_t memory_bytes,
                              std::uint64_t block_cache_bytes) {
  // Each thread can keep one shard busy, which fills one memtable while another is flushed.
  // Memtables are charged to the block cache, and leave half of it to reads.
  const std::uint64_t busy = std::min(2 * kDefaultMemtableBytes * threads, block_cache_bytes / 2);
  return std::clamp(memory_bytes / 8, kMebibyte, std::max(busy, 256 * kMebibyte));
}

std::uint64_t AutoCompactionRate(std::uint32_t threads) {
  return 64 * kMebibyte * std::max(threads, 4U);
}

ReplicaCapacity CapacityOfHost(std::uint64_t memory_bytes) {
  const int limit = DescriptorLimit();
  const int by_descriptors =
      (limit - DescriptorsKeptFromReplicas(limit) - kNodeDescriptors) / kReplicaDescriptors;
  const auto by_memory = static_cast<std::int64_t>(memory_bytes / 2 / kReplicaBytes);
  ReplicaCapacity capacity;
  capacity.replicas_max = static_cast<std::uint32_t>(
      std::max<std::int64_t>(std::min<std::int64_t>(by_descriptors, by_memory), 1));
  capacity.check_room = [memory_bytes](std::size_t open, std::size_t opening) {
    if (open + opening >= memory_bytes / 4 * 3 / kReplicaBytes) {
      return Error(
          Reason::kOverloaded,
          fmt::format("{} MiB of memory is enough for at most {} replicas: restart the node "
                      "with more memory, or drop a keyspace with --purge",
                      memory_bytes / kMebibyte, open));
    }
    // An operator may raise the limit of a running process with prlimit.
    const int now = DescriptorLimit();
    const int promised = static_cast<int>(open) * kReplicaGrowthDescriptors +
                         static_cast<int>(opening + 1) * kReplicaDescriptors;
    if (HasFreeDescriptors(DescriptorsKeptFromReplicas(now) + promised)) return absl::OkStatus();
    return Error(
        Reason::kOverloaded,
        fmt::format("the limit of {} open files leaves no room for another replica: "
                    "raise it (`ulimit -Hn`, LimitNOFILE=), or drop a keyspace with --purge",
                    now));
  };
  return capacity;
}

}  // namespace flotilla
