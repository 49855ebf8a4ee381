// StoreClock: a node's clock, put forward where it is behind the store's own time.
//
// Keys expire, and old versions go, by the oracle's timestamps. Nothing brings those to a group
// that nobody writes to, so its leader has to know when to ask for one. Its wall clock may say so
// hours too late; the newest timestamp that it has seen, and the monotonic time since, do not.
//
// Place in the picture: one per node; the clock of its replicas and of its vacuum.
#pragma once

#include <algorithm>
#include <atomic>
#include <chrono>
#include <mutex>

#include "base/clock.h"
#include "base/timestamp.h"

namespace flotilla {

class StoreClock final : public Clock {
 public:
  // `own` outlives it.
  explicit StoreClock(const Clock* own) : own_(own) {}

  // The oracle has given this out, at some time before now. Any thread.
  void Note(Timestamp given) {
    const std::lock_guard lock(mutex_);
    if (given <= newest_) return;
    newest_ = given;
    beyond_monotonic_.store(std::chrono::milliseconds(MillisecondsOf(given)) - Monotonic());
  }

  MonoTime Now() const override { return own_->Now(); }
  std::chrono::microseconds WallNow() const override {
    return std::max(own_->WallNow(), Extrapolated());
  }
  // The store's time by the newest timestamp alone, which a wrong wall clock cannot affect.
  std::chrono::microseconds Extrapolated() const { return Monotonic() + beyond_monotonic_.load(); }

 private:
  std::chrono::microseconds Monotonic() const {
    return std::chrono::duration_cast<std::chrono::microseconds>(Now().time_since_epoch());
  }

  const Clock* const own_;
  std::mutex mutex_;
  Timestamp newest_;  // guarded by mutex_
  std::atomic<std::chrono::microseconds> beyond_monotonic_{};
};

}  // namespace flotilla
