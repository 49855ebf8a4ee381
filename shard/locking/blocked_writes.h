// BlockedWrites: the plain writes that wait for replicated locks in one group.
//
// Prepares that only read a key do not conflict with each other, so their shared locks can overlap
// for ever and starve a write of that key. A write therefore stays here from its first conflict
// until it is proposed again, and later prepares that conflict with it queue behind it.
//
// Any thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <map>
#include <mutex>
#include <optional>
#include <utility>
#include <vector>

#include "kv/txn/locks.h"
#include "shard/api/lock_request.h"
#include "shard/request/pending_batch.h"

namespace flotilla {

class BlockedWrites {
 public:
  bool empty() const { return empty_.load(); }

  // The write waits for `obstacle` now.
  void Add(const Ticket& write, const kv::Obstacle& obstacle);
  bool Contains(const Ticket& write);
  void Remove(const Ticket& write);
  void DropAnswered();
  void Clear();

  // What the oldest write that conflicts with the spans waits for. If that transaction has left
  // `locks`, the write is on its way back into the queue of proposals.
  std::optional<kv::Obstacle> FindAhead(std::vector<LockSpan> spans, const kv::Locks& locks,
                                        MonoTime now);

 private:
  struct Write {
    Ticket ticket;
    std::vector<LockSpan> spans;
    kv::Obstacle obstacle;
    // When a prepare first found the obstacle gone.
    std::optional<MonoTime> freed_at = {};
  };
  using Writes = std::map<std::uint64_t, Write>;
  using Key = std::pair<const PendingBatch*, std::uint32_t>;

  static Key KeyOf(const Ticket& ticket) { return {ticket.batch.get(), ticket.slot}; }
  // Requires the mutex. The result must be destroyed without it; see Ticket.
  Writes::node_type Extract(Writes::iterator write);

  std::mutex mutex_;
  // In the order of arrival.
  Writes writes_;
  std::map<Key, Writes::iterator> by_ticket_;
  std::uint64_t next_ = 0;
  std::atomic<bool> empty_ = true;
};

}  // namespace flotilla
