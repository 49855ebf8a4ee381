// ClosedTimes: up to when the state of one replica is whole.
//
// A leader that closes a time gives nothing a timestamp at or below it any more, nor does anybody
// after it. So whoever has applied all that it had proposed by then has everything up to that time.
//
// Place in the picture: each replica has one; the closer notes what leaders have closed, reads ask.
// Any thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <mutex>
#include <optional>
#include <vector>

#include "base/clock.h"
#include "base/types.h"
#include "raft/core/types.h"

namespace flotilla {

class ClosedTimes {
 public:
  struct Close {
    raft::Index index;  // no entry after it has a timestamp at or below this one
    Timestamp timestamp;
    // By the clock of this node, before the timestamp was taken: all that had been acknowledged by
    // then has a smaller one. Absent if the timestamp may be older.
    std::optional<MonoTime> asked = {};
  };

  void Note(const Close& close);

  // The newest of what has been closed, and of when it was asked for, whose entries are applied.
  struct Closed {
    Timestamp timestamp;
    std::optional<MonoTime> asked;
  };
  Closed At(raft::Index applied);
  // The lowest index that is known to close `at`, whether or not it is applied.
  std::optional<raft::Index> IndexFor(Timestamp at);

  // Somebody reads here. True: nobody has for a while, and the closer does not know yet.
  bool Want(MonoTime now) {
    wanted_.store(now.time_since_epoch().count(), std::memory_order_relaxed);
    return !known_.load(std::memory_order_relaxed) && !known_.exchange(true);
  }
  // The closer's: false, and it forgets this replica, when nobody has read for so long.
  bool StillWanted(MonoTime now, Duration patience);

 private:
  static constexpr std::size_t kPendingMax = 16;

  std::atomic<MonoTime::rep> wanted_{0};
  std::atomic<bool> known_{false};

  std::mutex mutex_;
  std::vector<Close> pending_;  // not applied when they were looked at last
  raft::Index index_;           // of what is in `closed_`
  Closed closed_;
};

}  // namespace flotilla
