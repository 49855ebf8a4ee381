// LeaseTimer: one monitor's countdown for one lease. Pure; the caller passes the time in.
#pragma once

#include <algorithm>
#include <chrono>

#include "base/clock.h"
#include "base/types.h"

namespace flotilla {

struct LeaseTimer {
  // A lease lasts this part longer, for a clock that runs fast.
  static constexpr int kDriftDivisor = 50;
  // How often the remaining time of a long lease is recorded, so that restarts do not prolong it.
  static constexpr Duration kRecordEvery = std::chrono::seconds(60);
  // How long a lease that is due or ending is left to another node.
  static constexpr Duration kStandbyDelay = std::chrono::seconds(1);
  // This much of each outage counts nevertheless, so that frequent ones keep no lease for ever.
  static constexpr Duration kCountedPerOutage = std::chrono::milliseconds(500);
  // After the first outage since a renewal, the holder has at least this long to reconnect.
  static constexpr Duration kOutageGrace = std::chrono::seconds(3);

  // The version of the renewal row; zero if the lease is ending.
  Timestamp renewal = {};
  MonoTime expiry = {};
  // When to act next.
  MonoTime due = {};
  // A standby monitor has left the leader its time.
  bool deferred = false;
  // An outage has already given the holder time to reconnect since this renewal.
  bool had_grace = false;
  // What the row grants, and when this monitor last began to count that down.
  Duration period{0};
  MonoTime started = {};
  // See LeaseTimersResponse.
  bool renewable = false;
  // The row names only other monitors, so this one misses renewals and must not end the lease.
  bool excluded = false;

  void Restart(MonoTime now) {
    started = now;
    expiry = started + period + period / kDriftDivisor;
    due = period > 2 * kRecordEvery ? started + kRecordEvery : expiry;
    if (excluded) due += 2 * kStandbyDelay;
    deferred = had_grace = false;
  }

  void GiveGrace(MonoTime now) {
    expiry = due = now + kOutageGrace;
    had_grace = true;
  }

  // Takes an outage that has just ended out of the countdown.
  void EndOutage(Duration outage, MonoTime now) {
    // Renewals in memory go on while disks stall.
    const Duration lost = std::min(outage - kCountedPerOutage, now - started);
    expiry += lost;
    due += lost;
    deferred = false;
    if (expiry < now + kOutageGrace && !had_grace) GiveGrace(now);
  }

  // What the holder may count on.
  Duration Remaining(MonoTime now) const {
    return std::max(expiry - period / kDriftDivisor - now, Duration(0));
  }
};

}  // namespace flotilla
