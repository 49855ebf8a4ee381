// HostLimits: the memory and CPUs that this process may use, and the sizes that follow from them.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "node/node.h"

namespace flotilla {

struct HostLimits {
  std::uint64_t memory_bytes = 0;
  std::uint32_t cpus = 1;
};

// The machine's memory and the CPUs of the affinity mask, lowered by ApplyCgroupLimits().
HostLimits DetectHostLimits();

// Lowers `limits` to those of the process's control groups (v1 and v2) and of their ancestors,
// such as systemd slices. A fractional CPU quota is rounded up. Files that are missing or
// unreadable impose no limit. `root` is prepended to every path.
HostLimits ApplyCgroupLimits(HostLimits limits, const std::string& root = "");

// Chooses the block cache if its size is 0, and shrinks the buffers that have their default size
// and the request queues to fit into `memory_bytes`. Sizes that the user has changed are kept.
void FitToMemory(std::uint64_t memory_bytes, NodeOptions& options);

// A warning if the caches may take more than three quarters of `memory_bytes`.
std::optional<std::string> CacheSizeWarning(std::uint64_t memory_bytes, const NodeOptions& options);

// The values of --write-buffer and --compaction-rate for `auto`.
std::uint64_t AutoWriteBuffer(std::uint32_t threads, std::uint64_t memory_bytes,
                              std::uint64_t block_cache_bytes);
std::uint64_t AutoCompactionRate(std::uint32_t threads);

// The replica limits of a node with this much memory and the process's limit of open files.
ReplicaCapacity CapacityOfHost(std::uint64_t memory_bytes);

}  // namespace flotilla
