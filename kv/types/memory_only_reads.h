// MemoryOnlyReads: keeps a store's reads on this thread from waiting for the disk.
//
// While one exists, a read that needs a block that is not cached fails with NotInMemory(), and has
// no effect. The caller repeats it on a thread that may wait. Keep the scope around the store's
// call alone, because the code that takes a result may start other reads.
#pragma once

#include <utility>

#include "base/status.h"

namespace flotilla::kv {

class MemoryOnlyReads {
 public:
  explicit MemoryOnlyReads(bool wanted = true) : outer_(std::exchange(active, wanted)) {}
  ~MemoryOnlyReads() { active = outer_; }
  MemoryOnlyReads(const MemoryOnlyReads&) = delete;
  MemoryOnlyReads& operator=(const MemoryOnlyReads&) = delete;

  static bool Active() { return active; }

 private:
  inline static thread_local bool active = false;
  const bool outer_;
};

// Compare statuses with it.
inline const Status& NotInMemory() {
  static const Status* const status =
      new Status(Error(Reason::kNotReady, "the data is not in memory: try again"));
  return *status;
}

}  // namespace flotilla::kv
