// LockWaits: requests that cannot go on at one group before a transaction has come to its end
// there.
//
// Place in the picture: a replica puts in what its store has turned away, and is given it back when
// the store says that the transaction holds nothing there any more. Whoever was given nothing to
// wait for finds its transaction gone already: see Wait().
//
// A prepare waits for a younger transaction as long as necessary, but only briefly for an older one
// (wait-die: Rosenkrantz, Stearns, Lewis: System Level Concurrency Control, 1978). The exception is
// a transaction that began after the holder's prepare. The holder may have committed before that,
// and is then no conflict however late it is resolved. The deadlock detector covers such waits.
//
// Any thread.
#pragma once

#include <cstddef>
#include <map>
#include <mutex>
#include <vector>

#include "kv/txn/locks.h"
#include "shard/request/pending_batch.h"
#include "shard/wire/wait_report.h"

namespace flotilla {

class LockWaits {
 public:
  // Look afterwards whether the transaction is still there: if not, Take() may have come before.
  void Wait(kv::TxnId txn, Ticket ticket);
  // Those that wait for it.
  std::vector<Ticket> Take(kv::TxnId txn);
  std::vector<Ticket> TakeAll();
  bool empty() const {
    const std::lock_guard lock(mutex_);
    return waiting_.empty();
  }

  // Transactions that wait here, for whom.
  std::vector<ReportedWait> Waits(std::size_t count) const;
  std::vector<Ticket> TakeOf(kv::TxnId waiter);

  // The waiting steps of transactions that began after the holder, but not after its prepare.
  std::vector<Ticket> TakeYounger(const kv::LockHolder& holder);

  // Those whose requests have got another answer, as at their deadline: their transaction may last.
  void DropAnswered();

 private:
  mutable std::mutex mutex_;
  std::map<kv::TxnId, std::vector<Ticket>> waiting_;
};

}  // namespace flotilla
