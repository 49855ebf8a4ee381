#include <fcntl.h>
#include <sys/mman.h>
#include <unistd.h>

#include <atomic>
#include <chrono>
#include <cstdint>
#include <cstdlib>

#include "base/check.h"
#include "base/clock.h"

namespace flotilla {
namespace {

using WallShift = std::atomic<std::int64_t>;

// Tests shift the wall clock of a running process through a file that holds microseconds as one
// native 64-bit integer (docs/time.md). Shifting the C library's clock instead, as libfaketime
// does, also shifts the absolute timeouts that libraries hand to the kernel, and the process hangs.
const WallShift* MapWallShift() {
  const char* const path = std::getenv("KVD_TEST_WALL_SHIFT_FILE");
  if (path == nullptr) return nullptr;
  const int file = open(path, O_RDONLY | O_CLOEXEC);
  CHECK(file >= 0 && lseek(file, 0, SEEK_END) == sizeof(WallShift))
      << "KVD_TEST_WALL_SHIFT_FILE must name a file of 8 bytes: " << path;
  const void* const mapped = mmap(nullptr, sizeof(WallShift), PROT_READ, MAP_SHARED, file, 0);
  CHECK(mapped != MAP_FAILED) << "cannot map " << path;
  close(file);
  return static_cast<const WallShift*>(mapped);
}

}  // namespace

MonoTime RealClock::Now() const {
  return MonoTime(std::chrono::steady_clock::now().time_since_epoch());
}

std::chrono::microseconds RealClock::WallNow() const {
  static const WallShift* const shift = MapWallShift();
  const auto wall = std::chrono::duration_cast<std::chrono::microseconds>(
      std::chrono::system_clock::now().time_since_epoch());
  return shift == nullptr ? wall : wall + std::chrono::microseconds(shift->load());
}

}  // namespace flotilla
