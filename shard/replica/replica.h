// Replica: one node's member of one group: its state machine, and the reads and writes on it.
//
// Purpose: turns requests into log entries and confirmed reads. What gathers while the group is
// busy becomes one entry and one read index; a lone request waits for nothing.
//
//   Submit() ──▶ pending ──▶ OnRun (raft strand) ──┬─▶ writes: timestamps, one entry ──▶ apply ──▶
//                                                  answers
//                                                  └─▶ reads: read index ──▶ applied? ──▶ pool ──▶
//                                                  answers
//
// Place in the picture: between the gateway and raft/group.h. A request that this node cannot serve
// because it does not lead goes back to the gateway (ReplicaHost::OnMisrouted).
#pragma once

#include <spdlog/logger.h>

#include <atomic>
#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "base/clock.h"
#include "base/executor.h"
#include "kv/store.h"
#include "raft/group.h"
#include "shard/api/replica_lag.h"
#include "shard/api/replication_policy.h"
#include "shard/locking/group_locks.h"
#include "shard/locking/lock_waits.h"
#include "shard/oracle/asker.h"
#include "shard/oracle/timestamp_source.h"
#include "shard/replica/closed_times.h"
#include "shard/replica/held_answers.h"
#include "shard/replica/lag_meter.h"
#include "shard/replica/load_meter.h"
#include "shard/replica/local_timestamps.h"
#include "shard/replica/membership.h"
#include "shard/replica/oracle_lead.h"
#include "shard/replica/proposed_values.h"
#include "shard/replica/spare_timestamps.h"
#include "shard/request/pending_batch.h"

namespace flotilla {

namespace kv {
struct TxnCommand;
}

// What a replica's node learns from it; on the raft strand.
class ReplicaHost {
 public:
  virtual ~ReplicaHost() = default;
  // These were not begun, or had no effect; `leader` may be zero (none known).
  virtual void OnMisrouted(GroupId group, NodeId leader, std::vector<Ticket> tickets) = 0;
  virtual void OnLeader(GroupId group, NodeId leader, bool self) = 0;
  virtual void OnAwake(GroupId group) = 0;
  // `settled`: it cannot be lost any more.
  virtual void OnMembers(GroupId group, const raft::Configuration& configuration, bool settled) = 0;
  virtual void OnReplicaFatal(GroupId group, const Status& status) = 0;
  // Entries that were answered are about to be lost: keeps them. See
  // raft::GroupListener::SaveLost().
  virtual Status OnLost(GroupId group, const std::vector<raft::Entry>& entries) = 0;
  // Somebody waits for a transaction; on any thread.
  virtual void OnObstacle(GroupId group, const kv::Obstacle& obstacle) = 0;
  // A transaction, or somebody in the way of one, waits; on any thread.
  virtual void OnLockWait() = 0;
  // Completes the options of a group that is being opened; on any thread.
  virtual void Configure(raft::GroupOptions& options) const {}
};

class Replica final : private raft::GroupListener, public std::enable_shared_from_this<Replica> {
 public:
  struct World {
    Executor* executor = nullptr;
    const Clock* clock = nullptr;
    ReplicaHost* host = nullptr;
    std::shared_ptr<spdlog::logger> logger;
    // Of the writes' timestamps; outlives the replica. Null: its own, as the directory's group has.
    TimestampSource* timestamps = nullptr;
    raft::Group::World group;  // machine and listener are filled in
  };

  // To be held by a shared pointer.
  Replica(const raft::GroupOptions& options, const World& world, std::unique_ptr<kv::Store> store,
          const raft::RestoredState& restored);
  ~Replica() override;

  // ---- any thread ----------------------------------------------------------------------------

