#include "tests/sim/watchdog.h"

#include <gtest/gtest.h>

#include <chrono>
#include <thread>

namespace flotilla::sim {
namespace {

[[noreturn]] void ComputeForTwoPeriods() {
  EndProcessWhenBlocked(1);
  const auto end = std::chrono::steady_clock::now() + std::chrono::milliseconds(2200);
  while (std::chrono::steady_clock::now() < end) {
  }
  _exit(0);
}

[[noreturn]] void SleepForManyPeriods() {
  EndProcessWhenBlocked(1);
  std::this_thread::sleep_for(std::chrono::seconds(20));
  _exit(0);
}

TEST(WatchdogDeathTest, SparesAProcessThatIsSlow) {
  EXPECT_EXIT(ComputeForTwoPeriods(), testing::ExitedWithCode(0), "");
}

TEST(WatchdogDeathTest, EndsAProcessThatIsBlocked) {
  EXPECT_EXIT(SleepForManyPeriods(), testing::KilledBySignal(SIGALRM), "");
}

}  // namespace
}  // namespace flotilla::sim
