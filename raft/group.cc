#include "raft/group.h"

#include <algorithm>
#include <functional>
#include <utility>

namespace flotilla::raft {
namespace {

// Ticks between two checks of the log's size, of snapshots, and of writes that found the disk full.
constexpr int kHousekeepingTicks = 20;

CoreOptions CoreOptionsOf(const GroupOptions& options) {
  CoreOptions core = options.core;
  const auto tick_us = static_cast<std::uint64_t>(options.tick / std::chrono::microseconds(1));
  if (tick_us > 0) core.tick_us = tick_us;
  return core;
}

}  // namespace

Group::Group(const GroupOptions& options, const World& world, const RestoredState& recovered)
    : id_(options.group),
      world_(world),
      committed_at_start_(recovered.hard_state.commit),
      mailbox_(world.executor, this),
      committed_(recovered.applied.value()),
      applied_(recovered.applied),
      enqueued_(recovered.applied),
      core_(CoreOptionsOf(options), recovered),
      ticker_(options.core, options.tick, world.clock, &core_),
      proposals_(&core_),
      persister_(id_, world.log,
                 {.on_completion = std::bind_front(&Mailbox::AddCompletion, &mailbox_),
                  .on_persisted = [this](const PersistToken& token) { OnPersisted(token); },
                  .on_release = std::bind_front(&Sender::Add, &sender_),
                  .hold = [this] { return Hold(); }}),
      sender_(
          id_, options.core.self, options.core.append_bytes_max, world.log, world.transport,
          world.catch_up, [this](Closure closure) { Post(std::move(closure)); },
          [this](const Status& status) { OnFatal(status); }, [this] { return Hold(); }),
      late_apply_(options.late_apply_ticks),
      ahead_({.group = id_,
              .log = world.log,
              .machine = world.machine,
              .pump = &pump_,
              .post = [this](Closure closure) { Post(std::move(closure)); },
              .save = [this](const auto& lost) { return world_.listener->SaveLost(lost); },
              .on_fallen_back = [this] { OnFallenBack(); },
              .on_fatal = [this](const Status& status) { OnFatal(status); },
              .logger = world.logger},
             core_.last_index()),
      held_log_(
          std::min<std::uint64_t>(options.core.inflight_bytes_max, options.compact_after_bytes)),
      compactor_({.group = id_,
                  .core = &core_,
                  .log = world.log,
                  .machine = world.machine,
                  .held_log = &held_log_,
                  .ahead = &ahead_,
                  .pump = &pump_,
                  .mailbox = &mailbox_,
                  .applied = [this] { return applied_; },
                  .committed = [this] { return committed(); },
                  .on_fatal = [this](const Status& status) { OnFatal(status); }},
                 options.compact_after_bytes, recovered.log),
      snapshots_({.group = id_,
                  .self = options.core.self,
                  .core = &core_,
                  .machine = world.machine,
                  .transfer = world.snapshots,
                  .transport = world.transport,
                  .held_log = &held_log_,
                  .ahead = &ahead_,
                  .pump = &pump_,
                  .mailbox = &mailbox_,
                  .applied = [this] { return applied_; },
                  .before_install = [this](const SnapshotMark& mark) { BeforeInstall(mark); },
                  .on_installed = [this](const SnapshotMark& mark) { ResetLogTo(mark); },
                  .on_fatal = [this](const Status& status) { OnFatal(status); },
                  .logger = world.logger}),
      notices_(id_, world.clock, world.logger),
      // The state machine sometimes waits for its disk, which must not block other strands.
      pump_(id_, world.log, world.machine, world.executor->NewBlockingStrand("apply"),
            {.on_applied =
                 [this](Index index) {
                   if (mailbox_.OnStrand()) {
                     OnApplied(index);
                   } else {
                     mailbox_.AddApplied(index);
                   }
                 },
             .on_fatal = [this](Status status) { Post([this, status] { OnFatal(status); }); },
             .hold = [this] { return Hold(); }}) {}

Group::~Group() = default;

void Group::HandleBatch(Mailbox::Batch batch) {
  for (const auto& [number, status] : batch.completions) persister_.OnCompletion(number, status);
  OnApplied(batch.applied);
  if (batch.returned) core_.Returned();
  for (Message& message : batch.messages) StepMessage(std::move(message));
  const int ticks = ticker_.CountedTicks(batch.ticks, !batch.messages.empty());
  for (int i = 0; i < ticks; ++i) OnTick();
  for (Closure& closure : batch.closures) {
    if (stopped_) break;  // The rest is dropped, like all later input.
    closure();
  }
  Index seen = applied_;
  world_.listener->OnRun();
  ticker_.CatchUp();
  term_.store(core_.term().value());
  DrainReady();
  // Entries may have been applied inline. Requests that wait for them get another turn.
  while (applied_ > seen) {
    seen = applied_;
    world_.listener->OnRun();
    DrainReady();
  }
  ApplyCommittedUnlessDeferred();
  ahead_.Look(core_);
  // Running ahead may have resumed, and then covers entries that were persisted in the meantime.
  ApplyThrough(ahead_.Reach(core_, enqueued_));
  if (std::exchange(flush_appends_, false) || !ahead_.answers()) sender_.Add(lazy_appends_.Take());
  sender_.Flush();
  const bool asleep = stopped_ || core_.quiescent();
  if (asleep && !stopped_) persister_.SaveCommit();
  if (asleep_.exchange(asleep, std::memory_order_relaxed) && !asleep) world_.listener->OnAwake();
}

void Group::StepMessage(Message message) {
  // A message that the core will drop must not roll the state back or claim a snapshot.
  if (core_.Implausible(message)) return core_.Step(std::move(message));
  if (std::optional<Message> later = ahead_.Trim(core_, message)) deferred_ = std::move(later);
  const auto* request = std::get_if<SnapshotRequest>(&message.body);
  if (request != nullptr && !snapshots_.Claim(request->mark)) return;
  core_.Step(std::move(message));
}

void Group::OnTick() {
  ticker_.Tick();
  ahead_.Tick();
  late_apply_.Tick();
  flush_appends_ = true;
  if (--ticks_until_housekeeping_ > 0) return;
  ticks_until_housekeeping_ = kHousekeepingTicks;
  persister_.RetryIfFull();
  if (std::exchange(idle_, true)) persister_.SaveCommit();
  snapshots_.Poll();
  compactor_.CompactIfLarge();
}

void Group::OnPersisted(const PersistToken& token) {
  core_.Persisted(token);
  ahead_.OnPersisted(token, core_);
  ApplyThrough(ahead_.Reach(core_, enqueued_));
}

void Group::OnApplied(Index index) {
  if (index <= applied_) return;
  applied_ = index;
  core_.Applied(std::min(applied_, committed()));
  if (applied_ > committed()) core_.AppliedAhead(applied_);
  world_.listener->OnApplied(applied_);
}

// The state machine has returned to its base, and follows the log again.
void Group::OnFallenBack() {
  applied_ = enqueued_ = world_.machine->applied();
  ApplyThrough(committed());
  if (deferred_) StepMessage(*std::exchange(deferred_, std::nullopt));
}

void Group::DrainReady() {
  while (core_.HasReady()) HandleReady(core_.TakeReady());
  snapshots_.ReleaseUnusedClaim();
  world_.listener->OnConfiguration(core_.configuration());
}

void Group::HandleReady(Ready ready) {
  if (ready.leadership) {
    snapshots_.EndSending();
    lazy_appends_ = LazyAppends();  // They belong to the previous leadership.
    world_.listener->OnLeadership(*ready.leadership);
  }
  if (ready.overwritten) proposals_.FailOverwritten(ready.overwritten->first);
  if (ready.persist) {
    // The write comes first: from then on, the log can serve its entries for sending and applying.
    if (!ready.persist->entries.empty()) {
      compactor_.OnAppend(ready.persist->entries);
      ahead_.Note(ready.persist->entries);
      late_apply_.Note(ready.persist->entries);
    }
    persister_.Write(*std::move(ready.persist), std::move(ready.send_after_persist));
  } else {
    persister_.Hold(std::move(ready.send_after_persist));
  }
  if (ahead_.answers()) lazy_appends_.Hold(ready.send_now);
  sender_.Add(std::move(ready.send_now));
  if (!ready.committed.empty()) OnCommitted(ready.committed);
  for (const ReadConfirmed& read : ready.reads_confirmed) world_.listener->OnReadConfirmed(read);
  for (const ReadRefused& read : ready.reads_refused) world_.listener->OnReadRefused(read);
  for (const NodeId node : ready.snapshot_wanted_by) snapshots_.SendTo(node);
  if (ready.install) snapshots_.Install(*ready.install);
  for (const PeerNotice& notice : ready.notices) notices_.Write(notice);
}

void Group::OnCommitted(IndexRange range) {
  const Index last = range.end.Previous();
  committed_.store(last.value());
  persister_.NoteCommitted(last);
  idle_ = false;
  ahead_.OnCommitted(last, enqueued_);
  ApplyCommittedUnlessDeferred();
  proposals_.FailOverwritten(last.Next());
  if (applied_ >= range.first) core_.Applied(std::min(applied_, last));
}

// A follower may wait for more entries to apply together (raft/late_apply.h).
void Group::ApplyCommittedUnlessDeferred() {
  const bool follows =
      core_.role() == Role::kFollower && !core_.quiescent() && !snapshots_.installing();
  const bool defers = follows && proposals_.empty() && !ahead_.base() && late_apply_.May(enqueued_);
  if (!defers) ApplyThrough(committed());
}

void Group::ApplyThrough(Index last) {
  if (last <= enqueued_ || ahead_.falling_back()) return;
  const IndexRange range{enqueued_.Next(), last.Next()};
  enqueued_ = last;
  late_apply_.OnGiven();
  pump_.Enqueue(range, proposals_.TakeThrough(last));
}

void Group::BeforeInstall(const SnapshotMark& mark) {
  ApplyThrough(committed());  // Deferred entries precede the snapshot that replaces them.
  proposals_.FailCoveredBySnapshot(mark.index);
}

void Group::ResetLogTo(const SnapshotMark& mark) {
  persister_.Reset(mark.index, mark.term, [this, index = mark.index] {
    compactor_.OnLogReset();
    applied_ = std::max(applied_, index);
    enqueued_ = index;
    committed_.store(index.value());
    core_.SnapshotInstalled(index);
    world_.listener->OnApplied(applied_);
  });
}

ProposeResult Group::Propose(Bytes payload, std::unique_ptr<Proposal>& proposal, EntryKind kind) {
  std::vector<Bytes> payloads;
  payloads.push_back(std::move(payload));
  flush_appends_ |= kind != EntryKind::kCommand;
  const ProposeResult result = core_.Propose(std::move(payloads), kind);
  if (result.first) proposals_.Add(result.term, *result.first, std::move(proposal));
  return result;
}

MembershipRefusal Group::ProposeMembership(MembershipChange change) {
  // The core accepts no change until all entries that could affect members_fixed() are applied.
  if (core_.role() == Role::kLeader && world_.machine->members_fixed()) {
    return MembershipRefusal::kChangeUnderWay;
  }
  flush_appends_ = true;
  return core_.ProposeMembership(std::move(change));
}

void Group::ReplicateAsynchronously(bool wanted) {
  ahead_.Want(wanted);
  core_.LeadAlone(wanted);
}

bool Group::TransferLeadership(NodeId target) {
  flush_appends_ = true;
  return core_.TransferLeadership(target);
}

void Group::AbandonProposals() {
  proposals_.FailAll(
      Error(Reason::kOutcomeUnknown,
            "the leader's disk stalled and another node became leader: retry the write with the "
            "same client id and sequence number"));
}

void Group::Stop() {
  // Waiting proposals are failed on the strand that owns them.
  mailbox_.Stop([this] {
    proposals_.FailAll(Error(Reason::kOutcomeUnknown,
                             "the node stopped while the write was in flight: retry it with the "
                             "same client id and sequence number"));
    unsettled_ = ahead_.Unsettled(core_);
    persister_.SaveCommit();
    pump_.Stop();
    stopped_ = true;
  });
}

void Group::Abandon() {
  const Mailbox::Batch dropped = mailbox_.Abandon();  // It may own this group, so it goes last.
  pump_.Abandon();
}

void Group::Retire(Closure done) {
  // The hold keeps `done` from destroying the group before Stop() has returned.
  if (const std::shared_ptr<void> hold = mailbox_.NotifyWhenReleased(std::move(done))) Stop();
}

StatusOr<std::vector<Entry>> Group::ReadUnsettled(Index from) const {
  return ReadPage(world_.log, id_, {std::max(from, unsettled_.first), unsettled_.end});
}

}  // namespace flotilla::raft
