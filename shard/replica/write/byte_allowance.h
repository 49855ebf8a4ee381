// ByteAllowance: how much a leader may still write before its keyspace must be measured again
// (node/control/quota_monitor.h). It counts whole commands, so it is an upper bound on growth.
//
// Take() runs on the raft strand, and the other methods on any thread.
#pragma once

#include <atomic>
#include <cstdint>

#include "base/types.h"

namespace flotilla {

class ByteAllowance {
 public:
  class Listener {
   public:
    // It runs on the raft strand, once for each Set(), and must not block.
    virtual void OnAllowanceLow(GroupId group) = 0;

   protected:
    ~Listener() = default;
  };

  // Both bounds are values of taken(). The listener must outlive the last call of Take().
  void Set(std::uint64_t alert_at, std::uint64_t refuse_at, Listener* listener) {
    alert_at_ = alert_at;
    refuse_at_ = refuse_at;
    listener_ = listener;
  }
  void Lift() { listener_ = nullptr; }
  bool limited() const { return listener_.load(std::memory_order_relaxed) != nullptr; }
  // The sum of all that Take() has allowed.
  std::uint64_t taken() const { return taken_; }

  // The last write may exceed the allowance.
  bool Take(GroupId group, std::uint64_t bytes) {
    Listener* const listener = listener_;
    if (listener == nullptr) return true;
    if (taken_ >= refuse_at_) return false;
    const std::uint64_t taken = taken_ += bytes;
    std::uint64_t alert_at = alert_at_;
    if (taken >= alert_at && alert_at_.compare_exchange_strong(alert_at, UINT64_MAX))
      listener->OnAllowanceLow(group);
    return true;
  }

 private:
  std::atomic<std::uint64_t> taken_ = 0;
  std::atomic<std::uint64_t> alert_at_ = 0;
  std::atomic<std::uint64_t> refuse_at_ = 0;
  std::atomic<Listener*> listener_ = nullptr;
};

}  // namespace flotilla
