// WriteResponder: turns the outcome of a proposed entry into responses to its writes, and releases
// their places in the lock table.
//
// Complete() runs on the apply strand, and Fail() on that or the raft strand. It has no mutable
// state.
#pragma once

#include <vector>

#include "kv/store.h"
#include "shard/replica/async/async_replication.h"
#include "shard/replica/read/read_evaluator.h"
#include "shard/replica/state/concurrency_manager.h"
#include "shard/replica/state/leadership.h"
#include "shard/replica/state/replica_inbox.h"

namespace flotilla {

class WriteResponder {
 public:
  // Command i of the entry is `writes[i]`, and has the timestamp `first + i`.
  struct Entry {
    raft::Index index = {};
    Timestamp first;
    std::vector<Ticket> writes;
  };

  WriteResponder(const kv::Store& store, const Leadership& leadership, ReplicaInbox& inbox,
                 ConcurrencyManager& concurrency, AsyncReplication& async,
                 ReadEvaluator& evaluator);

  // Each entry gets exactly one of these calls, which may move its writes away.

  // The entry was applied with these results.
  void Complete(Entry& entry, const std::vector<kv::WriteResult>& results);
  // The entry is known or presumed to be lost. NOT_LEADER means known: the writes are redirected.
  void Fail(Entry& entry, const Status& status);

 private:
  const kv::Store& store_;
  const Leadership& leadership_;
  ReplicaInbox& inbox_;
  ConcurrencyManager& concurrency_;
  AsyncReplication& async_;
  ReadEvaluator& evaluator_;
};

}  // namespace flotilla
