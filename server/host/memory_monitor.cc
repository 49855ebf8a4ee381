#include "server/host/memory_monitor.h"

#include <unistd.h>

#include <algorithm>
#include <fstream>
#include <utility>

#include "kv/engine/block_cache.h"

// Null unless jemalloc is linked.
// NOLINTNEXTLINE(readability-identifier-naming)
extern "C" [[gnu::weak]] int mallctl(const char*, void*, std::size_t*, void*, std::size_t);

namespace flotilla {
namespace {

constexpr Duration kPressureSamplePeriod = std::chrono::milliseconds(5);
constexpr Duration kMemoryCheckPeriod = std::chrono::milliseconds(250);
// A flood can use up less than this within one period.
constexpr std::uint64_t kSmallMemoryBytes = std::uint64_t{2} << 30;

}  // namespace

MemoryMonitor::MemoryMonitor(std::uint64_t memory_bytes, std::shared_ptr<rocksdb::Cache> cache,
                             const Clock* clock)
    : memory_bytes_(memory_bytes),
      cache_(std::move(cache)),
      cache_bytes_max_(cache_->GetCapacity()),
      // A cache that the operator has made large is no shortage.
      short_above_(std::clamp(cache_bytes_max_ + memory_bytes / 8 * 3, memory_bytes / 8 * 5,
                              memory_bytes / 8 * 7)),
      clock_(clock) {}

bool MemoryMonitor::IsShort() {
  if (clock_->Now() >= sample_expires_.load()) Sample();
  return short_;
}

Duration MemoryMonitor::Check() {
  std::uint64_t resident = Sample();
  if (resident > memory_bytes_ / 2) {
    mallctl("arena.4096.purge", nullptr, nullptr, nullptr, 0);  // 4096 stands for all arenas.
    resident = Sample();
  }
  ResizeCache(resident);
  const bool tight = memory_bytes_ < kSmallMemoryBytes && resident > memory_bytes_ / 3;
  return kMemoryCheckPeriod / (tight ? 10 : 1);
}

std::uint64_t MemoryMonitor::Sample() {
  sample_expires_ = clock_->Now() + kPressureSamplePeriod;
  if (mallctl == nullptr) return 0;
  std::uint64_t mapped_pages = 0;
  std::uint64_t resident_pages = 0;
  std::ifstream("/proc/self/statm") >> mapped_pages >> resident_pages;
  const std::uint64_t bytes = resident_pages * static_cast<std::uint64_t>(sysconf(_SC_PAGE_SIZE));
  short_ = bytes > short_above_;
  return bytes;
}

void MemoryMonitor::ResizeCache(std::uint64_t resident) {
  const std::size_t before = cache_->GetCapacity();
  if (resident <= short_above_ && before == cache_bytes_max_) return;
  std::size_t capacity = before;
  if (resident > short_above_) {
    capacity = cache_->GetUsage();
    capacity -= std::min(capacity, resident - short_above_);
  } else if (resident + memory_bytes_ / 16 < short_above_) {
    capacity += cache_bytes_max_ / 128;
  }
  // Memtables count as pinned, and reads need room for indexes and filters.
  const std::size_t least = cache_->GetPinnedUsage() + cache_bytes_max_ / 8;
  cache_->SetCapacity(std::min(std::max(capacity, least), cache_bytes_max_));
}

}  // namespace flotilla
