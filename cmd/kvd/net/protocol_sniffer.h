// ProtocolSniffer: tells TLS connections from plaintext ones by their first byte, so that one port
// can serve both. It waits for that byte on a thread of its own, and consumes nothing.
//
// A connection that stays silent for 10 s is closed, and so is the oldest of too many.
#pragma once

#include <deque>
#include <functional>
#include <memory>

#include "base/clock.h"
#include "base/executor.h"
#include "base/mutex.h"

namespace flotilla {

class ProtocolSniffer {
 public:
  // Takes over the descriptor. It runs on the sniffer's thread.
  using HandOver = std::function<void(int descriptor, bool tls)>;

  ProtocolSniffer(Executor& executor, const Clock* clock);
  // Call Stop(), and stop the executor, first.
  ~ProtocolSniffer();
  ProtocolSniffer(const ProtocolSniffer&) = delete;
  ProtocolSniffer& operator=(const ProtocolSniffer&) = delete;

  // Takes over the descriptor of a new connection. Any thread.
  void Add(int descriptor, HandOver hand_over);
  void Stop();

 private:
  struct Waiting {
    int descriptor = -1;
    MonoTime since;
    HandOver hand_over;
  };

  void Run();
  // Moves new connections to `waiting_`. Returns false after Stop().
  bool Collect();

  const Clock* const clock_;
  const int wake_;
  std::unique_ptr<Strand> strand_;
  // Oldest first; only the thread uses it.
  std::deque<Waiting> waiting_;
  Mutex mutex_;
  std::deque<Waiting> added_ ABSL_GUARDED_BY(mutex_);
  bool stopped_ ABSL_GUARDED_BY(mutex_) = false;
};

}  // namespace flotilla
