// LocalTimestamps: the commit timestamps of the directory's own group, which cannot ask the oracle
// that it carries. All other groups take theirs from there (oracle/timestamp_source.h).
//
// They only order the writes of this one group: strictly increasing, and durable across leaders
// because a new leader starts above every timestamp in the log that it has applied.
#pragma once

#include <algorithm>
#include <cstdint>

#include "base/clock.h"
#include "base/timestamp.h"
#include "base/types.h"

namespace flotilla {

// Milliseconds of the wall clock. While that is behind the timestamps already used, they advance
// with the monotonic clock, so that the group's old versions still age. On the group's raft strand.
class LocalTimestamps {
 public:
  explicit LocalTimestamps(const Clock* clock) : clock_(clock) {}

  // `count` consecutive timestamps, the first of which is returned; above all returned before and
  // above what Advance() was told.
  Timestamp Allocate(std::uint64_t count) {
    CatchUp(TimestampAt(clock_->WallNow()));
    const Timestamp first = std::max(Running(), last_.Next());
    last_ = first + (count == 0 ? 0 : count - 1);
    return first;
  }

  // Nothing at or below `seen` will be allocated any more.
  void Advance(Timestamp seen) {
    last_ = std::max(last_, seen);
    CatchUp(seen);
  }

 private:
  Timestamp Running() const {
    const auto passed =
        std::chrono::duration_cast<std::chrono::microseconds>(clock_->Now() - since_);
    return base_ ? base_ + TimestampAt(passed).value() : base_;
  }
  void CatchUp(Timestamp time) {
    if (time <= Running()) return;
    base_ = time;
    since_ = clock_->Now();
  }

  const Clock* const clock_;
  Timestamp last_;
  Timestamp base_;  // the group's time at `since_`
  MonoTime since_;
};

}  // namespace flotilla