  // Linearizable reads and writes. Answered, or handed back by OnMisrouted. Who does not lead
  // answers those that need not be the leader's (MayFollowerRead), once the leader has confirmed
  // what is the newest.
  void Submit(std::vector<Ticket> tickets);
  // All that it has applied is committed. Not so with an asynchronous leader, nor for a moment with
  // one that was deposed.
  bool settled() const { return store_->applied() <= group_->committed(); }
  // Serves reads from the state as it is, in the calling thread.
  void ReadLocal(const std::vector<Ticket>& tickets);
  // Serves reads that any replica may answer, in the calling thread, if this one has a moment that
  // will do. The others come back. Long ones (long_reads.h) are served later, or go to the leader.
  struct Unread {
    std::vector<Ticket> behind;      // what they want to see has yet to come here
    std::vector<Ticket> for_leader;  // a transaction is in the way, or old versions are gone
  };
  enum class LongReads { kLater, kAtOnce };
  Unread ReadAnywhere(const std::vector<Ticket>& tickets, LongReads long_reads = LongReads::kLater);
  // Calls back, on the raft strand, with the term in which this node surely led the group at some
  // moment after this call, or after what the asker has seen, and had applied all of earlier terms.
  // NOT_LEADER, NODE_STOPPING.
  void ConfirmLeadership(const OracleAsker& asker, UniqueFunction<void(StatusOr<raft::Term>)> done);

  // The entry after which nothing gets a timestamp that anybody had before this call, and behind
  // which nothing has one: see closed/closer.h. It calls back, on the raft strand, as
  // ConfirmLeadership does. `at`: of those timestamps.
  void Close(Timestamp at, const OracleAsker& asker,
             UniqueFunction<void(StatusOr<raft::Index>)> done);
  // The same, if that can be said without a look at the group, which may sleep on.
  std::optional<raft::Index> CloseAtOnce(Timestamp at, const OracleAsker& asker);
  ClosedTimes& closed() { return closed_; }

  void Receive(std::vector<raft::Message> messages) { group_->Receive(std::move(messages)); }
  void Tick() { group_->Tick(); }
  bool asleep() const { return group_->asleep(); }
  // Asleep, although keys are about to expire.
  bool Overslept() const { return leads() && asleep() && ExpiryIsNear(); }
  // The leader brings the group's time to about this, which is now, though nothing is written. It
  // may come to nothing. Any thread.
  void MoveTimeTo(std::uint64_t ms);
  // The node's disk is nearly full: writes are refused.
  void SetSpaceIsLow(bool low) { space_is_low_.store(low, std::memory_order_relaxed); }

  // How the group replicates while this node leads it: from the next write on, and until its
  // leadership changes, with which it is kSync again. Any thread.
  void SetReplication(const ReplicationPolicy& policy);
  ReplicationPolicy replication() const {
    std::lock_guard lock(mutex_);
    return replication_;
  }

  LoadMeter& load() { return load_; }
  // It is a member of the group, as far as this replica knows. Any thread.
  bool HasMember(NodeId node) const {
    std::lock_guard lock(mutex_);
    return configuration_.Contains(node);
  }
  // As far as this replica knows. Any thread.
  raft::Configuration configuration() const {
    std::lock_guard lock(mutex_);
    return configuration_;
  }
  // Members that lag, as the leader saw it last.
  std::set<NodeId> behind() const {
    std::lock_guard lock(behind_mutex_);
    return behind_;
  }
  void SetBehind(std::set<NodeId> behind) {
    std::lock_guard lock(behind_mutex_);
    behind_ = std::move(behind);
  }

  GroupId id() const { return id_; }
  NodeId leader() const { return NodeId(leader_.load(std::memory_order_relaxed)); }
  bool leads() const { return leads_.load(std::memory_order_relaxed); }
  // It leads, and serves.
  bool serving_leader() const { return serving_.load(std::memory_order_relaxed); }
  raft::Group& group() { return *group_; }
  kv::Store& store() { return *store_; }

  // ---- raft strand (reach it with group().Post) ------------------------------------------------

  Membership& membership() { return *membership_; }
  // Of a leader's followers.
  std::map<NodeId, ReplicaLag> Lags() const;
  // Calls `done` with the node that leads after the transfer; NOT_LEADER when this one does not.
  void TransferLeadership(NodeId target, MonoTime deadline,
                          UniqueFunction<void(StatusOr<NodeId>)> done);
  // A change of the group itself. NOT_LEADER; SHARD_BUSY: not now; OUTCOME_UNKNOWN.
  using ControlDone = UniqueFunction<void(StatusOr<kv::ControlResult>)>;
  void ProposeControl(const kv::ControlCommand& command, ControlDone done);
  // To the best of the others, or else to whom they elect; called again until it has happened. Not
  // when there is no other voter.
  void GiveLeadershipAway();

