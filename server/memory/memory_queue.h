// MemoryQueue: a budget for which calls wait. A node has one for its large requests while they
// run, and several for its large responses, from their first page until they have been sent.
//
// The size of a response is known only at its end, so calls that each hold a part of the budget
// could wait for each other. Therefore the oldest may exceed the budget, and the total is bounded
// by the budget and one response. Calls are served in the order of their first request.
//
// Any thread.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <utility>

#include "base/clock.h"
#include "base/mutex.h"

namespace flotilla {

// A response up to this size waits for no memory, unless very many of them are unsent.
inline constexpr std::size_t kSmallResponseBytes = 128 << 10;
// One up to this size never waits. It takes less memory than its call.
inline constexpr std::size_t kTinyResponseBytes = 8 << 10;

// Whether the process as a whole is near its budget. All shares shrink while it is.
using MemoryPressure = std::function<bool()>;

class MemoryQueue {
 public:
  // A waiting call tries again this often, which evicts the responses that are overdue.
  static constexpr Duration kPollPeriod = std::chrono::milliseconds(500);

  class Holder {
   public:
    virtual ~Holder() = default;
    // Claim::TryGrow() may succeed now.
    virtual void Wake() = 0;
    // Drops a response that its client does not read.
    virtual void Evict() {}
  };

  // Urgent claims count as older than all others.
  enum class Priority : std::uint8_t { kUrgent, kNormal };

  // One call's part, which it returns when it is destroyed.
  class Claim {
   public:
    Claim(std::shared_ptr<MemoryQueue> memory, std::weak_ptr<Holder> holder,
          Priority priority = Priority::kNormal);
    ~Claim();
    Claim(const Claim&) = delete;
    Claim& operator=(const Claim&) = delete;

    // Raises the claim to at least `bytes`, or returns false and keeps its place in the queue.
    bool TryGrow(std::size_t bytes, MonoTime now);
    // The response has this size, and leaves the queue. If its client reads too slowly from now on
    // while other calls wait, it is evicted.
    void BeginSending(std::size_t bytes, MonoTime now);

   private:
    const std::shared_ptr<MemoryQueue> memory_;
    const std::uint64_t serial_;
  };

  // Counts a small response, which has no claim, for as long as it exists.
  class Bypass {
   public:
    Bypass(std::shared_ptr<MemoryQueue> memory, std::size_t bytes)
        : memory_(std::move(memory)), bytes_(bytes) {
      memory_->bypassed_bytes_ += bytes_;
    }
    ~Bypass() { memory_->bypassed_bytes_ -= bytes_; }
    Bypass(const Bypass&) = delete;
    Bypass& operator=(const Bypass&) = delete;

   private:
    const std::shared_ptr<MemoryQueue> memory_;
    const std::size_t bytes_;
  };

  MemoryQueue(std::size_t bytes_max, MemoryPressure pressure)
      : bytes_max_(bytes_max), pressure_(std::move(pressure)) {}

  // The largest response that needs no claim now. These have a second budget of the same size.
  std::size_t BypassBytesMax() const {
    return bypassed_bytes_ < bytes_max_ ? kSmallResponseBytes : kTinyResponseBytes;
  }
  // Whether so many calls wait that further ones should be refused.
  bool IsQueueFull() const;
  // Whether calls wait, or the budget is used up.
  bool IsExhausted() const;
  std::size_t bytes_max() const { return bytes_max_; }
  std::size_t CurrentBytesMax() const { return bytes_max_ / (pressure_() ? 8 : 1); }

 private:
  struct Entry {
    std::weak_ptr<Holder> holder;
    std::size_t bytes = 0;
    MonoTime evict_at = MonoTime::max();
  };

  std::uint64_t Add(std::weak_ptr<Holder> holder, Priority priority);
  // Call these two without the mutex, because a holder's last reference owns its claim.
  void WakeFirst();
  void EvictOverdue(MonoTime now);

  const std::size_t bytes_max_;
  const MemoryPressure pressure_;
  std::atomic<std::size_t> bypassed_bytes_ = 0;
  mutable Mutex mutex_;
  std::uint64_t next_serial_ ABSL_GUARDED_BY(mutex_) = 0;
  std::size_t bytes_ ABSL_GUARDED_BY(mutex_) = 0;
  std::size_t sending_bytes_ ABSL_GUARDED_BY(mutex_) = 0;
  std::map<std::uint64_t, Entry> entries_ ABSL_GUARDED_BY(mutex_);
  // The claims that may still grow, and those of them that wait.
  std::set<std::uint64_t> growing_ ABSL_GUARDED_BY(mutex_);
  std::set<std::uint64_t> waiting_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace flotilla
