// WritePacer: slows a database's writer down to the speed of its flushes.
//
// Without it, the writer would run at full speed until the memtables are used up, and then stop for
// a whole flush. Pacing begins when two memtables wait. The writer gets about the throughput of the
// flushes, and less as the backlog grows. Thread-safe.
#pragma once

#include <cstdint>
#include <deque>
#include <mutex>

#include "base/clock.h"

namespace flotilla::kv {

class WritePacer {
 public:
  // Times are on any one monotonic scale.
  void OnSealed(std::uint64_t first_sequence, Duration now);
  void OnFlushed(std::uint64_t last_sequence, Duration now);
  // Returns how long the writer should wait before it writes these bytes.
  Duration OnWrite(std::uint64_t bytes, Duration now);
  // Whether OnWrite() may return a delay.
  bool pacing() const;

 private:
  struct Sealed {
    std::uint64_t first_sequence = 0;
    std::uint64_t bytes = 0;
  };

  // A flush takes all memtables that are sealed when it begins.
  void BeginFlush(Duration now);

  mutable std::mutex mutex_;
  std::deque<Sealed> sealed_;
  std::uint64_t active_bytes_ = 0;
  // The time includes the wait for a flush thread.
  Duration flush_began_{};
  std::uint64_t flush_bytes_ = 0;
  double last_seconds_per_byte_ = 0;
  // Delays that were too short to sleep for.
  Duration owed_{};
};

}  // namespace flotilla::kv
