// ReadEvaluator: evaluates reads against the store as it is now, and responds to them.
//
// The caller must already have established that this state is new enough (ReadPath). A read that
// meets an intent is parked. A locking scan learns only from its page which keys it needs, so it
// acquires those locks here and is then resubmitted to read again under them.
//
// Any thread. It has no mutable state.
#pragma once

#include <cstddef>
#include <optional>
#include <vector>

#include "kv/store.h"
#include "shard/replica/async/async_replication.h"
#include "shard/replica/state/concurrency_manager.h"
#include "shard/replica/state/leadership.h"
#include "shard/replica/state/replica_inbox.h"

namespace flotilla {

class ReadEvaluator {
 public:
  ReadEvaluator(kv::Store& store, const Leadership& leadership, ReplicaInbox& inbox,
                ConcurrencyManager& concurrency, AsyncReplication& async)
      : store_(store),
        leadership_(leadership),
        inbox_(inbox),
        concurrency_(concurrency),
        async_(async) {}

  // With `not_in_memory`, nothing waits for the disk: the reads that would are added there.
  void Evaluate(const std::vector<Ticket>& reads, std::vector<Ticket>* not_in_memory = nullptr);

 private:
  void LockingGet(const Ticket& read, AnswerCollector& answers, std::vector<Ticket>* not_in_memory);
  void LockingScan(const Ticket& read, AnswerCollector& answers,
                   std::vector<Ticket>* not_in_memory);
  // Locks the first `limit` free rows of `page` and removes the others. Returns false if the read
  // has failed or was resubmitted.
  bool LockFreeRows(const Ticket& read, std::size_t limit, kv::ScanPage& page,
                    AnswerCollector& answers);
  void TxnRecord(const Ticket& read, AnswerCollector& answers);
  void OnIntent(const Ticket& locking_read, const kv::Obstacle& obstacle, AnswerCollector& answers);
  // Transactions act on these responses, so they wait until the state that was read is committed.
  void Respond(const Ticket& read, GatewayAnswer answer, AnswerCollector& answers);
  AnswerOrigin Origin() const { return leadership_.Origin(store_.last_timestamp()); }

  kv::Store& store_;
  const Leadership& leadership_;
  ReplicaInbox& inbox_;
  ConcurrencyManager& concurrency_;
  AsyncReplication& async_;
};

}  // namespace flotilla
