// DirectThreads: gives each direct connection a thread, so that no owner of a connection has to
// wait for one. Any thread. The destructor waits for all of them.
#pragma once

#include <atomic>
#include <list>
#include <memory>
#include <string_view>

#include "base/executor.h"
#include "base/mutex.h"

namespace flotilla::raft {

class DirectThreads {
 public:
  explicit DirectThreads(Executor* executor) : executor_(executor) {}

  // Drops `work` if the process is at its limit of threads.
  void Run(std::string_view name, Closure work);

 private:
  struct Thread {
    std::atomic<bool> done = false;
    std::unique_ptr<Strand> strand;  // destroyed first
  };

  Executor* const executor_;
  Mutex mutex_;
  std::list<Thread> threads_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace flotilla::raft
