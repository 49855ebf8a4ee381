#include "server/host/free_memory.h"

#include <unistd.h>

#include <atomic>
#include <cstddef>
#include <fstream>
#include <memory>

// Null unless jemalloc is linked.
// NOLINTNEXTLINE(readability-identifier-naming)
extern "C" [[gnu::weak]] int mallctl(const char*, void*, std::size_t*, void*, std::size_t);

namespace flotilla {
namespace {

constexpr Duration kPressureSamplePeriod = std::chrono::milliseconds(5);

// Other allocators may never return memory, so the figure would mean little.
bool IsResidentAbove(std::uint64_t bytes) {
  std::uint64_t mapped_pages = 0;
  std::uint64_t resident_pages = 0;
  std::ifstream("/proc/self/statm") >> mapped_pages >> resident_pages;
  const auto page_bytes = static_cast<std::uint64_t>(sysconf(_SC_PAGE_SIZE));
  return mallctl != nullptr && resident_pages * page_bytes > bytes;
}

}  // namespace

std::function<bool()> MemoryPressureFor(std::uint64_t memory_bytes, const Clock* clock) {
  struct Sample {
    std::atomic<MonoTime> expires = MonoTime();
    std::atomic<bool> above = false;
  };
  return [memory_bytes, clock, last = std::make_shared<Sample>()] {
    if (const MonoTime now = clock->Now(); now >= last->expires.load()) {
      last->expires = now + kPressureSamplePeriod;
      last->above = IsResidentAbove(memory_bytes / 8 * 5);
    }
    return last->above.load();
  };
}

bool ReleaseFreeMemory(std::uint64_t memory_bytes) {
  constexpr std::uint64_t kSmallMemoryBytes = std::uint64_t{2} << 30;
  // 4096 stands for all arenas.
  if (IsResidentAbove(memory_bytes / 2)) mallctl("arena.4096.purge", nullptr, nullptr, nullptr, 0);
  return memory_bytes < kSmallMemoryBytes && IsResidentAbove(memory_bytes / 3);
}

}  // namespace flotilla
