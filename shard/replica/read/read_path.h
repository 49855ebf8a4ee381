// ReadPath: holds linearizable reads until the replica's state is new enough for them, and then
// hands them to the executor's pool for evaluation. Those that miss the caches go on to its threads
// for disk reads.
//
//   locking read ──▶ TakeLocks ───────────┐
//   snapshot read ─▶ AdmitSnapshotReads ──┼─▶ ready ─▶ ReadIndex round ─▶ applied? ─▶ ReadEvaluator
//   other read ───────────────────────────┘
//
// All ready reads share one ReadIndex round. Requests to confirm leadership or to close a timestamp
// need the same proof of leadership, and join the same rounds. A read that has been through a round
// is evaluated only when its index is both applied and committed.
//
// Raft strand.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <vector>

#include "base/clock.h"
#include "base/executor.h"
#include "raft/group.h"
#include "shard/replica/read/read_evaluator.h"
#include "shard/replica/state/concurrency_manager.h"
#include "shard/replica/state/early_read_tracker.h"
#include "shard/replica/state/leadership.h"
#include "shard/replica/state/replica_inbox.h"
#include "shard/replica/time/closed_times.h"
#include "shard/replica/time/timestamp_sequencer.h"

namespace flotilla {

class ReadPath {
 public:
  using Confirm = ReplicaInbox::Confirm;
  using Close = ReplicaInbox::Close;

  ReadPath(raft::Group& group, const Leadership& leadership, ConcurrencyManager& concurrency,
           EarlyReadTracker& early_reads, ReadEvaluator& evaluator, ClosedTimes& closed,
           Executor& executor, const Clock& clock);

  void AddRead(Ticket read);
  void AddLockingRead(Ticket read) { locking_.push_back(std::move(read)); }
  void Add(std::vector<Confirm> confirms, std::vector<Close> closes);

  // ---- a leader's run ------------------------------------------------------------------------

  // Reads that get their locks become ready, and will see everything up to `last_proposed`.
  void TakeLocks(raft::Index last_proposed);
  // Serves the snapshot reads at or below the timestamp of an applied and committed entry. No later
  // entry can change their results, so they need no admission and no round.
  void ServeSnapshotsUpTo(Timestamp applied);
  // See TimestampSequencer::Steps, through which alone these two may be called.
  // Reads at or below `proposed` are left for ServeSnapshotsUpTo(), which comes no later.
  Timestamp AdmitSnapshotReads(raft::Index after, Timestamp proposed = {});
  Timestamp AdmitCloses(raft::Index index);
  // Serves the forwarded reads whose senders complete a quorum, so that they need no round. The
  // group must be synchronous, and everything that it has applied must be committed.
  void ConfirmBySenders(const TimestampSequencer& sequencer);
  // Starts a round for what is ready, unless too many are in flight. If the group is
  // `asynchronous`, reads that need no quorum are served without one.
  void StartRound(bool asynchronous);

  // ---- a follower's run ----------------------------------------------------------------------

  // Serves each snapshot read of ReadBy::kNearest for whose timestamp there is an index, once that
  // is applied.
  void ServeNearest(absl::FunctionRef<std::optional<raft::Index>(Timestamp)> index_for);
  // Fails confirmations and closes, and returns the queued reads that only a leader may serve.
  std::vector<Ticket> TakeLeaderOnly();
  // StartRound(), and redirects the reads that have waited too long for this replica to catch up.
  void RunAsFollower(bool asynchronous);

  // ---- events --------------------------------------------------------------------------------

  void OnConfirmed(const raft::ReadConfirmed& read);
  void OnRefused(const raft::ReadRefused& read);
  void OnApplied(raft::Index index);
  bool has_snapshot_reads() const { return !snapshot_.empty(); }
  bool awaits_apply() const { return !applying_.empty(); }
  // Redirects the reads that wait for uncommitted entries, which may never be committed.
  void OnDeposed() { RedirectApplying(group_.core().commit().Next()); }
  void DropAnswered();
  // Fails the reads that wait for nothing but admission or a round.
  void FailQueued(const Status& status, AnswerCollector& answers);
  // Fails everything.
  void Stop(const Status& status, AnswerCollector& answers);

 private:
  struct Round {
    std::vector<Ticket> reads;
    std::vector<Confirm> confirms;
    raft::Index after;  // The reads wait for this entry as well as for the read index.
  };
  struct LargeRound {
    std::uint64_t context = UINT64_MAX;
    MonoTime begun;
  };

  bool FollowsLargeRound() const;

  bool CompletesQuorum(const OracleAsker& asker) const;
  // Responds to the confirmations whose askers complete a quorum.
  void ConfirmByAskers();
  void ServeWithoutQuorum();
  // Whether the read has to wait for its round's `after`.
  bool DependsOnProposals(const GatewayRequest& request);
  void ServeConfirmed(raft::Index read_index, Round round);
  void ServeAt(raft::Index index, std::vector<Ticket> reads);
  void Serve(std::vector<Ticket> reads);
  // Redirects the reads that wait for entry `from` or a later one.
  void RedirectApplying(raft::Index from);

  raft::Group& group_;
  const Leadership& leadership_;
  ConcurrencyManager& concurrency_;
  EarlyReadTracker& early_reads_;
  ReadEvaluator& evaluator_;
  ClosedTimes& closed_;
  Executor& executor_;
  const Clock& clock_;

  std::vector<Ticket> locking_;
  std::vector<Ticket> snapshot_;
  std::vector<Close> closes_;
  // The next round.
  Round ready_;
  std::uint64_t next_round_ = 1;
  LargeRound large_round_;  // the newest
  std::map<std::uint64_t, Round> rounds_;
  // Confirmed reads, by the entry that they wait for, and since when the first of them has waited.
  std::multimap<raft::Index, std::vector<Ticket>> applying_;
  MonoTime applying_since_{};
};

}  // namespace flotilla
