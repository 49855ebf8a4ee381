// LongWorkPace: how long work that can wait is held back while the process has much else to do.
//
// Purpose: a low priority alone does not protect writers from a scan. It runs whenever they wait
// for the disk, and its pages are then encoded and sent by the very threads that they need. So
// beside other work it gets a share of the processors, as CockroachDB's elastic work does; alone,
// all.
//
// Any thread; times are the caller's.
#pragma once

#include <cstddef>
#include <mutex>

#include "base/clock.h"

namespace flotilla {

class LongWorkPace {
 public:
  // Nothing is held back for longer, however many share the pace: a client leaves a node that has
  // been silent for half a second.
  static constexpr Duration kPauseMax = std::chrono::milliseconds(300);

  // `process_cpu`, here and below: what all threads have used so far.
  LongWorkPace(std::size_t cores, MonoTime now, Duration process_cpu);

  // How long the next piece of work should wait.
  Duration Pause(MonoTime now, Duration process_cpu);
  // A piece has ended, and used so much of a processor.
  void Worked(MonoTime now, Duration cpu);

 private:
  const Duration::rep cores_;
  std::mutex mutex_;
  MonoTime looked_;       // at how busy the process is
  Duration process_cpu_;  // then
  Duration worked_{0};    // since
  bool busy_ = false;
  MonoTime next_;  // when the share allows for more
};

}  // namespace flotilla
