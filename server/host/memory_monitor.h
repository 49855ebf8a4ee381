// MemoryMonitor: keeps the resident size of the process within its budget.
//
// The allocator keeps freed memory for a long time, and the block cache fills its capacity. Both
// make the node faster, and both give way when memory gets short. Without jemalloc the monitor does
// nothing, because other allocators may never return memory.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>

#include "base/clock.h"

namespace rocksdb {
class Cache;
}

namespace flotilla {

class MemoryMonitor {
 public:
  MemoryMonitor(std::uint64_t memory_bytes, std::shared_ptr<rocksdb::Cache> cache,
                const Clock* clock);

  // Whether the process is near its budget. It is cheap, and any thread may call it.
  bool IsShort();
  // Frees memory if necessary, and returns the time until the next call. It may block for a moment.
  // One thread at a time.
  Duration Check();

 private:
  std::uint64_t Sample();
  void ResizeCache(std::uint64_t resident);

  const std::uint64_t memory_bytes_;
  const std::shared_ptr<rocksdb::Cache> cache_;
  const std::size_t cache_bytes_max_;
  const std::uint64_t short_above_;
  const Clock* const clock_;
  std::atomic<MonoTime> sample_expires_ = MonoTime();
  std::atomic<bool> short_ = false;
};

}  // namespace flotilla
