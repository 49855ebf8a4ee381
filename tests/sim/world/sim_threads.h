// SimThreads: the threads of a simulated client, for code that blocks. Each runs on a fiber.
#pragma once

#include <functional>
#include <memory>
#include <stop_token>
#include <vector>

#include "client/internal/transport/blocking_world.h"
#include "tests/sim/world/event_loop.h"
#include "tests/sim/world/fiber.h"

namespace flotilla::sim {

class SimThreads {
 public:
  SimThreads(EventLoop* loop, ProcessId process) : loop_(loop), process_(process) {}
  // All threads must have ended.
  ~SimThreads() { loop_->Purge(process_); }

  // Only one of these threads may destroy the result while its thread still runs.
  std::unique_ptr<client::BackgroundThread> Start(Closure work);
  // Blocks the calling thread until `ready` holds, the deadline passes or a stop is requested, and
  // returns whether it holds. Call Notify() after each change that `ready` depends on.
  bool Wait(const std::function<bool()>& ready, MonoTime deadline, const std::stop_token& stop);
  void Notify() { WakeAt(loop_->now()); }
  bool idle() const { return threads_.empty(); }

 private:
  struct Thread {
    Fiber fiber;
    // Null once it has begun.
    Closure work;
    bool ended = false;
  };
  class Handle;

  void WakeAt(MonoTime time);

  EventLoop* const loop_;
  const ProcessId process_;
  std::vector<std::shared_ptr<Thread>> threads_;
  Thread* running_ = nullptr;
};

}  // namespace flotilla::sim
