// OracleServer: gives out timestamps on the node that leads the directory.
//
//   Take() ──▶ confirm that this node leads ──▶ allocate ──────────────▶ answer
//                                                  └ window too short: extend ┘
//
// Two promises, and why they hold:
//
// 1. No timestamp is given twice: see TimestampOracle. It takes no leadership, and no clock.
//
// 2. A timestamp is larger than all that anybody had received when it was asked for, so that a
// write
//    has a larger one than every write acknowledged before it came. Each answer waits until this
//    node has confirmed, after the question came, that it led: by a read index, of which one round
//    serves all who wait, or by a valid lease. So no later leader had been elected when the
//    question came. Whatever was received by then came from this leadership, which counts upwards,
//    or from one before it, whose windows lie below the row that this one has applied before its
//    first. The answer itself may be late, and this node deposed by then: it is still above all
//    that were received before the question.
//
// Without the second step a deposed leader would go on giving out what is left of its window, below
// what its successor has given out already.
//
// Timestamps also measure time. A new leader must start above its predecessor's window, which ends
// in the future, so it first waits until its own time has reached that end: at most about
// the window's lead. Starting at once would make the time jump and keys expire early. Neither
// promise depends on this wait.
//
// A predecessor that is alive spares it the wait, by handing over the rest of its window. That goes
// to one node for one term, and counts only while the row is that window's end, so both promises
// hold.
//
// Place in the picture: on every node, beside its replica of group 1; asked by OracleClients, the
// one of its own node included.
#pragma once

#include <chrono>
#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>

#include "base/clock.h"
#include "base/function.h"
#include "base/status.h"
#include "raft/core/types.h"
#include "shard/oracle/asker.h"
#include "shard/oracle/oracle_time.h"
#include "shard/oracle/timestamp_oracle.h"

namespace flotilla {

class OracleServer {
 public:
  struct World {
    const Clock* clock = nullptr;
    // Calls back with the term in which this node led the directory at some moment after the call,
    // everything of earlier terms being applied; NOT_LEADER otherwise.
    std::function<void(const OracleAsker&, UniqueFunction<void(StatusOr<raft::Term>)>)> confirm;
    // What the row says here.
    std::function<Timestamp()> row;
    // Moves the row, if it says `from`. OK: that is durable.
    std::function<void(const TimestampOracle::Move&, UniqueFunction<void(const Status&)>)> move_row;
    // See AskClocks().
    std::function<void(UniqueFunction<void(std::optional<std::chrono::microseconds>)>)> ask_clocks;
    // Runs the closure after the delay, in any thread.
    std::function<void(Duration, Closure)> after;
  };
  explicit OracleServer(World world) : world_(std::move(world)) {}

  using Done = UniqueFunction<void(StatusOr<Timestamp>)>;
  // `count` timestamps, the first of which is given to `done`, in any thread, which must not block.
  // NOT_LEADER, BAD_REQUEST, or what prevents the window from being extended. Any thread.
  void Take(std::uint64_t count, const OracleAsker& asker, Done done);
  // The next timestamp of the window, however far that is behind the time. Both promises hold for
  // it. The window is not extended: the result is an error if it is used up or being moved.
  void TakeIdle(const OracleAsker& asker, Done done);

  // This node leads the directory no more: who waits is turned away. Any thread.
  void OnDeposed();

  // The rest of its window, for the leader of a later term than `term`. Any thread.
  std::optional<TimestampOracle::Rest> GiveUpBefore(raft::Term term);
  // Another node has given this one the rest of its window, for use in `term`. Any thread.
  void OnHandover(raft::Term term, const TimestampOracle::Rest& rest);

  // The row may have changed. To be called on every node, leading or not. Any thread.
  void OnRow();

 private:
  struct Waiting {
    std::uint64_t count = 0;
    Done done;
    std::chrono::microseconds since{0};  // the store's time when it began to wait
  };

  void OnConfirmed(StatusOr<raft::Term> term, Waiting waiting);
  // Extends the window if it is time to. Lets go of the lock.
  void Extend(std::unique_lock<std::mutex> lock);
  void OnMoved(raft::Term term, const TimestampOracle::Move& move, const Status& status);
  // Answers those who wait, with `status` if that is an error. Lets go of the lock.
  void Serve(std::unique_lock<std::mutex> lock, const Status& status);
  void OnClocks(raft::Term term, std::optional<std::chrono::microseconds> reached);
  void OnWaited(raft::Term term);
  void OnPauseEnded();
  // With the lock held.
  bool TakeHandover();
  // Nothing if the window is too short, or if it has begun a pause. `time` is Time().
  std::optional<Timestamp> AllocateFor(const Waiting& waiting, std::chrono::microseconds time);
  std::chrono::microseconds Time() {
    return time_.Advance(world_.clock->WallNow(), world_.clock->Now());
  }

  const World world_;
  std::mutex mutex_;
  TimestampOracle oracle_;
  raft::Term term_;      // in which it has what it has
  bool moving_ = false;  // the row
  MonoTime moving_since_{};
  bool waits_ = false;        // until it may move the row
  raft::Term handover_term_;  // the last for which it was given one
  std::optional<TimestampOracle::Rest> handover_;
  OracleTime time_;
  bool asking_ = false;  // for the voters' clocks
  MonoTime ask_next_{};
  std::deque<Waiting> waiting_;  // for the window
  // A millisecond has room for kWriteTimestampsMax. Further requests wait for the next one, or else
  // a burst would move the time ahead.
  enum class Pause : std::uint8_t { kNone, kNeedsTimer, kRunning };
  Pause pause_ = Pause::kNone;
  std::uint64_t counted_ms_ = 0;
  std::uint64_t issued_in_ms_ = 0;
  // Timers may outlive this object; they ask here first.
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace flotilla
