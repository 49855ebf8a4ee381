// Group: drives one member of one Raft group. It feeds the pure core, performs the I/O that the
// core asks for in an order that keeps Raft correct, and returns the results to the core as input.
//
//      messages, ticks, completions ──▶ Mailbox ──▶ HandleBatch() ──▶ core
//                                                        │ Ready
//              ┌───────────┬───────────┬─────────────────┼───────────────────┐
//              ▼           ▼           ▼                 ▼                   ▼
//          Persister     Sender    ApplyPump    SnapshotCoordinator    LogCompactor
//
// Input that arrives while the group is busy is handled together, so messages, completions,
// proposals and reads form batches by themselves. shard/replica/replica.h proposes and reads
// through the group.
//
// Methods marked "any thread" may be called from anywhere, all others on the raft strand.
#pragma once

#include <spdlog/logger.h>

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "base/clock.h"
#include "base/executor.h"
#include "base/status.h"
#include "raft/ahead.h"
#include "raft/apply_pump.h"
#include "raft/core/core.h"
#include "raft/core_ticker.h"
#include "raft/group_notices.h"
#include "raft/held_log.h"
#include "raft/late_apply.h"
#include "raft/lazy_appends.h"
#include "raft/log/log.h"
#include "raft/log_compactor.h"
#include "raft/mailbox.h"
#include "raft/pending_proposals.h"
#include "raft/persister.h"
#include "raft/sender.h"
#include "raft/snapshot_coordinator.h"
#include "raft/snapshot_transfer.h"
#include "raft/state_machine.h"
#include "raft/transport/transport.h"

namespace flotilla::raft {

struct GroupOptions {
  GroupId group;
  CoreOptions core;
  // Log bytes after which the state machine is flushed and the log's prefix released.
  std::uint64_t compact_after_bytes = 256 << 20;
  // What one Tick() stands for. Needed with leases only.
  Duration tick{0};
  // A follower that nobody reads from applies once in so many ticks (raft/late_apply.h); 0: always.
  std::uint64_t late_apply_ticks = 0;
};

// What a group's owner learns; all on the raft strand.
class GroupListener {
 public:
  virtual ~GroupListener() = default;
  // The group is about to look at its core: propose and read now what has gathered.
  virtual void OnRun() = 0;
  virtual void OnLeadership(const LeadershipChange& change) = 0;
  virtual void OnApplied(Index index) = 0;
  virtual void OnReadConfirmed(const ReadConfirmed& read) = 0;
  virtual void OnReadRefused(const ReadRefused& read) = 0;
  // It was asleep, and needs ticks again.
  virtual void OnAwake() = 0;
  // A configuration is in force (not necessarily committed).
  virtual void OnConfiguration(const Configuration& configuration) = 0;
  // The replica cannot go on: its data is damaged or its disk failed.
  virtual void OnFatal(const Status& status) = 0;
  // These, which the group may have answered although they were not committed, are about to be
  // overwritten by another leader: keeps them for the operator. On the apply strand; durable on
  // return. DISK_FULL: it is called again.
  virtual Status SaveLost(const std::vector<Entry>& lost) {
    (void)lost;
    return absl::OkStatus();
  }
};

class Group final : private Mailbox::Handler {
 public:
  // Outlive the group.
  struct World {
    Executor* executor = nullptr;
    const Clock* clock = nullptr;
    Log* log = nullptr;
    Transport* transport = nullptr;
    // Reads of log entries that have left the cache.
    Strand* catch_up = nullptr;
    SnapshotTransfer* snapshots = nullptr;
    StateMachine* machine = nullptr;
    GroupListener* listener = nullptr;
    std::shared_ptr<spdlog::logger> logger;
  };

  // `recovered`: the group's part of the log, already reconciled with the state machine.
  Group(const GroupOptions& options, const World& world, const RestoredState& recovered);
  ~Group() override;

  // ---- any thread ----------------------------------------------------------------------------

  // Handles messages of peers.
  void Receive(std::vector<Message> messages) { mailbox_.AddMessages(std::move(messages)); }
  // One tick of time has passed. Not needed while it is asleep, which it is not at first.
  void Tick() { mailbox_.AddTick(); }
  // The process was away: see Core::Returned().
  void Returned() { mailbox_.AddReturned(); }
  bool asleep() const { return asleep_.load(std::memory_order_relaxed); }
  // The newest term that it has been in; known here before any message of that term leaves.
  Term term() const { return Term(term_.load()); }
  // What the log knew to be committed when the group started. Any thread.
  Index committed_at_start() const { return committed_at_start_; }
  // What is committed, and on this node's disk. The state machine may be ahead of it: see
  // ReplicateAsynchronously().
  Index committed() const { return Index(committed_.load()); }
  Duration apply_cpu_time() const { return pump_.cpu_time(); }
  // Somebody reads from the state machine, follower or not: it is kept up to date for a while.
  void OnRead() {
    if (late_apply_.OnRead()) Schedule();
  }
  // Calls the listener's OnRun() soon; cheap when a run is on its way already.
  void Schedule() { mailbox_.Schedule(); }
  // Runs `closure` on the raft strand, followed by a look at the core.
  void Post(Closure closure) { mailbox_.Post(std::move(closure)); }
  void PostToApply(Closure closure) { pump_.Post(std::move(closure)); }
  // Lets nothing more happen: fails what waits. The strand may still run empty closures.
  void Stop();
  // Drops what waits, which may hold this group itself. Once its strands run nothing any more.
  void Abandon();
  // Stops, while the node lives on. `done` runs on the executor's pool once nothing calls this
  // group any more, its state machine's flushes included: whoever has it may destroy it then. Waits
  // for a snapshot that is being sent. Once.
  void Retire(Closure done);
  // Of one that has retired: entries that it may have answered for and does not know to be
  // committed, so that perhaps nobody else has them. As many from `from` on as ReadPage() gives;
  // empty: there are no more. May block on I/O.
  StatusOr<std::vector<Entry>> ReadUnsettled(Index from) const;
  // Who holds this may call the group after it has stopped. Null when it has been let go.
  std::shared_ptr<void> Hold() const { return mailbox_.Hold(); }

