// Ends a simulation that is blocked, but not one that only waits for a busy machine's CPU.
#pragma once

#include <unistd.h>

#include <csignal>
#include <ctime>

namespace flotilla::sim {

// Ends the process with SIGALRM once it has run for less than a thousandth of a period.
inline void EndProcessWhenBlocked(unsigned period_seconds) {
  static unsigned period = 0;
  static double cpu_seconds_before = 0;
  period = period_seconds;
  (void)std::signal(SIGALRM, [](int) {
    timespec used{};
    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &used);
    const double cpu_seconds =
        static_cast<double>(used.tv_sec) + static_cast<double>(used.tv_nsec) / 1e9;
    if (cpu_seconds - cpu_seconds_before < period / 1000.0) {
      (void)std::signal(SIGALRM, SIG_DFL);
      (void)std::raise(SIGALRM);
    }
    cpu_seconds_before = cpu_seconds;
    alarm(period);
  });
  alarm(period);
}

}  // namespace flotilla::sim
