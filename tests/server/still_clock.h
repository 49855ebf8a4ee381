// StillClock: always the same moment, until the test names another.
#pragma once

#include "base/clock.h"

namespace flotilla {

class StillClock final : public Clock {
 public:
  MonoTime Now() const override { return now; }
  std::chrono::microseconds WallNow() const override { return {}; }

  MonoTime now{std::chrono::seconds(100)};
};

}  // namespace flotilla
