// StaleReads: serves the reads that any replica may answer from its own state (snapshot, session,
// bounded-staleness and eventual reads) without the raft strand or the leader. README.md has the
// rules.
//
// Any thread. It has no mutable state.
#pragma once

#include <cstdint>
#include <vector>

#include "base/clock.h"
#include "base/executor.h"
#include "kv/store.h"
#include "raft/group.h"
#include "shard/replica/state/leadership.h"
#include "shard/replica/state/replica_inbox.h"
#include "shard/replica/time/closed_times.h"

namespace flotilla {

class StaleReads {
 public:
  // The reads that this replica cannot serve.
  struct Unread {
    std::vector<Ticket> behind;      // They need entries that it has not applied yet.
    std::vector<Ticket> for_leader;  // They met an intent, or need versions that are gone.
  };
  // Whether long reads (long_reads.h) and reads from disk are deferred to the executor's threads
  // for them.
  enum class LongReads : std::uint8_t { kLater, kAtOnce };

  StaleReads(kv::Store& store, raft::Group& group, ClosedTimes& closed,
             const Leadership& leadership, ReplicaInbox& inbox, Executor& executor,
             const Clock& clock);

  // Serves what it can on the calling thread. A deferred read that cannot be served when its turn
  // comes goes to the leader.
  Unread Serve(const std::vector<Ticket>& tickets, LongReads long_reads);

 private:
  // Returns false if the read is to be served inline.
  bool Defer(const Ticket& ticket);
  void DeferToDisk(std::vector<Ticket> tickets, Unread& unread);
  void ServeDeferred(std::vector<Ticket> tickets);

  kv::Store& store_;
  raft::Group& group_;
  ClosedTimes& closed_;
  const Leadership& leadership_;
  ReplicaInbox& inbox_;
  Executor& executor_;
  const Clock& clock_;
};

}  // namespace flotilla
