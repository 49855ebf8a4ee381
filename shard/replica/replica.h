// Replica: one node's member of one group: its state machine, and the reads and writes on it.
//
// It sits between the gateway and raft/group.h, and turns requests into log entries and confirmed
// reads. The parts listed in README.md do that work. This class owns them, passes the group's
// events to them in the right order, and is their interface to the rest of the node. A request that
// this replica cannot serve because it does not lead goes back through ReplicaHost::OnMisrouted().
//
// Each section below names the threads that may call it.
#pragma once

#include <spdlog/logger.h>

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include "base/clock.h"
#include "base/executor.h"
#include "base/mutex.h"
#include "kv/store.h"
#include "raft/group.h"
#include "shard/api/replica_lag.h"
#include "shard/api/replication_policy.h"
#include "shard/oracle/asker.h"
#include "shard/oracle/timestamp_source.h"
#include "shard/replica/async/async_replication.h"
#include "shard/replica/read/read_evaluator.h"
#include "shard/replica/read/read_path.h"
#include "shard/replica/read/stale_reads.h"
#include "shard/replica/read/tail_reads.h"
#include "shard/replica/state/concurrency_manager.h"
#include "shard/replica/state/early_read_tracker.h"
#include "shard/replica/state/leadership.h"
#include "shard/replica/state/membership.h"
#include "shard/replica/state/replica_host.h"
#include "shard/replica/state/replica_inbox.h"
#include "shard/replica/time/timestamp_sequencer.h"
#include "shard/replica/time/ttl_ticker.h"
#include "shard/replica/write/proposal_queue.h"
#include "shard/replica/write/write_path.h"
#include "shard/replica/write/write_responder.h"
#include "shard/request/pending_batch.h"

namespace flotilla {

class Replica final : private raft::GroupListener, public std::enable_shared_from_this<Replica> {
 public:
  struct World {
    Executor* executor = nullptr;
    const Clock* clock = nullptr;
    ReplicaHost* host = nullptr;
    std::shared_ptr<spdlog::logger> logger;
    // The oracle, which outlives the replica. Null for the directory's group, which carries it.
    TimestampSource* timestamps = nullptr;
    raft::Group::World group;  // The replica fills in the machine and the listener.
  };

  // It must be owned by a shared pointer.
  Replica(const raft::GroupOptions& options, const World& world, std::unique_ptr<kv::Store> store,
          const raft::RestoredState& restored);
  ~Replica() override;

  // ---- any thread ----------------------------------------------------------------------------

  // Linearizable reads and writes. Each gets a response or goes back through OnMisrouted(). A
  // follower serves the reads that allow it (MayFollowerRead) after a ReadIndex.
  void Submit(std::vector<Ticket> tickets) { inbox_.Submit(std::move(tickets)); }
  // Whether everything applied is committed. It may not be on an asynchronous leader, or briefly on
  // one that was deposed.
  bool settled() const { return async_.IsCommitted(store_->mark().index); }
  // After a restart, until it has all that it had before.
  bool replaying() const { return store_->applied() < group_.committed_at_start(); }
  // Serves reads from the state as it is, on the calling thread.
  void ReadLocal(const std::vector<Ticket>& tickets) { evaluator_.Evaluate(tickets); }
  // See StaleReads::Serve().
  using Unread = StaleReads::Unread;
  using LongReads = StaleReads::LongReads;
  Unread ReadAnywhere(const std::vector<Ticket>& tickets,
                      LongReads long_reads = LongReads::kLater) {
    return stale_reads_.Serve(tickets, long_reads);
  }
  // Calls `done` on the raft strand with a term in which this node led the group, and had applied
  // all earlier terms, at some moment after this call or after what the asker has seen. Fails with
  // NOT_LEADER or NODE_STOPPING.
  void ConfirmLeadership(const OracleAsker& asker,
                         UniqueFunction<void(StatusOr<raft::Term>)> done) {
    inbox_.Add(ReplicaInbox::Confirm{.asker = asker, .done = std::move(done)});
  }

  // Closes `at`, which the oracle issued before this call. `done` gets an index after which no
  // entry has a timestamp at or below `at`. It is called, and fails, as for ConfirmLeadership().
  void Close(Timestamp at, const OracleAsker& asker,
             UniqueFunction<void(StatusOr<raft::Index>)> done) {
    inbox_.Add(ReplicaInbox::Close{.at = at, .asker = asker, .done = std::move(done)});
  }
  // The same, if it is possible without running the group, which may stay quiesced.
  std::optional<raft::Index> CloseAtOnce(Timestamp at, const OracleAsker& asker);
  ClosedTimes& closed() { return sequencer_.closed(); }
  // A settled() replica has applied all entries with timestamps up to this one.
  Timestamp CompleteUpTo();
  // The index from which a follower can serve reads at `at`, if it knows one.
  std::optional<raft::Index> SnapshotIndexFor(Timestamp at);

  void Receive(std::vector<raft::Message> messages) { group_.Receive(std::move(messages)); }
  void Tick() { group_.Tick(); }
  bool asleep() const { return group_.asleep(); }
  // Whether it leads and is quiesced although keys are about to expire.
  bool Overslept() const { return leads() && asleep() && ttl_.TickIsNear(); }
  // Asks the leader to advance the group's time to about `ms`, the current time. Best effort.
  void MoveTimeTo(std::uint64_t ms);
  // Completes the store's version index in the background, between log entries. Any thread.
  void BuildIndex();
  // While the node's disk is nearly full, writes are refused.
  void SetSpaceLimit(const SpaceLimit* limit) { write_path_.SetSpaceLimit(limit); }
  ByteAllowance& allowance() { return write_path_.allowance(); }

