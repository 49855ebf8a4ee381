// WatchQueue: lets one task wait for the updates of watches. Any thread.
#pragma once

#include <cstddef>
#include <iterator>
#include <optional>
#include <utility>
#include <vector>

#include "base/mutex.h"
#include "base/task.h"
#include "shard/api/feeds.h"

namespace flotilla {

class WatchQueue final : public WatchSink {
 public:
  struct Batch {
    std::vector<WatchUpdate> updates;
    // For WatchStream::Consumed().
    std::size_t bytes = 0;
    bool interrupted = false;
  };

  void OnUpdates(std::vector<WatchUpdate> updates, std::size_t bytes) override {
    const MutexLock lock(mutex_);
    std::ranges::move(updates, std::back_inserter(batch_.updates));
    batch_.bytes += bytes;
    Deliver();
  }
  // Ends the current wait, or else the next one.
  void Interrupt() {
    const MutexLock lock(mutex_);
    batch_.interrupted = true;
    Deliver();
  }
  Task<Batch> Next() {
    Batch batch = co_await AwaitCallback<Batch>([this](Completion<Batch> done) {
      const MutexLock lock(mutex_);
      waiting_.emplace(std::move(done));
      Deliver();
    });
    co_return batch;
  }

 private:
  void Deliver() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
    if (!waiting_ || (batch_.updates.empty() && !batch_.interrupted)) return;
    (*waiting_)(std::exchange(batch_, {}));
    waiting_.reset();
  }

  Mutex mutex_;
  Batch batch_ ABSL_GUARDED_BY(mutex_);
  std::optional<Completion<Batch>> waiting_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace flotilla
