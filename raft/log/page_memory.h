// PageMemory: memory that begins with a page, which direct reads and writes ask for.
#pragma once

#include <cstdlib>
#include <memory>

#include "base/check.h"
#include "raft/log/format.h"

namespace flotilla::raft::log {

struct FreePages {
  void operator()(char* memory) const { std::free(memory); }
};
using PageMemory = std::unique_ptr<char, FreePages>;

// Whole pages.
inline PageMemory AllocatePages(std::size_t bytes) {
  CHECK_EQ(bytes % kPageBytes, 0u);
  // Not aligned_alloc(): conda-forge's jemalloc replaces free() but not that function.
  void* memory = nullptr;
  const int error = posix_memalign(&memory, kPageBytes, bytes);
  CHECK_EQ(error, 0);
  return PageMemory(static_cast<char*>(memory));
}

}  // namespace flotilla::raft::log