  // The lock is there for longer than resolving it takes: refuses steps of younger transactions
  // that wait for it. Any thread.
  void RefuseYounger(const kv::Obstacle& obstacle);

  // ---- locks; any thread -----------------------------------------------------------------------

  const GroupLocks& locks() const { return locks_; }
  // The transaction has ended, or has let go of what it had locked here.
  void Unlock(kv::TxnId txn);
  // Ends waits whose time is up, and those that are out of place.
  void TendLocks(MonoTime now);
  // Transactions that have waited here for so long.
  std::vector<ReportedWait> TxnWaits(MonoTime now, Duration at_least, std::size_t count) const;
  // Whether the transaction waited here; it gets this instead.
  bool RefuseWaits(kv::TxnId txn, const Status& status);

  // Fails what waits. Any thread; see raft::Group::Stop().
  void Stop();
  // Stop(), while the node lives on and no longer finds this replica. `done` runs on the pool once
  // nothing is under way in it: let it go then, and with it its state machine, which flushes
  // nothing. Any thread; once. See raft::Group::Retire().
  void Retire(Closure done);

 private:
  class EntryProposal;
  struct Confirm {
    OracleAsker asker;
    UniqueFunction<void(StatusOr<raft::Term>)> done;
  };
  // What waits for one confirmation of leadership.
  struct Round {
    std::vector<Ticket> reads;
    std::vector<Confirm> confirms;
    raft::Index after;  // the reads wait for this entry as well
  };
  struct Closing {
    Timestamp at;
    OracleAsker asker;
    UniqueFunction<void(StatusOr<raft::Index>)> done;
  };
  // Timestamps that were asked for.
  struct Grant {
    std::uint64_t number = 0;  // of the question
    std::uint64_t count = 0;
    std::uint64_t spare = 0;  // so many more
    StatusOr<Timestamp> first;
  };
  struct TransferWait {
    MonoTime deadline;
    UniqueFunction<void(StatusOr<NodeId>)> done;
  };

  // raft::GroupListener
  void OnRun() override;
  void OnLeadership(const raft::LeadershipChange& change) override;
  void OnApplied(raft::Index index) override;
  void OnReadConfirmed(const raft::ReadConfirmed& read) override;
  void OnReadRefused(const raft::ReadRefused& read) override;
  void OnAwake() override { world_.host->OnAwake(id_); }
  void OnConfiguration(const raft::Configuration& configuration) override;
  void OnFatal(const Status& status) override;
  Status SaveLost(const std::vector<raft::Entry>& lost) override {
    return world_.host->OnLost(id_, lost);
  }

  // replica_writes.cc
  void ProposeWrites();
  bool DiskFull() const {
    return space_is_low_.load(std::memory_order_relaxed) || group_->disk_full();
  }
  std::uint64_t EntriesInFlight() const;  // of its own
  bool WayIsFree() const;
  // For the first `count` writes that wait, or for an expiry.
  void TakeTimestamps(std::uint64_t count);
  void OnGranted(const Grant& grant);
  // `behind`: how far `first` may be behind the store's time, which TTLs must make up for.
  void ProposeStamped(Timestamp first, std::uint64_t count, Duration behind = {});
  // Of the writes that wait, those from `begin` on which may have this timestamp although they came
  // after it come first then. How many, and at most so many.
  std::uint64_t GatherBegun(std::size_t begin, Timestamp at, std::uint64_t count);
  // Transactions that need ask for no timestamps.
  void ProposeBegun();
  void ProposeBrought();
  // False when the group refused for now.
  bool ProposeEntry(Timestamp first, std::vector<Ticket> tickets, Duration behind = {});
  // Replicated time is to pass this: a key expires, or somebody wants it to; 0: nobody does.
  std::uint64_t TimeWantedMs() const;
  bool ExpiryIsNear() const;
  void ProposeExpiry();
  void MoveTime(Timestamp to);
  void FailWrites(const Status& status);
  // Lets go of requests whose deadline has passed while the group could not go on.
  void ForgetAnswered();

