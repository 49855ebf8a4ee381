// TailReads: holds the tail reads of watches (kv/types/changes.h) until the group has applied a
// change of their keys.
//
// A tail read needs no ReadIndex. Entry timestamps increase, so committed state is complete up to
// its last timestamp, except for intents, also on a follower.
//
// Raft strand. The reads are evaluated on the pool.
#pragma once

#include <optional>
#include <utility>
#include <vector>

#include "base/executor.h"
#include "kv/store.h"
#include "raft/group.h"
#include "shard/replica/async/async_replication.h"
#include "shard/replica/state/leadership.h"
#include "shard/request/pending_batch.h"

namespace flotilla {

class TailReads {
 public:
  TailReads(kv::Store& store, raft::Group& group, const Leadership& leadership,
            AsyncReplication& async, Executor& executor)
      : store_(store), group_(group), leadership_(leadership), async_(async), executor_(executor) {}

  void Add(Ticket ticket) { parked_.push_back({.ticket = std::move(ticket)}); }
  // Evaluates the reads that have not seen all applied entries. A follower redirects those that are
  // not of ReadBy::kNearest.
  void Run();
  // Fails all reads, and those that are added later.
  void Stop(const Status& status);

 private:
  struct Read {
    Ticket ticket;
    // The rest holds only in this term, because an asynchronous leader
    // applies entries that may be lost.
    raft::Term term = {};
    // No key of the request has changed between its `after` and this timestamp.
    Timestamp after = {};
    // The applied index at its last evaluation.
    std::optional<raft::Index> seen = {};
  };

  bool ServesAsFollower(const Read& read) const;
  // Any thread. Responds to the reads that have changes, and gives the others back to the strand.
  void Evaluate(std::vector<Read> reads, bool memory_only);
  // Any thread. The response waits until everything that the read has seen is committed.
  void Respond(Read read, StatusOr<kv::ChangesPage> page, AnswerCollector& answers);

  kv::Store& store_;
  raft::Group& group_;
  const Leadership& leadership_;
  AsyncReplication& async_;
  Executor& executor_;

  std::vector<Read> parked_;
  Status stopped_;
};

}  // namespace flotilla
