#include "cmd/kvctl/cli/stop_on_interrupt.h"

#include <chrono>
#include <condition_variable>
#include <mutex>

namespace flotilla::kvctl {
namespace {

// How long the destructor may wait for the monitor. A signal wakes it immediately.
constexpr Duration kInterruptPollInterval = std::chrono::milliseconds(50);

}  // namespace

StopOnInterrupt::StopOnInterrupt()
    : monitor_({.name = "interrupt", .threads_at_first = 1, .threads_max = 1}) {
  monitor_.Add([this] {
    while (!stop_.stop_requested()) {
      // The handler of another signal also ends the first wait.
      if (interrupt_.WaitFor(kInterruptPollInterval) && Interrupted()) RequestStop();
    }
  });
}

StopOnInterrupt::~StopOnInterrupt() {
  RequestStop();
  monitor_.Stop();
}

void StopOnInterrupt::Wait() const {
  std::mutex mutex;
  std::condition_variable_any stopped;
  std::unique_lock lock(mutex);
  stopped.wait(lock, token(), [] { return false; });
}

}  // namespace flotilla::kvctl
