// CondVar: a condition variable for base/mutex.h. Both methods require the same mutex to be held.
#pragma once

#include <condition_variable>

#include "base/mutex.h"

namespace flotilla::client {

class CondVar {
 public:
  // Releases the mutex while it waits. It may return spuriously.
  void Wait(Mutex& mutex) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex) {
    Lockable lockable{mutex};
    ++waiters_;
    condition_.wait(lockable);
    --waiters_;
  }

  // Takes no lock unless a thread is waiting. condition_variable_any would always take its own.
  void NotifyAll() {
    if (waiters_ > 0) condition_.notify_all();
  }

 private:
  struct Lockable {
    void lock() ABSL_NO_THREAD_SAFETY_ANALYSIS { mutex.Lock(); }
    void unlock() ABSL_NO_THREAD_SAFETY_ANALYSIS { mutex.Unlock(); }
    Mutex& mutex;
  };

  std::condition_variable_any condition_;
  int waiters_ = 0;
};

}  // namespace flotilla::client
