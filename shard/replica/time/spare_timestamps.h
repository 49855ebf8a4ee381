// SpareTimestamps: what is left of the oracle's last answer, for transactions that had begun before
// it was given.
//
// A write's timestamp must be larger than those of all writes that were acknowledged before it
// came. A transaction came when it began: so any timestamp will do that was given out later, and
// that nothing in the group has passed. Its commit then needs no question to the oracle, for which
// whoever waits for its locks would wait as well.
#pragma once

#include <algorithm>
#include <cstdint>

#include "base/timestamp.h"

namespace flotilla {

class SpareTimestamps {
 public:
  void Keep(Timestamp first, std::uint64_t count) {
    next_ = first;
    left_ = count;
  }
  void Drop() { left_ = 0; }
  // What is not larger than this is of no use any more.
  void Pass(Timestamp last) {
    if (left_ == 0 || last < next_) return;
    const std::uint64_t passed = last.value() - next_.value() + 1;
    left_ -= std::min(passed, left_);
    next_ = last + 1;
  }

  bool empty() const { return left_ == 0; }
  Timestamp next() const { return next_; }
  std::uint64_t left() const { return left_; }

 private:
  Timestamp next_;
  std::uint64_t left_ = 0;
};

}  // namespace flotilla
