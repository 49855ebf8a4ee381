// RoundTripMeter: measures the round trip to one peer from the probes that the two exchange. Each
// probe carries the sender's clock, and echoes the recipient's. The clocks need not agree.
//
// Pure state without a lock.
#pragma once

#include <algorithm>
#include <array>
#include <chrono>
#include <cstdint>
#include <optional>

#include "base/clock.h"

namespace flotilla {

class RoundTripMeter {
 public:
  // A longer delay is a fault, and no reason to wait longer.
  static constexpr Duration kMax = std::chrono::seconds(1);

  struct Stamps {
    std::int64_t sent_us = 0;
    std::int64_t echo_us = 0;
  };

  Stamps ForProbe(MonoTime now) const {
    return {.sent_us = Microseconds(now),
            .echo_us = offset_us_ ? Microseconds(now) + *offset_us_ : 0};
  }

  void NoteProbe(Stamps stamps, MonoTime now) {
    constexpr std::int64_t kPlausibleMax = INT64_MAX / 4;
    if (stamps.sent_us <= 0 || stamps.sent_us > kPlausibleMax) return;
    offset_us_ = stamps.sent_us - Microseconds(now);
    if (stamps.echo_us <= 0 || stamps.echo_us > Microseconds(now)) return;
    const std::chrono::microseconds sample(Microseconds(now) - stamps.echo_us);
    // The probes that have queued up during a pause arrive together, and count as one.
    if (now - sampled_at_ >= kBurst) {
      std::shift_right(samples_.begin(), samples_.end(), 1);
      sampled_at_ = now;
    }
    samples_.front() =
        std::min(sample, std::chrono::duration_cast<std::chrono::microseconds>(kMax));
  }

  // The shortest of the last samples, so that a pause of either node does not count.
  Duration value() const { return std::ranges::min(samples_); }

 private:
  static constexpr Duration kBurst = std::chrono::milliseconds(100);

  static std::int64_t Microseconds(MonoTime time) {
    return time.time_since_epoch() / std::chrono::microseconds(1);
  }

  // The peer's clock when it sent its last probe, less this node's when that arrived.
  std::optional<std::int64_t> offset_us_;
  std::array<Duration, 3> samples_ = {};
  MonoTime sampled_at_;
};

}  // namespace flotilla
