// TimestampOracle: which timestamps a leader of the directory may give out.
//
// The directory has one row, the end of the window: timestamps below it may have been given out. A
// leader that moves the row from `from` to `to` owns [from, to), and nobody else ever does, since
// the row is moved only under the condition that it still says `from`. Hence no timestamp is given
// twice, whatever clocks say and however many nodes believe that they lead. A leader forgets what
// it owns when it begins another term: others have given out later ones meanwhile.
//
//   row:   ....from ─────────────── to      given out: max(last + 1, wall clock), while below `to`
//               └ owned, durable ───┘
//
// The row runs kAhead before the wall clock and is moved on when less than kAheadMin are left.
// kAhead is short because a new leader waits until its clock has passed the row (OracleServer).
// Both shrink while the row's moves are fast, and grow while they are slow, so that requests do not
// wait for the disk. The row's counter says how far ahead it is (LeadOf()).
// Where the row is ahead of the clock anyway (a clock was set back, or
// there were several leaders in a short time) it moves in steps of kStep, so that it never is more
// than max(wall clock + kAhead, the row found + kStep).
//
// Pure: no clock, no lock. The owner says what time it is.
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>

#include "base/revisions.h"
#include "base/types.h"

namespace flotilla {

// At once.
inline constexpr std::uint64_t kTimestampsTakenMax = 1 << 20;
// A run of at most this many has counters below kRevisionsPerMs. Writes use no longer run.
inline constexpr std::uint64_t kWriteTimestampsMax = kRevisionsPerMs;

class TimestampOracle {
 public:
  static constexpr std::chrono::milliseconds kAhead{800};
  static constexpr std::chrono::milliseconds kAheadMin{500};
  static constexpr std::chrono::milliseconds kAheadOfFastMoves{400};
  static constexpr std::chrono::milliseconds kAheadOfSlowMoves{5000};
  static constexpr std::uint64_t kStep = 1 << 22;  // timestamps: 16 ms of them
  static_assert(kTimestampsTakenMax <= kStep / 4);

  // Owns nothing any more. What is allocated next is still above all that was.
  void Forget() { end_ = Timestamp(); }

  // The part of a window that was not given out.
  struct Rest {
    Timestamp next;
    Timestamp end;
  };
  // Forgets what it owns, so that one other leader may own it.
  std::optional<Rest> GiveUp();
  // Takes it over, if it owns nothing and `row` is still the end of that window.
  bool TakeOver(const Rest& rest, Timestamp row);

  // `count` timestamps, at most kTimestampsTakenMax, the first of which is returned; nothing when
  // what is owned does not reach.
  std::optional<Timestamp> Allocate(std::uint64_t count, std::chrono::microseconds wall);

  // Whether a move from this row would extend what it owns, so that no timestamp is skipped.
  bool Continues(Timestamp row) const { return row == end_; }

  // How the row is to be moved.
  struct Move {
    Timestamp from;
    Timestamp to;
    // Nothing between `from` and this will be given out.
    Timestamp first = {};
  };
  // Time to move it on.
  bool WantsMore(std::chrono::microseconds wall) const;
  // `row`: what it says now.
  Move NextMove(Timestamp row, std::chrono::microseconds wall) const;
  // The row was moved so, and that is durable.
  void Moved(const Move& move);
  // How far ahead of the time the row was when it was written.
  static std::chrono::milliseconds LeadOf(Timestamp row);
  // A move took this long to become durable.
  void NoteLatency(std::chrono::microseconds latency);

 private:
  Timestamp next_;
  Timestamp end_;
  std::chrono::milliseconds ahead_ = kAhead;
  std::chrono::milliseconds last_needed_{0};
};

}  // namespace flotilla
