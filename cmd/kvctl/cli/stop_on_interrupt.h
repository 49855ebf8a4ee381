// StopOnInterrupt: turns SIGINT and SIGTERM into a stop request, for calls that block.
//
// It owns the process's one Interrupt. Create and destroy it on the main thread.
#pragma once

#include <stop_token>

#include "base/thread_pool.h"
#include "cmd/kvctl/cli/interrupt.h"

namespace flotilla::kvctl {

class StopOnInterrupt {
 public:
  StopOnInterrupt();
  ~StopOnInterrupt();

  std::stop_token token() const { return stop_.get_token(); }
  // Triggers the token for another cause than a signal. Any thread.
  void RequestStop() { stop_.request_stop(); }
  // Blocks until the token is triggered.
  void Wait() const;
  // Whether a signal has arrived.
  bool Interrupted() { return interrupt_.WaitFor(Duration(0)); }

 private:
  Interrupt interrupt_;
  std::stop_source stop_;
  ThreadPool monitor_;
};

}  // namespace flotilla::kvctl
