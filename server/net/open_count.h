// OpenCount: counts connections or requests, so that a stopping server can wait for them. Any
// thread.
#pragma once

#include <condition_variable>
#include <cstddef>
#include <mutex>

#include "base/clock.h"

namespace flotilla {

class OpenCount {
 public:
  // Counts one while it exists. The count outlives it.
  class Entry {
   public:
    explicit Entry(OpenCount* count) : count_(*count) {
      const std::scoped_lock lock(count_.mutex_);
      ++count_.open_;
    }
    ~Entry() {
      const std::scoped_lock lock(count_.mutex_);
      if (--count_.open_ == 0) count_.emptied_.notify_all();
    }
    Entry(const Entry&) = delete;
    Entry& operator=(const Entry&) = delete;

   private:
    OpenCount& count_;
  };

  // Blocks until nothing is open, or for `patience`.
  void AwaitNone(Duration patience) {
    std::unique_lock lock(mutex_);
    emptied_.wait_for(lock, patience, [this] { return open_ == 0; });
  }

 private:
  std::mutex mutex_;
  std::condition_variable emptied_;
  std::size_t open_ = 0;
};

}  // namespace flotilla
