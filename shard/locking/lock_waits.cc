#include "shard/locking/lock_waits.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "kv/format/txn_command.h"
#include "shard/request/request_kinds.h"

namespace flotilla {

std::vector<ReportedWait> LockWaits::Waits(std::size_t count) const {
  std::vector<ReportedWait> waits;
  std::lock_guard lock(mutex_);
  for (const auto& [txn, waiting] : waiting_) {
    for (const Ticket& ticket : waiting) {
      if (waits.size() >= count) return waits;
      if (ticket.batch->Answered(ticket.slot)) continue;
      std::optional<BlockedTxn> waiter = BlockedTxnOf(ticket.request());
      if (!waiter || waiter->owner.txn == txn) continue;
      waits.push_back({.waiter = waiter->owner,
                       .key = std::move(waiter->key),
                       .for_whom = {{.txn = txn, .coordinator = {}, .since = txn}}});
    }
  }
  return waits;
}

std::vector<Ticket> LockWaits::TakeOf(kv::TxnId waiter) {
  std::vector<Ticket> taken;
  std::lock_guard lock(mutex_);
  for (auto& [txn, waiting] : waiting_) {
    std::erase_if(waiting, [&](Ticket& ticket) {
      const std::optional<BlockedTxn> blocked = BlockedTxnOf(ticket.request());
      if (!blocked || blocked->owner.txn != waiter) return false;
      taken.push_back(std::move(ticket));
      return true;
    });
  }
  return taken;
}

void LockWaits::Wait(kv::TxnId txn, Ticket ticket) {
  std::lock_guard lock(mutex_);
  waiting_[txn].push_back(std::move(ticket));
}

std::vector<Ticket> LockWaits::Take(kv::TxnId txn) {
  std::lock_guard lock(mutex_);
  const auto found = waiting_.find(txn);
  if (found == waiting_.end()) return {};
  std::vector<Ticket> tickets = std::move(found->second);
  waiting_.erase(found);
  return tickets;
}

std::vector<Ticket> LockWaits::TakeAll() {
  std::lock_guard lock(mutex_);
  std::vector<Ticket> tickets;
  for (auto& [txn, waiting] : waiting_) {
    std::move(waiting.begin(), waiting.end(), std::back_inserter(tickets));
  }
  waiting_.clear();
  return tickets;
}

std::vector<Ticket> LockWaits::TakeYounger(const kv::LockHolder& holder) {
  std::vector<Ticket> younger;
  std::lock_guard lock(mutex_);
  const auto found = waiting_.find(holder.txn);
  if (found == waiting_.end()) return younger;
  std::erase_if(found->second, [&](Ticket& ticket) {
    kv::TxnId own;
    if (!ticket.is_write() || !kv::PeekTxnId(ticket.command(), own)) return false;
    // A transaction's id is its start timestamp.
    if (own < holder.txn || Timestamp(own.value()) > holder.prepared) return false;
    younger.push_back(std::move(ticket));
    return true;
  });
  return younger;
}

void LockWaits::DropAnswered() {
  std::vector<Ticket> dropped;  // goes after the lock: the end of a batch may call its sink
  std::lock_guard lock(mutex_);
  for (auto& [txn, waiting] : waiting_) {
    std::erase_if(waiting, [&](Ticket& ticket) {
      if (!ticket.batch->Answered(ticket.slot)) return false;
      dropped.push_back(std::move(ticket));
      return true;
    });
  }
  std::erase_if(waiting_, [](const auto& one) { return one.second.empty(); });
}

}  // namespace flotilla
