// What a node has exchanged with one peer since it started. Plain data.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>

#include "base/clock.h"

namespace flotilla {

struct PeerTraffic {
  // The upper bounds of the histogram double from this one on. The last bucket has none.
  static constexpr Duration kFirstBound = std::chrono::microseconds(100);
  static constexpr std::size_t kBuckets = 15;

  std::uint64_t sent_messages = 0;
  // Estimates, without the framing of the transport.
  std::uint64_t sent_bytes = 0;
  std::uint64_t received_bytes = 0;
  // How often a stream broke or could not be opened.
  std::uint64_t failures = 0;
  // Not cumulative.
  std::array<std::uint64_t, kBuckets> round_trips{};
  Duration round_trip_total{0};

  void AddRoundTrip(Duration time) {
    std::size_t bucket = 0;
    while (bucket + 1 < kBuckets && time > kFirstBound * (1 << bucket)) ++bucket;
    ++round_trips[bucket];
    round_trip_total += time;
  }
};

}  // namespace flotilla
