// Revisions: the timestamps of one keyspace as numbers below 2^53, which a double holds exactly.
//
//   revision = 2^40 + milliseconds since the origin × 16,384 + counter
//
// The oracle keeps the counters of writes below 16,384, so each write has a revision of its own.
// Starting at 2^40 puts them above those of a store that counts its writes. They last 17 years.
#pragma once

#include <algorithm>
#include <cstdint>

#include "base/timestamp.h"

namespace flotilla {

inline constexpr std::uint64_t kRevisionsPerMs = 1 << 14;
inline constexpr std::int64_t kFirstRevision = std::int64_t{1} << 40;
// A keyspace that begins here has a year of revisions left.
inline constexpr std::int64_t kStartRevisionMax = (std::int64_t{1} << 53) - (std::int64_t{1} << 49);

constexpr std::uint64_t CounterOf(Timestamp timestamp) {
  return timestamp.value() % (std::uint64_t{1} << kTimestampCounterBits);
}

class Revisions {
 public:
  explicit Revisions(Timestamp origin = {}) : origin_ms_(MillisecondsOf(origin)) {}

  // The last revision at or before the timestamp.
  std::int64_t Of(Timestamp timestamp) const {
    if (MillisecondsOf(timestamp) < origin_ms_) return kFirstRevision - 1;
    return kFirstRevision +
           static_cast<std::int64_t>((MillisecondsOf(timestamp) - origin_ms_) * kRevisionsPerMs +
                                     std::min(CounterOf(timestamp), kRevisionsPerMs - 1));
  }

  // Revisions before the first give the origin's millisecond, at whose start nothing was written.
  Timestamp TimestampOf(std::int64_t revision) const {
    constexpr std::int64_t kNeverReached = std::int64_t{1} << 58;
    const auto count = static_cast<std::uint64_t>(
        std::clamp(revision, kFirstRevision, kNeverReached) - kFirstRevision);
    return Timestamp(((origin_ms_ + count / kRevisionsPerMs) << kTimestampCounterBits) +
                     count % kRevisionsPerMs);
  }

 private:
  std::uint64_t origin_ms_;
};

}  // namespace flotilla
