#include "raft/core_ticker.h"

#include <algorithm>

#include "base/check.h"
#include "base/planted.h"

namespace flotilla::raft {

CoreTicker::CoreTicker(const CoreOptions& options, Duration tick, const Clock* clock, Core* core)
    : leases_(options.leases),
      election_timeout_ticks_(options.election_timeout_ticks),
      tick_(tick),
      clock_(clock),
      core_(core) {
  CHECK(!leases_ || (clock_ != nullptr && tick_ > Duration(0)));
}

// Ticks that waited beside a message are older than the message. With leader leases they must not
// count against the leader that sent it. CoreOptions::leases allows for one.
int CoreTicker::CountedTicks(int ticks, bool batch_has_messages) const {
  return leases_ && batch_has_messages ? std::min(ticks, 1) : ticks;
}

void CoreTicker::Tick() {
  if (!FollowsClock()) core_->Tick();
}

void CoreTicker::CatchUp() {
  if (!leases_) return;
  const MonoTime now = clock_->Now();
  if (!FollowsClock() || core_->term() != term_) {
    term_ = core_->term();
    ticked_to_ = now;
    return;
  }
  // This much ends any lease, and any leadership without a quorum. More ticks would be wasted.
  const Duration enough = 4 * election_timeout_ticks_ * tick_;
  ticked_to_ = std::max(ticked_to_, now - enough);
  for (; FollowsClock() && ticked_to_ + tick_ <= now; ticked_to_ += tick_) core_->Tick();
}

bool CoreTicker::FollowsClock() const {
  return leases_ && core_->role() == Role::kLeader && !Planted(Plant::kLeaseAcrossPause);
}

}  // namespace flotilla::raft
