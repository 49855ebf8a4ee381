// ResponseMemory: the share of a node's memory for the responses of the native API.
//
// The size of a response is known only once it has been read. If it then finds no room, it is
// dropped, and read again when its turn has come. The transports count what they have yet to send.
//
// Any thread. Destroy it after the executor has stopped.
#pragma once

#include <cstddef>
#include <memory>
#include <utility>
#include <vector>

#include "base/executor.h"
#include "server/auth/caller.h"
#include "server/memory/memory_queue.h"
#include "shard/api/gateway.h"

namespace flotilla {

class ResponseMemory {
 public:
  // It keeps the room for a response that is being read again.
  using Reservation = std::shared_ptr<MemoryQueue::Claim>;

  ResponseMemory(std::shared_ptr<MemoryQueue> queue, Executor* executor, const Clock* clock)
      : queue_(std::move(queue)), strand_(executor->NewStrand("response memory")), clock_(clock) {}

  // Whether a response may go to its transport now. It overtakes none that waits.
  bool HasRoom(std::size_t bytes) const;
  // Calls `done` once there is room, or with null after the deadline.
  void Await(std::size_t bytes, MonoTime deadline, UniqueFunction<void(Reservation)> done) const;

  const std::shared_ptr<MemoryQueue>& queue() const { return queue_; }
  MonoTime Now() const { return clock_->Now(); }

 private:
  class Waiter;

  const std::shared_ptr<MemoryQueue> queue_;
  const std::unique_ptr<Strand> strand_;
  const Clock* const clock_;
};

// One caller's access to the gateway, with reads that wait for memory.
struct MeteredGateway {
  Gateway* gateway = nullptr;
  // Null if there is no limit.
  const ResponseMemory* memory = nullptr;
  // A read is not repeated after the caller has lost a right. It may be null.
  std::shared_ptr<auth::Caller> caller = nullptr;

  void Submit(std::vector<GatewayRequest> requests, std::shared_ptr<AnswerSink> sink) const;
};

}  // namespace flotilla
