#include "shard/oracle/timestamp_oracle.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/timestamp.h"

namespace flotilla {
namespace {

constexpr std::uint64_t Span(std::chrono::milliseconds time) {
  return static_cast<std::uint64_t>(time.count()) << kTimestampCounterBits;
}

}  // namespace

std::optional<Timestamp> TimestampOracle::Allocate(std::uint64_t count,
                                                   std::chrono::microseconds wall) {
  CHECK(count > 0 && count <= kTimestampsTakenMax);
  Timestamp first = std::max(next_, TimestampAt(wall));
  if (count <= kWriteTimestampsMax && CounterOf(first) + count > kRevisionsPerMs) {
    first = Timestamp((MillisecondsOf(first) + 1) << kTimestampCounterBits);
  }
  if (first + count > end_) return std::nullopt;
  next_ = first + count;
  return first;
}

std::optional<TimestampOracle::Rest> TimestampOracle::GiveUp() {
  const Rest rest{.next = next_, .end = end_};
  Forget();
  return rest.next < rest.end ? std::optional(rest) : std::nullopt;
}

bool TimestampOracle::TakeOver(const Rest& rest, Timestamp row) {
  if (end_ || rest.end != row) return false;
  next_ = std::max(next_, rest.next);
  end_ = rest.end;
  return true;
}

// A lead below kAhead is stored as the difference, so that the rows of earlier releases mean
// kAhead.
std::chrono::milliseconds TimestampOracle::LeadOf(Timestamp row) {
  const std::chrono::milliseconds counter(CounterOf(row));
  const std::chrono::milliseconds lead = counter > kAhead ? counter : kAhead - counter;
  return lead >= kAheadOfFastMoves && lead <= kAheadOfSlowMoves ? lead : kAhead;
}

void TimestampOracle::NoteLatency(std::chrono::microseconds latency) {
  const auto needed = kAheadOfFastMoves + 4 * std::chrono::ceil<std::chrono::milliseconds>(latency);
  // One stall does not take it beyond kAhead, which would prolong the next failover.
  const auto limit = std::clamp(std::exchange(last_needed_, needed), kAhead, kAheadOfSlowMoves);
  ahead_ = std::min(limit, std::max(needed, ahead_ * 7 / 8));
}

bool TimestampOracle::WantsMore(std::chrono::microseconds wall) const {
  const std::chrono::milliseconds left_min = ahead_ * kAheadMin.count() / kAhead.count();
  return end_ < TimestampAt(wall) + Span(left_min) || end_ < next_ + kStep / 2;
}

TimestampOracle::Move TimestampOracle::NextMove(Timestamp row,
                                                std::chrono::microseconds wall) const {
  const auto counter =
      static_cast<std::uint64_t>((ahead_ > kAhead ? ahead_ : kAhead - ahead_).count());
  return {.from = row,
          .to = std::max(TimestampAt(wall) + Span(ahead_) + counter, std::max(row, next_) + kStep)};
}

void TimestampOracle::Moved(const Move& move) {
  CHECK(move.from < move.to);
  // Somebody else owns what lies between.
  if (move.from != end_) next_ = std::max(next_, move.from);
  // The move has recorded a gap, even if a handover has arrived since.
  next_ = std::max(next_, move.first);
  end_ = std::max(end_, move.to);
}

}  // namespace flotilla
