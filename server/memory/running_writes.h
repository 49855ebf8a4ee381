// RunningWrites: bounds the large native writes that have been decoded and have no response yet.
// Each is in memory several times. Waiting would keep it there, so the excess is refused.
//
// A flood would take all room as soon as it is free. So the connections that send one large write
// at a time can always have a part of the share, or one write.
//
// Any thread. Grants may outlive this object.
#pragma once

#include <cstddef>
#include <memory>
#include <string>

#include "base/clock.h"
#include "base/status.h"
#include "server/memory/memory_queue.h"
#include "shard/api/memory_gate.h"

namespace flotilla {

class RunningWrites {
 public:
  // The total is bounded by twice the current share of `responses`, and two writes.
  explicit RunningWrites(std::shared_ptr<const MemoryQueue> responses);

  // `address` identifies the connection.
  StatusOr<MemoryGrant> Add(std::size_t bytes, const std::string& address, MonoTime now) const;

 private:
  struct State;

  const std::shared_ptr<const MemoryQueue> responses_;
  const std::shared_ptr<State> state_;
};

}  // namespace flotilla