  // ---- raft strand ---------------------------------------------------------------------------

  const Core& core() const { return core_; }
  // The log or the state machine waits for space.
  bool disk_full() const { return persister_.disk_full() || pump_.out_of_space(); }
  Index applied() const { return applied_; }

  // Appends one entry, a kCommand or a kControl; on success the proposal is answered by the state
  // machine, or failed when it is known or presumed lost. On refusal it is left with the caller.
  ProposeResult Propose(Bytes payload, std::unique_ptr<Proposal>& proposal,
                        EntryKind kind = EntryKind::kCommand);
  void ReadIndex(std::uint64_t context) { core_.ReadIndex(context); }
  void AnnounceCommitsTo(NodeId follower) { core_.AnnounceCommitsTo(follower); }
  MembershipRefusal ProposeMembership(MembershipChange change);
  // A leader applies, and so answers, what is on its own disk, whether or not it is committed; and
  // leads on without a quorum (raft/ahead.h). Soon; until it says otherwise or leads no more.
  void ReplicateAsynchronously(bool wanted);
  // Somebody waits for the quorum: followers get what there is in this run, not at the next tick.
  void Hurry() { flush_appends_ = true; }
  bool TransferLeadership(NodeId target);
  // See Core::SetRoundTrip().
  void SetRoundTrip(Duration time) { core_.SetRoundTrip(ticker_.TicksIn(time)); }
  void StepDown() { core_.StepDown(); }
  // Fails the proposals that were not applied with OUTCOME_UNKNOWN: others may finish them.
  void AbandonProposals();
  void Wake() { core_.Wake(); }
  void KeepAwake() { core_.KeepAwake(); }
  void Campaign() { core_.Campaign(); }
  bool Yield(Term term) { return core_.Yield(term); }
  bool ForceLeadership(ForcedLeadership forced) { return core_.ForceLeadership(std::move(forced)); }
  void ReportUnreachable(NodeId node) { core_.ReportUnreachable(node); }

  // Flushes the state machine and releases the log that it covers. `done` gets the index up to
  // which the log could go; on any thread.
  void Compact(UniqueFunction<void(StatusOr<Index>)> done) { compactor_.Compact(std::move(done)); }
  // The same, if any log may go then.
  void GiveLog() { compactor_.CompactIfUseful(); }
  // Bytes of log after its start, as far as this process has seen them.
  std::uint64_t log_bytes() const { return compactor_.log_bytes(); }

 private:
  // Input for the core.
  void HandleBatch(Mailbox::Batch batch) override;
  void StepMessage(Message message);
  void OnTick();
  void OnPersisted(const PersistToken& token);
  void OnApplied(Index index);
  void OnFallenBack();
  void OnFatal(const Status& status) { world_.listener->OnFatal(status); }

  // Output of the core.
  void DrainReady();
  void HandleReady(Ready ready);
  void OnCommitted(IndexRange range);
  void ApplyCommittedUnlessDeferred();
  // Passes the entries up to `last` to the pump, unless it has them already.
  void ApplyThrough(Index last);
  void BeforeInstall(const SnapshotMark& mark);
  void ResetLogTo(const SnapshotMark& mark);

  const GroupId id_;
  const World world_;
  const Index committed_at_start_;
  Mailbox mailbox_;

  // Written on the raft strand, read by any thread.
  std::atomic<bool> asleep_{false};
  std::atomic<std::uint64_t> term_{0};
  std::atomic<std::uint64_t> committed_;

  // The rest belongs to the raft strand, except where a part says otherwise.
  Index applied_;
  Index enqueued_;              // the last entry that was passed to the pump
  bool flush_appends_ = false;  // `lazy_appends_` are sent at the end of this batch
  int ticks_until_housekeeping_ = 0;
  bool idle_ = false;                // nothing was committed since the last housekeeping
  std::optional<Message> deferred_;  // stepped once the state machine has fallen back
  bool stopped_ = false;
  IndexRange unsettled_;  // set when the group stops; see ReadUnsettled()

  Core core_;
  CoreTicker ticker_;
  PendingProposals proposals_;
  Persister persister_;
  Sender sender_;
  LazyAppends lazy_appends_;
  LateApply late_apply_;
  Ahead ahead_;
  HeldLog held_log_;
  LogCompactor compactor_;
  SnapshotCoordinator snapshots_;
  NoticeLog notices_;
  // Declared last: its strand runs closures of the other parts, so it must end before them.
  ApplyPump pump_;
};

// Brings what the log holds of a group together with what its state machine has: after a snapshot
// install that was cut short the log is reset to the state; a gap between the two is DATA_DAMAGED.
// May block on I/O; before the group exists.
StatusOr<RestoredState> Reconcile(GroupId group, const RecoveredGroup& logged,
                                  const StateMachine& machine, bool& reset_log);

}  // namespace flotilla::raft
