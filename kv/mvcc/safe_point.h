// SafePoint: the oldest timestamp at which a group serves reads.
//
// It trails the group's time by the retention, and waits for known readers up to a cap. It is
// written with every batch; garbage collection uses only the flushed value (FlushTracker).
//
// Advance(), RaiseTo() and Reset() belong to the apply strand. The rest may run on any thread.
#pragma once

#include <atomic>
#include <cstdint>

#include "base/status.h"
#include "base/types.h"
#include "kv/types/store_options.h"

namespace flotilla::kv {

class SafePoint {
 public:
  SafePoint(GroupId group, const ReaderHorizon& readers, std::uint64_t retention_ms)
      : group_(group), readers_(readers), retention_ms_(retention_ms) {}

  Timestamp value() const { return Timestamp(value_.load()); }
  // TIMESTAMP_TOO_OLD if versions that were visible at `as_of` may be gone. Zero means now. Call it
  // after creating the iterator, which keeps everything that is collected later.
  Status CheckReadable(Timestamp as_of) const;

  std::uint64_t retention_ms() const { return retention_ms_.load(std::memory_order_relaxed); }
  void set_retention_ms(std::uint64_t ms) { retention_ms_.store(ms, std::memory_order_relaxed); }
  // Advance() does not pass `hold` unless that is zero.
  void set_hold(Timestamp hold) { hold_.store(hold ? hold.value() : UINT64_MAX); }

  // Moves it as far as the group's time `now` allows, and never back. It does not pass `resolved`,
  // the timestamp below all intents, because reads that do not wait for an intent read there.
  void Advance(Timestamp now, Timestamp resolved);
  void RaiseTo(Timestamp timestamp) {
    if (timestamp > value()) value_.store(timestamp.value());
  }
  // Sets the value that a database has stored, which may be lower.
  void Reset(Timestamp stored) { value_.store(stored.value()); }

 private:
  const GroupId group_;
  const ReaderHorizon& readers_;
  std::atomic<std::uint64_t> retention_ms_;
  std::atomic<std::uint64_t> hold_{UINT64_MAX};
  std::atomic<std::uint64_t> value_{0};
};

}  // namespace flotilla::kv
