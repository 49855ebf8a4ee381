// OracleTime: the store's time, in which TTLs, retention and transaction deadlines are measured.
//
// It normally equals the wall clock of the directory's leader. It never goes back, so it departs
// from that clock in two cases:
//
// - The clock is more than kAheadMax ahead. One wrong clock must not move the store's time for
// good,
//   so the clock is believed only as far as a majority of the directory's voters agree.
// - The clock is behind, for example after it was corrected. The time then advances with the
//   monotonic clock, so that durations stay right. A lead of at most kAheadMax is worked off by
//   running a tenth slower; a larger lead stays.
//
// Every node notes when the durable row changes, which lets a new leader continue the time of its
// predecessor without a wall clock. Pure: no clock, no lock.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>

#include "base/clock.h"
#include "base/timestamp.h"
#include "base/types.h"
#include "shard/oracle/timestamp_oracle.h"

namespace flotilla {

class OracleTime {
 public:
  using Wall = std::chrono::microseconds;
  static constexpr std::chrono::seconds kAheadMax{60};

  // The time of a timestamp, limited to what a Duration can hold with decades to spare.
  static Wall Of(Timestamp timestamp) {
    constexpr std::uint64_t kMsMax = 8'000'000'000'000;
    return std::chrono::milliseconds(std::min(MillisecondsOf(timestamp), kMsMax));
  }

  // This node's copy of the row says `row`. Only the first call with each value counts.
  void NoteRow(Timestamp row, MonoTime now) {
    if (row <= row_) return;
    row_ = row;
    row_seen_at_ = now;
  }

  // Leadership begins with this row. Zero: there is none yet, and no clock is believed.
  void Begin(Timestamp row, MonoTime now) {
    NoteRow(row, now);
    // The row was ahead of the time when it was written, which was before it was seen here.
    known_ = Of(row) - TimestampOracle::LeadOf(row);
    known_at_ = row && row == row_ ? row_seen_at_ : now;
  }

  // A restore moves the row ahead, past the timestamps of its backup. The time follows such a row,
  // which is further ahead than any oracle puts it, instead of waiting for it.
  void FollowRaisedRow(Timestamp row, MonoTime now) {
    const Wall written_at =
        Of(row) - std::max(TimestampOracle::LeadOf(row), TimestampOracle::kAhead);
    if (written_at - Known(now) <= TimestampOracle::kAhead) return;
    known_ = written_at;
    known_at_ = now;
  }

  // A majority of the voters' clocks have reached `wall`.
  void Agreed(Wall wall, MonoTime now) {
    known_ = std::max<Duration>(Known(now), wall);
    known_at_ = now;
  }

  bool Doubts(Wall wall, MonoTime now) const { return wall > Known(now) + kAheadMax; }

  // Returns the time, given this node's two clocks.
  Wall Advance(Wall wall, MonoTime now) {
    Duration time = Known(now);
    const Duration lead = time - wall;
    if (lead > Duration(0) && lead <= kAheadMax) {
      time -= std::min(lead, (now - known_at_) / kSlowdown);
    } else if (lead < Duration(0) && !Doubts(wall, now)) {
      time = wall;
    }
    known_ = time;
    known_at_ = now;
    return std::chrono::duration_cast<Wall>(time);
  }

 private:
  static constexpr int kSlowdown = 10;

  Duration Known(MonoTime now) const { return known_ + (now - known_at_); }

  Duration known_{0};  // since the Unix epoch, at `known_at_`
  MonoTime known_at_;
  Timestamp row_;
  MonoTime row_seen_at_;
};

}  // namespace flotilla