  // How the group replicates while this node leads it, from the next write on. A change of
  // leadership resets it to kSync.
  void SetReplication(const ReplicationPolicy& policy) { inbox_.SetPolicy(policy); }
  ReplicationPolicy replication() const { return inbox_.policy(); }

  LoadMeter& load() { return inbox_.load(); }
  // The group's members, as far as this replica knows.
  raft::Configuration configuration() const ABSL_LOCKS_EXCLUDED(mutex_);
  bool HasMember(NodeId node) const ABSL_LOCKS_EXCLUDED(mutex_);
  // The members that lagged when the leader last checked.
  std::set<NodeId> behind() const ABSL_LOCKS_EXCLUDED(mutex_);
  void SetBehind(std::set<NodeId> behind) ABSL_LOCKS_EXCLUDED(mutex_);

  GroupId id() const { return leadership_.id(); }
  NodeId leader() const { return leadership_.leader(); }
  bool leads() const { return leadership_.leads(); }
  bool serving_leader() const { return leadership_.serving(); }
  raft::Group& group() { return group_; }
  kv::Store& store() { return *store_; }

  // Fails everything that waits. See raft::Group::Stop().
  void Stop();
  // Stop(), for a node that keeps running and no longer routes to this replica. `done` runs on the
  // pool once nothing is in flight; the replica may then be destroyed, and its state machine
  // flushes nothing. Call it once. See raft::Group::Retire().
  void Retire(Closure done);

  // ---- locks; any thread ---------------------------------------------------------------------

  const GroupLocks& locks() const { return concurrency_.locks(); }
  bool contended() const { return concurrency_.contended(); }
  // The transaction has ended, or has released its locks in this group.
  void Unlock(kv::TxnId txn) { concurrency_.Unlock(txn); }
  // The intent has outlasted the time needed to resolve it. Refuses the steps of younger,
  // concurrent transactions that wait for it.
  void RefuseYounger(const kv::Obstacle& obstacle) { concurrency_.RefuseYounger(obstacle); }
  // See ConcurrencyManager for these three.
  void TendLocks(MonoTime now) { concurrency_.ExpireWaits(now); }
  std::vector<ReportedWait> TxnWaits(MonoTime now, Duration at_least, std::size_t count) const {
    return concurrency_.Waits(now, at_least, count);
  }
  bool RefuseWaits(kv::TxnId txn, const Status& status) {
    return concurrency_.RefuseWaits(txn, status);
  }

  // ---- raft strand (reach it with group().Post) ------------------------------------------------

  Membership& membership() { return membership_; }
  // How far a leader's followers are behind.
  std::map<NodeId, ReplicaLag> Lags() const;
  // Calls `done` with the node that leads after the transfer; NOT_LEADER when this one does not.
  void TransferLeadership(NodeId target, MonoTime deadline, Leadership::TransferDone done) {
    leadership_.Transfer(target, deadline, std::move(done));
  }
  // Offers leadership to the best other voter, and steps down if that has failed. Call it again
  // until it has happened. It does nothing unless the others write much faster than this node.
  void GiveLeadershipAway() { leadership_.Resign(); }
  // Proposes a change of the group itself. Fails with NOT_LEADER, SHARD_BUSY or OUTCOME_UNKNOWN.
  using ControlDone = UniqueFunction<void(StatusOr<kv::ControlResult>)>;
  void ProposeControl(const kv::ControlCommand& command, ControlDone done);

 private:
  // raft::GroupListener
  void OnRun() override;
  void OnLeadership(const raft::LeadershipChange& change) override;
  void OnApplied(raft::Index index) override;
  void OnReadConfirmed(const raft::ReadConfirmed& read) override { read_path_.OnConfirmed(read); }
  void OnReadRefused(const raft::ReadRefused& read) override { read_path_.OnRefused(read); }
  void OnAwake() override { host_.OnAwake(id()); }
  void OnConfiguration(const raft::Configuration& configuration) override;
  void OnFatal(const Status& status) override { host_.OnReplicaFatal(id(), status); }
  Status SaveLost(const std::vector<raft::Entry>& lost) override {
    return host_.OnLost(id(), lost);
  }

  void Dispatch(Ticket&& ticket);
  void PrepareLargeWrite(Ticket write);
  void DropAnswered();
  void RunAsFollower();
  void RunAsLeader(const std::optional<TimestampSequencer::Grant>& grant);
  void StartServing();

  const Clock& clock_;
  Executor& executor_;
  ReplicaHost& host_;
  const std::unique_ptr<kv::Store> store_;
  raft::Group group_;

  // Each part refers only to those above it.
  Membership membership_;
  Leadership leadership_;
  TimestampSequencer sequencer_;
  ReplicaInbox inbox_;
  AsyncReplication async_;
  ConcurrencyManager concurrency_;
  EarlyReadTracker early_reads_;
  ReadEvaluator evaluator_;
  StaleReads stale_reads_;
  ReadPath read_path_;
  TailReads tail_reads_;
  WriteResponder responder_;
  ProposalQueue queue_;
  TtlTicker ttl_;
  WritePath write_path_;
  std::atomic<bool> indexing_ = false;

  mutable Mutex mutex_;
  raft::Configuration configuration_ ABSL_GUARDED_BY(mutex_);
  std::set<NodeId> behind_ ABSL_GUARDED_BY(mutex_);

  // Raft strand.
  ArrivalTimes arrivals_;  // of a leader's entries
  MonoTime next_drop_{};
  // What the host was last told of the members.
  raft::Configuration reported_members_;
  bool reported_committed_ = false;
};

}  // namespace flotilla
