// Lease: until when a leader may answer reads without asking anybody (thesis, 6.4.1).
//
// A follower that answers a heartbeat promises not to vote for a time that it states itself. The
// leader counts each promise from the tick at which that heartbeat left, and has a lease while the
// promises of a quorum last. Off unless CoreOptions::leases. Pure data; owned by a leading core.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>

namespace flotilla::raft {

class Lease {
 public:
  // A round of heartbeats leaves at this tick. Rounds older than `ticks_kept` are forgotten.
  void Sent(std::uint64_t round, std::uint64_t tick, std::uint64_t ticks_kept) {
    if (sent_.empty() || sent_.back().tick != tick) sent_.push_back({round, tick});
    while (sent_.front().tick + ticks_kept < tick) sent_.pop_front();
  }

  // The tick at which a round left; nothing if it is too old to support a lease.
  std::optional<std::uint64_t> SentAt(std::uint64_t round) const {
    for (auto one = sent_.rbegin(); one != sent_.rend(); ++one) {
      if (one->first_round <= round) return one->tick;
    }
    return std::nullopt;
  }

  // The promises of a quorum cover all ticks before this one.
  void HoldUntil(std::uint64_t tick) { end_ = tick; }
  bool ValidAt(std::uint64_t now) const { return !forfeited_ && now < end_; }

  // Nothing that was sent or confirmed so far counts any more.
  void Reset() {
    end_ = 0;
    sent_.clear();
  }
  // For the rest of the term: a transfer lets its target skip the voters' refusal, however late.
  void Forfeit() { forfeited_ = true; }

 private:
  struct Rounds {
    std::uint64_t first_round = 0;
    std::uint64_t tick = 0;
  };

  std::deque<Rounds> sent_;  // ascending; one element for all rounds of a tick
  std::uint64_t end_ = 0;
  bool forfeited_ = false;
};

}  // namespace flotilla::raft
