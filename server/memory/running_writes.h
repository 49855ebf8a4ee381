// RunningWrites: bounds the large native writes that have been decoded and have no response yet.
// Each is in memory several times. Waiting would keep it there, so the excess is refused.
//
// Any thread. Grants may outlive this object.
#pragma once

#include <atomic>
#include <cstddef>
#include <memory>
#include <utility>

#include "base/status.h"
#include "server/memory/memory_queue.h"
#include "shard/api/memory_gate.h"

namespace flotilla {

class RunningWrites {
 public:
  // The total is bounded by twice the current share of `responses`, and one write.
  explicit RunningWrites(std::shared_ptr<const MemoryQueue> responses)
      : responses_(std::move(responses)) {}

  // The grant of a small write is null.
  StatusOr<MemoryGrant> Add(std::size_t bytes) const {
    if (bytes <= kSmallResponseBytes) return MemoryGrant();
    const std::size_t others = total_->fetch_add(bytes);
    MemoryGrant grant(total_.get(), [total = total_, bytes](const void*) { *total -= bytes; });
    if (others <= 2 * responses_->CurrentBytesMax()) return grant;
    return Error(Reason::kOverloaded,
                 "the node has too many large writes in flight: slow down and try again");
  }

 private:
  const std::shared_ptr<const MemoryQueue> responses_;
  const std::shared_ptr<std::atomic<std::size_t>> total_ =
      std::make_shared<std::atomic<std::size_t>>(0);
};

}  // namespace flotilla
