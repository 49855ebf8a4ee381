// TtlTicker: decides when a leader proposes a tick, an empty entry that advances the group's time.
//
// Keys expire in replicated time, which is the timestamp of the last applied entry, so nothing
// expires in a group without entries. The wall clock only decides when to try: a tick whose
// timestamp turns out to be too early is not proposed.
//
// AdvanceTo() and TickIsNear() may be called from any thread, the rest on the raft strand.
#pragma once

#include <atomic>
#include <cstdint>

#include "base/clock.h"
#include "kv/store.h"

namespace flotilla {

class TtlTicker {
 public:
  TtlTicker(const kv::Store& store, const Clock& clock) : store_(store), clock_(clock) {}

  // Requests a tick at about `ms`, which is the current time, even if no key expires.
  void AdvanceTo(std::uint64_t ms) { requested_ms_.store(ms); }
  // Whether a tick is due so soon that the group must not be quiesced.
  bool TickIsNear() const;

  // Whether the leader should get a timestamp for a tick now.
  bool TickIsDue() const;
  // Whether to propose a tick at `at`. If that is too early, the next attempt is postponed.
  bool AcceptTick(Timestamp at);
  void StartServing();

 private:
  // The time that replicated time has to pass next, or 0.
  std::uint64_t TargetMs() const;

  const kv::Store& store_;
  const Clock& clock_;

  std::atomic<std::uint64_t> requested_ms_{0};
  // The last tick's time, and when it was proposed.
  std::uint64_t ticked_to_ms_ = 0;
  MonoTime ticked_at_{};
  MonoTime not_before_{};
};

}  // namespace flotilla