  // replica_async.cc
  void GoByPolicy(const ReplicationPolicy& policy);
  void GiveHeldAnswers();
  // What it is told must not be lost.
  bool MustHold(const Ticket& ticket, raft::Index index) const;
  void Hold(raft::Index index, const Ticket& ticket, GatewayAnswer answer);
  // Some of these wait for the quorum.
  void HurryFor(const std::vector<Ticket>& tickets);
  void AnswerRecord(const Ticket& ticket, AnswerCollector& answers);
  void ServeOwnReads();
  // No more writes for now; those that wait have been refused, if that is the policy.
  bool LagIsTooLarge();
  bool GoOnWithoutOracle(std::uint64_t count);
  void MeetOracle();
  void AskOracleAhead();
  void TendOracleLead();

  // replica_locks.cc
  void AnswerUnlock(const Ticket& ticket);
  void TakeLocks();
  // False: it waits, or has been answered. `came`: for a read that needs nothing but this; where
  // the log ends.
  bool AcquireFor(const Ticket& ticket, std::vector<LockSpan> spans, AnswerCollector& answers,
                  const raft::LogEnd& came = {});
  // Of a write; likewise.
  bool MayPropose(const Ticket& ticket);
  // It has had no effect, or is to wait for something else.
  void OnWritten(const Ticket& ticket);
  // Of a write. Reads that have waited for no more than that, and can be served at once: what was
  // written before them is applied, and that this node leads has been confirmed meanwhile.
  std::vector<Ticket> OnWriteApplied(const Ticket& ticket);
  // Nothing that was proposed before `then` is yet to be applied, and there was no other leader.
  bool LedSince(const raft::LogEnd& then) const;
  // These have just been proposed: who is next after a commit among them, and may be early, has his
  // lock, and sees what it writes.
  void LetNextBegin(Timestamp first, raft::Index index, const std::vector<Ticket>& tickets);
  // It commits a transaction that only a lost lock can still get refused; decoded.
  bool IsCertain(std::string_view command, kv::TxnCommand& commit) const;
  // Something else is about to write these keys.
  void ForgetProposed(std::string_view command);
  // Who has read what it was about to write will be refused as well. Apply strand.
  void OnRefused(const Ticket& ticket, Timestamp at);
  // False: it is to read what is applied.
  bool AnswerEarly(const Ticket& ticket, AnswerCollector& answers);
  void ServeLocked(const Ticket& ticket, AnswerCollector& answers);
  GatewayAnswer GetLocked(const BatchGetCall& call, std::optional<kv::Obstacle>& obstacle);
  // `again`: it has been answered, or will be served anew.
  GatewayAnswer ScanLocked(const Ticket& ticket, std::optional<kv::Obstacle>& obstacle, bool& again,
                           AnswerCollector& answers);
  // Leaves the rows that are not locked by others. False: as `again`.
  bool SkipLocked(const Ticket& ticket, std::size_t limit, kv::ScanPage& page,
                  AnswerCollector& answers);
  void Free(GroupLocks::Freed freed);

  // What those get who wait for a replica that has stopped.
  Status Ended() const;
  // Answers those whose askers complete a quorum.
  void ConfirmByAskers();
  bool ConfirmedBy(const OracleAsker& asker) const;
  void AdmitReadsAsOf();
  void GiveUncommittedReadsBack();
  // From this entry on.
  void GiveReadsBack(raft::Index first);
  // Until the transaction that is in the way holds nothing here any more. Any thread.
  void WaitFor(const kv::Obstacle& obstacle, const Ticket& ticket);
  void OnUnlocked(kv::TxnId txn);
  void GoOn(std::vector<Ticket> tickets);
  bool Stopped() const {
    std::lock_guard lock(mutex_);
    return stopped_;
  }
  void StartReads();
  void ServeReads(std::vector<Ticket> tickets);
  void ServeOnceApplied(raft::Index index, std::vector<Ticket> tickets);

