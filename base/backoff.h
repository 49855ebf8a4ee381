// The pauses between the attempts of a retry loop: exponential, with jitter, so that callers that
// failed together do not retry together.
#pragma once

#include <cstdint>

#include "base/clock.h"
#include "base/random.h"

namespace flotilla {

// The pause after attempt number `attempt`, from 1 on. Its bound doubles from `min` up to `max`,
// and it is drawn from the upper half of that bound.
Duration BackoffPause(std::uint32_t attempt, Duration min, Duration max, Random& random);

// The same for one loop, which need not count its attempts. It is not synchronized.
class Backoff {
 public:
  Backoff(Duration min, Duration max, std::uint64_t seed) : min_(min), max_(max), random_(seed) {}

  // Counts a failed attempt, and returns the pause before the next.
  Duration Next() { return BackoffPause(++failures_, min_, max_, random_); }
  std::uint32_t failures() const { return failures_; }

 private:
  Duration min_;
  Duration max_;
  Random random_;
  std::uint32_t failures_ = 0;
};

}  // namespace flotilla
