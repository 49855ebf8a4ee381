// CoreTicker: advances a core's logical time.
//
// A core normally gets one tick for each tick of the node's timer. A leader lease is counted in
// ticks, however, and the timer of a paused or starved process skips some. With leader leases, a
// leader therefore gets its ticks from the clock. A follower never does, because it may have heard
// from its leader after the ticks that it missed.
//
// Called on the group's raft strand.
#pragma once

#include "base/clock.h"
#include "raft/core/core.h"

namespace flotilla::raft {

class CoreTicker {
 public:
  // `tick` is the length of one tick. Only leader leases need it and `clock`. The pointers outlive
  // this object.
  CoreTicker(const CoreOptions& options, Duration tick, const Clock* clock, Core* core);

  // Returns how many of the timer ticks in one batch of input count.
  int CountedTicks(int ticks, bool batch_has_messages) const;

  // Rounded down, and zero if the length of a tick is not known.
  int TicksIn(Duration time) const {
    return tick_ > Duration(0) ? static_cast<int>(time / tick_) : 0;
  }

  // Handles one timer tick.
  void Tick();

  // Gives a leader the ticks that have passed by the clock. Call it after the waiting reads have
  // been passed to the core, and before the core's output is taken.
  void CatchUp();

 private:
  bool FollowsClock() const;

  const bool leases_;
  const int election_timeout_ticks_;
  const Duration tick_;
  const Clock* const clock_;
  Core* const core_;
  // As leader in `term_`, the core has had all ticks up to `ticked_to_`.
  Term term_;
  MonoTime ticked_to_{};
};

}  // namespace flotilla::raft