  // replica_reads.cc
  // Of ReadAnywhere(); any thread. False: it is to be read at once.
  bool PutOff(const Ticket& ticket);
  void ReadPutOff(const Ticket& ticket);
  // Of a follower.
  void ReadAsFollower();
  void CloseTimes();
  // What the next CloseAtOnce() may say.
  void NoteSettled();
  void Bounce();
  void BecomeServing();
  void SettleTransfers();
  AnswerOrigin Origin() const;

  const GroupId id_;
  const NodeId self_;
  const World world_;
  const std::unique_ptr<kv::Store> store_;
  LocalTimestamps local_timestamps_;
  std::unique_ptr<raft::Group> group_;
  std::unique_ptr<Membership> membership_;

  std::atomic<std::uint64_t> leader_{0};
  std::atomic<bool> leads_{false};
  std::atomic<bool> serving_{false};
  std::atomic<bool> space_is_low_{false};
  std::atomic<std::uint64_t> time_wanted_ms_{0};
  // Its keys belong to another group, and no more entries take effect here.
  std::atomic<bool> absorbed_{false};
  // While it leads, serves, and no timestamps are on their way to it: the end of its log, and its
  // term; else 0.
  std::atomic<std::uint64_t> settled_at_{0};
  std::atomic<std::uint64_t> settled_term_{0};
  // What CloseAtOnce() has closed, or may have.
  std::atomic<std::uint64_t> closed_at_once_{0};
  ClosedTimes closed_;
  LoadMeter load_;
  HeldAnswers held_;
  LockWaits lock_waits_;
  GroupLocks locks_;
  mutable std::mutex behind_mutex_;
  std::set<NodeId> behind_;

  mutable std::mutex mutex_;
  raft::Configuration configuration_;
  std::vector<Ticket> submitted_;
  std::vector<Confirm> confirms_submitted_;
  std::vector<Closing> closings_submitted_;
  std::optional<Grant> granted_;
  std::vector<Timestamp> refused_;  // commits of transactions
  ReplicationPolicy replication_;
  bool stopped_ = false;

  // Raft strand.
  std::deque<Ticket> writes_;
  std::vector<Ticket> reads_;
  std::vector<Ticket> locking_;  // reads that want locks first
  std::uint64_t next_read_ = 1;
  std::vector<Confirm> confirms_;
  std::vector<Closing> closings_;
  std::map<std::uint64_t, Round> rounds_;
  std::multimap<raft::Index, std::vector<Ticket>> reads_applying_;
  MonoTime applying_since_{};  // the first of them
  // Reads as of a timestamp: those that are not admitted, the largest timestamp of those that are,
  // and the newest entry that was proposed before the last of these.
  std::vector<Ticket> reads_as_of_;
  Timestamp read_floor_;
  raft::Index read_after_;
  raft::Index term_start_;  // of this leadership; it serves once that is applied
  raft::Index last_proposed_;
  raft::Index last_control_;
  Timestamp last_timestamp_;  // of what it has proposed, or found
  std::uint64_t next_take_ = 1;
  std::uint64_t taking_ = 0;  // the question that is open; 0: none
  bool taking_for_writes_ = false;
  MonoTime taking_since_{};
  raft::Index taking_at_;  // where the log ended when it was asked
  SpareTimestamps spares_;
  ProposedValues proposed_;
  MonoTime forget_next_{};      // when to look for what has been answered
  bool last_was_lone_ = false;  // one command in the last entry: nobody else writes much
  ReplicationPolicy in_force_;
  LagMeter lag_;
  OracleLead oracle_lead_;
  bool asking_ahead_ = false;
  std::uint64_t expiry_proposed_ms_ = 0;
  MonoTime expiry_proposed_at_{};
  MonoTime expiry_not_before_{};
  ArrivalTimes arrivals_;  // of a leader's log
  std::vector<TransferWait> transfers_;
  bool giving_away_ = false;     // in this term
  raft::Configuration members_;  // as the host was told
  bool members_settled_ = false;
};

}  // namespace flotilla
