#include "server/host/free_memory.h"

#include <unistd.h>

#include <cstddef>
#include <fstream>

// Null unless jemalloc is linked.
// NOLINTNEXTLINE(readability-identifier-naming)
extern "C" [[gnu::weak]] int mallctl(const char*, void*, std::size_t*, void*, std::size_t);

namespace flotilla {

void ReleaseFreeMemoryAbove(std::uint64_t resident_bytes_max) {
  std::uint64_t mapped_pages = 0;
  std::uint64_t resident_pages = 0;
  std::ifstream("/proc/self/statm") >> mapped_pages >> resident_pages;
  const auto page_bytes = static_cast<std::uint64_t>(sysconf(_SC_PAGE_SIZE));
  if (mallctl == nullptr || resident_pages * page_bytes <= resident_bytes_max) return;
  // 4096 stands for all arenas.
  mallctl("arena.4096.purge", nullptr, nullptr, nullptr, 0);
}

}  // namespace flotilla
