// ProtocolSniffer: shows the first bytes of each connection, so that one port can serve several
// protocols. It waits for them on a thread of its own, and consumes nothing.
//
// A connection that stays silent for 10 s is closed, and so is the oldest of too many.
#pragma once

#include <deque>
#include <functional>
#include <memory>
#include <string_view>

#include "base/clock.h"
#include "base/executor.h"
#include "base/mutex.h"

namespace flotilla {

class ProtocolSniffer {
 public:
  // Takes over the descriptor. It runs on the sniffer's thread.
  using HandOver = std::function<void(int descriptor, std::string_view greeting)>;
  // How many bytes the greeting must have, as far as its first ones tell. Null means one.
  using Measure = std::size_t (*)(std::string_view first);

  ProtocolSniffer(Executor& executor, const Clock* clock, Measure measure = nullptr);
  // Call Stop(), and stop the executor, first.
  ~ProtocolSniffer();
  ProtocolSniffer(const ProtocolSniffer&) = delete;
  ProtocolSniffer& operator=(const ProtocolSniffer&) = delete;

  // Takes over the descriptor of a new connection. Any thread. `on_partial` may be null; it runs
  // once, on the sniffer's thread, if the greeting does not arrive in one piece.
  void Add(int descriptor, HandOver hand_over, std::function<void(int)> on_partial = nullptr);
  void Stop();

 private:
  struct Waiting {
    int descriptor = -1;
    MonoTime since;
    HandOver hand_over;
    std::function<void(int)> on_partial;
    int wanted_bytes = 1;
  };

  void Run();
  // Hands over or closes a readable connection, or returns false if it needs more bytes.
  bool Examine(Waiting& one) const;
  // Moves new connections to `waiting_`. Returns false after Stop().
  bool Collect();

  const Clock* const clock_;
  const Measure measure_;
  const int wake_;
  std::unique_ptr<Strand> strand_;
  // Oldest first; only the thread uses it.
  std::deque<Waiting> waiting_;
  Mutex mutex_;
  std::deque<Waiting> added_ ABSL_GUARDED_BY(mutex_);
  bool stopped_ ABSL_GUARDED_BY(mutex_) = false;
};

}  // namespace flotilla
