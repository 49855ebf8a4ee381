// ReplicaInbox: carries work from any thread to a replica's raft strand.
//
// Everything that has arrived is taken in one piece at the start of a run, which is how requests
// form batches. Once stopped, the inbox fails new requests on the calling thread, so no request is
// left without a response.
//
// Any thread. Adding work may run the raft strand inline, so callers must hold no lock.
#pragma once

#include <atomic>
#include <optional>
#include <vector>

#include "base/mutex.h"
#include "kv/store.h"
#include "raft/group.h"
#include "shard/api/replication_policy.h"
#include "shard/oracle/asker.h"
#include "shard/replica/state/load_meter.h"
#include "shard/replica/time/timestamp_sequencer.h"
#include "shard/request/pending_batch.h"

namespace flotilla {

class ReplicaInbox {
 public:
  // See Replica::ConfirmLeadership().
  struct Confirm {
    OracleAsker asker;
    UniqueFunction<void(StatusOr<raft::Term>)> done;
  };
  // See Replica::Close().
  struct Close {
    Timestamp at;
    OracleAsker asker;
    UniqueFunction<void(StatusOr<raft::Index>)> done;
  };
  // Work that needs a response.
  struct Requests {
    std::vector<Ticket> tickets;
    std::vector<Confirm> confirms;
    std::vector<Close> closes;
  };
  struct Contents {
    Requests requests;
    std::optional<TimestampSequencer::Grant> grant;
    std::vector<Timestamp> refused_commits;
    ReplicationPolicy policy;  // Stays in the inbox when the rest is taken.
  };

  ReplicaInbox(GroupId id, raft::Group& group, const kv::Store& store)
      : id_(id), group_(group), store_(store) {}

  // These schedule a run.
  void Submit(std::vector<Ticket> tickets) ABSL_LOCKS_EXCLUDED(mutex_);
  void Add(Confirm confirm) ABSL_LOCKS_EXCLUDED(mutex_);
  void Add(Close close) ABSL_LOCKS_EXCLUDED(mutex_);
  // Keeps only the grant of the newest request.
  void Add(TimestampSequencer::Grant grant) ABSL_LOCKS_EXCLUDED(mutex_);
  void SetPolicy(const ReplicationPolicy& policy) ABSL_LOCKS_EXCLUDED(mutex_);
  // Schedules no run: it matters only to later requests, which schedule one.
  void AddRefusedCommit(Timestamp at) ABSL_LOCKS_EXCLUDED(mutex_);

  Contents Take() ABSL_LOCKS_EXCLUDED(mutex_);
  ReplicationPolicy policy() const ABSL_LOCKS_EXCLUDED(mutex_);
  // Counts every submission, including those of requests that have waited for a lock.
  LoadMeter& load() { return load_; }

  // Returns the requests that were not taken. The caller must fail them.
  Requests Stop() ABSL_LOCKS_EXCLUDED(mutex_);
  bool stopped() const ABSL_LOCKS_EXCLUDED(mutex_);
  // Whether the group was merged into another, so that no more entries take effect here.
  void SetMerged(bool merged) { merged_.store(merged); }
  bool merged() const { return merged_.load(); }
  // The node goes on without this replica, so its requests are to be routed again.
  void SetRemoved() { removed_.store(true); }
  // The error for requests to a stopped replica.
  Status StopStatus() const;

 private:
  // Runs `add` under the mutex and schedules a run. Returns false instead if stopped.
  template <class AddTo>
  bool Accept(AddTo add) ABSL_LOCKS_EXCLUDED(mutex_);

  const GroupId id_;
  raft::Group& group_;
  const kv::Store& store_;
  LoadMeter load_;
  std::atomic<bool> merged_{false};
  std::atomic<bool> removed_{false};

  mutable Mutex mutex_;
  Contents contents_ ABSL_GUARDED_BY(mutex_);
  bool stopped_ ABSL_GUARDED_BY(mutex_) = false;
};

}  // namespace flotilla
