// ConcurrencyManager: parks the requests that conflict with a transaction, and resubmits them when
// the conflict ends. There are two kinds of conflict:
//
//   locks    unreplicated, in the leader's lock table (shard/locking/README.md); checked before a
//            read is evaluated or a write is proposed
//   intents  replicated, written by a prepare; found by the store during evaluation
//
// A parked request is resubmitted to the inbox or failed. Every write that has passed AdmitWrite()
// must be reported to OnWriteEnded() or OnWriteApplied(), because it may hold a place in the table.
//
// Any thread. The tables have their own mutexes, which are never held together or while a
// request is resubmitted or failed.
#pragma once

#include <cstddef>
#include <optional>
#include <vector>

#include "base/clock.h"
#include "kv/store.h"
#include "raft/group.h"
#include "shard/locking/blocked_writes.h"
#include "shard/locking/group_locks.h"
#include "shard/locking/lock_waits.h"
#include "shard/replica/state/leadership.h"
#include "shard/replica/state/replica_host.h"
#include "shard/replica/state/replica_inbox.h"

namespace flotilla {

class ConcurrencyManager {
 public:
  ConcurrencyManager(const kv::Store& store, const raft::Group& group, const Leadership& leadership,
                     ReplicaInbox& inbox, ReplicaHost& host, const Clock& clock);

  const GroupLocks& locks() const { return locks_; }
  // Whether a transaction has locks here, or a request waits for an intent.
  bool contended() const { return !locks_.empty() || !intent_waits_.empty(); }

  // ---- leadership ----------------------------------------------------------------------------

  void StartServing() { locks_.Open(); }
  // Forgets all locks and resubmits all parked requests, which then go to the new leader.
  void OnDeposed();
  void Stop(const Status& status, AnswerCollector& answers);

  // ---- locks ---------------------------------------------------------------------------------

  // Acquires the locks of a locking read. Returns false if it was parked or has failed.
  // `arrival`, the log's end when the read arrived, lets OnWriteApplied() hand the read back.
  bool Acquire(const Ticket& read, std::vector<LockSpan> spans, AnswerCollector& answers,
               const raft::LogEnd& arrival = {});
  // Acquire() for the keys of a ExecutionPath::kLockingGet.
  bool AcquireKeys(const Ticket& read, AnswerCollector& answers, const raft::LogEnd& arrival);
  // Whether the write may be proposed now. Returns false if it was parked or has failed.
  bool AdmitWrite(const Ticket& write);
  // The write has had no effect, or is about to wait for an intent.
  void OnWriteEnded(const Ticket& write);
  // Returns the reads that waited only for this write and may be evaluated now: everything proposed
  // before them is applied, and this node's leadership has been confirmed since they arrived.
  std::vector<Ticket> OnWriteApplied(const Ticket& write);
  // Grants the transaction's locks to the next early readers. Pass the result to Resume().
  GroupLocks::Freed BeginCommit(kv::TxnId txn) { return locks_.BeginCommit(txn); }
  void Resume(GroupLocks::Freed freed);
  void Unlock(kv::TxnId txn) { Resume(locks_.Release(txn)); }
  // Ends the waits that have timed out, and those for keys that the group no longer holds.
  void ExpireWaits(MonoTime now);

  // ---- intents -------------------------------------------------------------------------------

  // Parks the request until the conflicting transaction holds nothing in this group.
  void WaitForIntent(const kv::Obstacle& obstacle, const Ticket& ticket);
  // The store holds nothing of the transaction any more.
  void OnIntentsResolved(kv::TxnId txn);
  void RetryIntentWaiters();
  // See Replica::RefuseYounger().
  void RefuseYounger(const kv::Obstacle& obstacle);
  void DropAnswered();

  // ---- deadlock detection --------------------------------------------------------------------

  // At most `count` waits of transactions. Waits for locks count after `at_least`.
  std::vector<ReportedWait> Waits(MonoTime now, Duration at_least, std::size_t count) const;
  // Fails the transaction's parked requests. Returns whether it had any.
  bool RefuseWaits(kv::TxnId txn, const Status& status);

 private:
  // The two steps of AdmitWrite().
  bool PassLocks(const Ticket& write);
  // What a write that was blocked before still meets, or what a prepare has to queue for.
  std::optional<kv::Obstacle> FindIntentAhead(const Ticket& write);
  // Whether everything proposed up to `then` is applied, and no other node has led since.
  bool LedSince(const raft::LogEnd& then) const;
  void Resubmit(std::vector<Ticket> tickets);

  const kv::Store& store_;
  const raft::Group& group_;
  const Leadership& leadership_;
  ReplicaInbox& inbox_;
  ReplicaHost& host_;
  const Clock& clock_;

  LockWaits intent_waits_;
  BlockedWrites blocked_writes_;
  GroupLocks locks_;
};

}  // namespace flotilla
