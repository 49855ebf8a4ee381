#include "shard/replica/time/ttl_ticker.h"

#include <algorithm>
#include <chrono>

#include "base/timestamp.h"

namespace flotilla {
namespace {

// How long after an expiry the leader ticks.
constexpr std::uint64_t kExpirySlackMs = 5;
// How long before an expiry the leader stays active.
constexpr std::uint64_t kExpiryNearMs = 2000;
// The longest pause between attempts while the oracle's clock is behind this node's.
constexpr std::uint64_t kExpiryPauseMsMax = 1000;
// The pause between ticks for the same expiry.
constexpr Duration kExpireAgainPause = std::chrono::milliseconds(100);

}  // namespace

std::uint64_t TtlTicker::TargetMs() const {
  const std::uint64_t expiry = store_.next_expiry_ms();
  const std::uint64_t requested = requested_ms_.load();
  // A frozen group's time stands still.
  if (requested <= MillisecondsOf(store_.last_timestamp()) || store_.members_fixed()) return expiry;
  return expiry == 0 ? requested : std::min(expiry, requested);
}

bool TtlTicker::TickIsNear() const {
  const std::uint64_t target_ms = TargetMs();
  return target_ms != 0 && MillisecondsOf(clock_.WallNow()) + kExpiryNearMs >= target_ms;
}

bool TtlTicker::TickIsDue() const {
  const std::uint64_t target_ms = TargetMs();
  if (target_ms == 0 || MillisecondsOf(clock_.WallNow()) < target_ms + kExpirySlackMs) return false;
  const MonoTime now = clock_.Now();
  if (now < not_before_) return false;
  // The last tick may have left expired keys: there were many, or a transaction has locked them.
  return target_ms > ticked_to_ms_ || now >= ticked_at_ + kExpireAgainPause;
}

bool TtlTicker::AcceptTick(Timestamp at) {
  const std::uint64_t target_ms = TargetMs();
  const std::uint64_t at_ms = MillisecondsOf(at);
  if (target_ms == 0) return false;
  // The caller of AdvanceTo() wants the current time, whatever its own clock showed.
  const bool requested = requested_ms_.exchange(0) == target_ms;
  if (at_ms < target_ms && !requested) {
    const std::uint64_t pause_ms = std::min(target_ms - at_ms, kExpiryPauseMsMax);
    not_before_ = clock_.Now() + std::chrono::milliseconds(pause_ms);
    return false;
  }
  ticked_to_ms_ = at_ms;
  ticked_at_ = clock_.Now();
  return true;
}

void TtlTicker::StartServing() {
  ticked_to_ms_ = 0;
  not_before_ = {};
}

}  // namespace flotilla
