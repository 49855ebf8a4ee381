#include "base/long_work_pace.h"

#include <algorithm>

namespace flotilla {
namespace {

// While other work takes a tenth of the processors, long work gets a fortieth.
constexpr int kBusyPart = 10;
constexpr int kLongWorkPart = 40;
constexpr Duration kBetweenLooks = std::chrono::milliseconds(100);

}  // namespace

LongWorkPace::LongWorkPace(std::size_t cores, MonoTime now, Duration process_cpu)
    : cores_(static_cast<Duration::rep>(cores)),
      looked_(now),
      process_cpu_(process_cpu),
      next_(now) {}

Duration LongWorkPace::Pause(MonoTime now, Duration process_cpu) {
  const std::lock_guard lock(mutex_);
  if (now - looked_ >= kBetweenLooks) {
    // Other threads may take as long again to deliver what long work has made.
    const Duration others = process_cpu - process_cpu_ - 2 * worked_;
    busy_ = others / cores_ > (now - looked_) / kBusyPart;
    looked_ = now;
    process_cpu_ = process_cpu;
    worked_ = Duration(0);
  }
  return busy_ && next_ > now ? next_ - now : Duration(0);
}

void LongWorkPace::Worked(MonoTime now, Duration cpu) {
  const std::lock_guard lock(mutex_);
  worked_ += cpu;
  next_ = std::min(std::max(next_, now - cpu) + cpu * kLongWorkPart / cores_, now + kPauseMax);
}

}  // namespace flotilla
