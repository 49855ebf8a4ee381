// LatencySampler: measures, in ticks, how long numbered work takes that completes in order, such as
// writes to the disk or the commits of entries. It times one piece at a time. Pure data.
#pragma once

#include <algorithm>
#include <cstdint>

namespace flotilla::raft {

class LatencySampler {
 public:
  // Numbers start at 1 and grow.
  void Begun(std::uint64_t number, std::uint64_t now) {
    newest_ = number;
    if (timed_ == 0) Time(now);
  }
  // All work up to `number` is complete.
  void Completed(std::uint64_t number, std::uint64_t now) {
    if (timed_ == 0 || number < timed_) return;
    last_ = Pending(now);
    timed_ = 0;
    if (newest_ > number) Time(now);
  }

  // The latency of the last piece that was timed.
  int last() const { return last_; }
  // How long the piece that is being timed has taken so far; 0 if there is none.
  int Pending(std::uint64_t now) const {
    return timed_ == 0 ? 0 : static_cast<int>(std::min(now - since_, kTicksMax));
  }

 private:
  // Callers can multiply this without an overflow.
  static constexpr std::uint64_t kTicksMax = 1 << 20;

  void Time(std::uint64_t now) {
    timed_ = newest_;
    since_ = now;
  }

  std::uint64_t newest_ = 0;
  std::uint64_t timed_ = 0;
  std::uint64_t since_ = 0;
  int last_ = 0;
};

}  // namespace flotilla::raft
