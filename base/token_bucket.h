// TokenBucket: the rate limiter, for requests and for bytes. It is not synchronized.
//
// The caller passes the rate with each call, so a limit may change while the bucket is in use.
#pragma once

#include <algorithm>
#include <chrono>

#include "base/clock.h"

namespace flotilla {

class TokenBucket {
 public:
  struct Rate {
    // Positive.
    double per_second = 0;
    // The amount that may be used without a pause.
    double burst = 0;

    // A rate whose burst is what it allows in the time `window`.
    static Rate WithBurstOf(Duration window, double per_second) {
      return {.per_second = per_second, .burst = InSeconds(window) * per_second};
    }
  };

  bool HasRoom(const Rate& rate, MonoTime now) { return Used(rate, now) + 1 <= rate.burst; }
  // Counts one event if there is room for it.
  bool Take(const Rate& rate, MonoTime now) {
    if (!HasRoom(rate, now)) return false;
    ++used_;
    return true;
  }

  // Counts an amount that is used in any case, also beyond the burst.
  void Charge(const Rate& rate, MonoTime now, double amount) { used_ = Used(rate, now) + amount; }
  // The time until the use is within the burst again. It is zero if the use is within it now.
  Duration Delay(const Rate& rate, MonoTime now) {
    const double excess = std::max(0.0, Used(rate, now) - rate.burst);
    return std::chrono::round<Duration>(std::chrono::duration<double>(excess / rate.per_second));
  }

  // The part of the use so far that the rate has not yet made up for.
  double Used(const Rate& rate, MonoTime now) {
    if (now > updated_) {
      used_ = std::max(0.0, used_ - InSeconds(now - updated_) * rate.per_second);
      updated_ = now;
    }
    return used_;
  }

 private:
  double used_ = 0;
  MonoTime updated_;
};

}  // namespace flotilla
