// ResponseMemory: the share of a node's memory for the responses of the native API.
//
// The size of a response is known only once it has been read. So a read's first attempt has a
// limit, which falls with the number of open reads. A read that exceeds it waits for a reservation,
// and is made again. The transports count what they have yet to send.
//
// Any thread. Destroy it after the executor has stopped.
#pragma once

#include <absl/functional/function_ref.h>

#include <atomic>
#include <cstddef>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "base/executor.h"
#include "server/memory/memory_queue.h"
#include "server/memory/running_writes.h"
#include "shard/api/gateway.h"
#include "shard/api/memory_gate.h"

namespace flotilla {

class ResponseMemory {
 public:
  // It keeps the room for a response that is being read again.
  using Reservation = std::shared_ptr<MemoryQueue::Claim>;

  ResponseMemory(std::shared_ptr<MemoryQueue> queue, Executor* executor, const Clock* clock)
      : queue_(std::move(queue)), strand_(executor->NewStrand("response memory")), clock_(clock) {}

  // Lowers the limits of the reads. The requests count as open until the result has their
  // responses.
  std::shared_ptr<AnswerSink> LimitFirstAttempts(std::vector<GatewayRequest>& requests,
                                                 std::shared_ptr<AnswerSink> sink) const;
  // Whether a response that has been read may go to its transport now.
  bool HasRoom(std::size_t bytes) const {
    return bytes <= queue_->BypassBytesMax() || !queue_->IsExhausted();
  }
  // Null unless there is room now.
  Reservation TryReserve(std::size_t bytes) const;
  // Calls `done` once there is room, or with null after the deadline. A read that may hold locks
  // passes the queue once a reservation has expired, because the others may be waiting for it.
  void Await(std::size_t bytes, MonoTime deadline, UniqueFunction<void(Reservation)> done,
             bool may_hold_locks = false) const;

  // Ends the reservation once its read should have ended. That may be waiting for a lock whose
  // holder needs memory.
  void ExpireSoon(const Reservation& reservation, std::size_t bytes) const;

  // Await() and ExpireSoon() as a MemoryGate.
  void Admit(std::size_t bytes, MonoTime deadline, UniqueFunction<void(MemoryGrant)> done) const;

  // What one stream may have reserved, so that a stalled one leaves room for the others.
  std::size_t stream_bytes_max() const { return queue_->bytes_max() / 16; }
  const std::shared_ptr<MemoryQueue>& queue() const { return queue_; }
  // The uncommitted writes of large transactions, which have a share of the same size.
  std::atomic<std::size_t>& buffered_writes() const { return buffered_writes_; }
  const RunningWrites& running_writes() const { return running_writes_; }
  MonoTime Now() const { return clock_->Now(); }

 private:
  class Waiter;

  std::size_t ClaimFor(std::size_t bytes) const;

  const std::shared_ptr<MemoryQueue> queue_;
  const std::unique_ptr<Strand> strand_;
  const Clock* const clock_;
  const RunningWrites running_writes_{queue_};
  // Scans are counted apart, because one that exceeds its limit has read its whole page in vain.
  mutable std::atomic<std::size_t> open_scans_ = 0;
  mutable std::atomic<std::size_t> open_others_ = 0;
  mutable std::atomic<std::size_t> buffered_writes_ = 0;
  mutable std::atomic<std::uint64_t> expiries_ = 0;
};

// Counts a write among the running ones. `memory` is null if there is no limit. The grant of a
// small write is null, and only a large one needs the address of its connection.
StatusOr<MemoryGrant> AdmitWrite(const ResponseMemory* memory, std::size_t bytes,
                                 absl::FunctionRef<std::string()> address);
// Zero for a read.
std::size_t CommandBytesOf(const GatewayRequest& request);

// The limit for the next attempt of a read whose response has exceeded its limit.
std::size_t NextResponseLimit(const GatewayRequest& read);
// The limit within which any response to the read fits.
std::size_t LargestResponseLimit(const GatewayRequest& read);

}  // namespace flotilla
