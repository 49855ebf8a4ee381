// EarlyReadTracker: passes a contended key to the next transaction as soon as the previous commit
// is in the leader's log, together with the value that the commit will write. The technique is
// known as controlled lock violation; shard/locking/README.md explains why it is safe.
//
// A value is exposed only if its commit is the last proposed write of the key, and only if nothing
// but a lost lock can still refuse that commit.
//
// Raft strand.
#pragma once

#include <string_view>
#include <vector>

#include "kv/format/txn_command.h"
#include "kv/store.h"
#include "raft/group.h"
#include "shard/replica/state/concurrency_manager.h"
#include "shard/replica/state/leadership.h"
#include "shard/replica/state/proposed_values.h"
#include "shard/replica/state/writes_in_flight.h"

namespace flotilla {

class EarlyReadTracker {
 public:
  EarlyReadTracker(const kv::Store& store, const raft::Group& group, const Leadership& leadership,
                   ConcurrencyManager& concurrency)
      : store_(store), group_(group), leadership_(leadership), concurrency_(concurrency) {}

  // Records the values of an entry that was just proposed, and serves the early readers that waited
  // for its commits. The timestamps from `first` on must be unique in the cluster, because a
  // reader's prepare recognizes a value by its timestamp.
  void OnProposed(raft::Index index, Timestamp first, const std::vector<Ticket>& writes);
  // The commits at these timestamps were refused, so those that read their values will be too.
  void OnRefused(const std::vector<Timestamp>& commits) { proposed_.Refuse(commits); }
  void Clear() { proposed_.Clear(); }

  // Responds to a ExecutionPath::kLockingGet that holds its lock. Returns false if it has to read
  // the applied state instead.
  bool TryAnswer(const Ticket& read, AnswerCollector& answers);
  // Unlike the values, it covers every entry, also while no key is locked.
  WritesInFlight& in_flight() { return in_flight_; }

 private:
  // Whether `command` is a one-phase commit that only a lost lock can refuse. Decodes it if so.
  bool IsCertain(std::string_view command, kv::TxnCommand& commit) const;
  void ForgetKeysOf(std::string_view command);

  const kv::Store& store_;
  const raft::Group& group_;
  const Leadership& leadership_;
  ConcurrencyManager& concurrency_;
  ProposedValues proposed_;
  WritesInFlight in_flight_;
};

}  // namespace flotilla
