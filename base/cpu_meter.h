// CpuMeter: estimates the CPU time of a strand's turns.
//
// Reading a thread's CPU clock is a system call, so only a sample of short turns is measured.
// Turns must not overlap. total() may be called from any thread.
#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <ctime>
#include <utility>

#include "base/clock.h"

namespace flotilla {

inline Duration ReadCpuClock(clockid_t clock) {
  timespec time{};
  clock_gettime(clock, &time);
  return std::chrono::seconds(time.tv_sec) + Duration(time.tv_nsec);
}

class CpuMeter {
 public:
  // Counts its lifetime, without that of other meters' turns inside it.
  class Turn {
   public:
    explicit Turn(CpuMeter& meter)
        : meter_(meter), outer_(std::exchange(current, this)), weight_(meter.NextWeight()) {
      if (measured()) start_ = ReadCpuClock(CLOCK_THREAD_CPUTIME_ID);
    }
    Turn(const Turn&) = delete;
    Turn& operator=(const Turn&) = delete;
    ~Turn() {
      current = outer_;
      if (!measured()) return;
      const Duration time = ReadCpuClock(CLOCK_THREAD_CPUTIME_ID) - start_;
      if (outer_ != nullptr) outer_->nested_ += time;
      if (weight_ == 0) return;
      meter_.total_ += (weight_ * (time - nested_)).count();
      if (time - nested_ > kLongTurn) meter_.exact_turns_ = kSamplePeriod;
    }

   private:
    bool measured() const { return weight_ != 0 || (outer_ != nullptr && outer_->weight_ != 0); }

    inline static thread_local Turn* current = nullptr;
    CpuMeter& meter_;
    Turn* const outer_;
    const int weight_;
    Duration start_{0};
    Duration nested_{0};
  };

  Duration total() const { return Duration(total_.load()); }

 private:
  // A prime, because turns often come in short cycles.
  static constexpr int kSamplePeriod = 31;
  static constexpr Duration kLongTurn = std::chrono::microseconds(500);

  // How many turns the next one stands for.
  int NextWeight() {
    if (exact_turns_ == 0) return ++turns_ % kSamplePeriod == 0 ? kSamplePeriod : 0;
    --exact_turns_;
    return 1;
  }

  std::atomic<Duration::rep> total_{0};
  std::uint64_t turns_ = 0;
  // After a long turn, this many more are all measured.
  int exact_turns_ = kSamplePeriod;
};

}  // namespace flotilla
