#include "raft/group.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/owed.h"
#include "base/planted.h"
#include "base/turn.h"

namespace flotilla::raft {
namespace {

// Ticks between looks at the log's size and at refused writes.
constexpr int kHousekeepingTicks = 20;
// In one run: what came during a look is looked at next, and nobody is woken for it.
constexpr int kLooksMax = 4;

// The node has more log than it is to have, and the group holds the oldest of it.
bool Pressed(Log& log, GroupId group) {
  const std::vector<GroupId> pressed = log.Pressure();
  return std::ranges::find(pressed, group) != pressed.end();
}

// While there is a base no log goes beyond it, however much is flushed; and a newer one has to wait
// for its time, and for a majority.
bool BaseStays(const Ahead& ahead, const CoreStatus& status) {
  if (!ahead.base()) return false;
  const auto heard = std::ranges::count_if(status.followers, [](const FollowerProgress& follower) {
    return !follower.learner && follower.recently_active;
  });
  return !ahead.RenewalDue() || 2 * (heard + 1) <= std::ssize(status.configuration.voters);
}

bool IsLong(std::uint64_t log_bytes, const GroupOptions& options) {
  return log_bytes >= 4 * options.compact_after_bytes;
}

CoreOptions CoreOptionsOf(const GroupOptions& options) {
  CoreOptions core = options.core;
  const auto tick_us = static_cast<std::uint64_t>(options.tick / std::chrono::microseconds(1));
  if (tick_us > 0) core.tick_us = tick_us;
  return core;
}

std::uint64_t PayloadBytes(const std::vector<Entry>& entries) {
  std::uint64_t bytes = 0;
  for (const Entry& entry : entries) bytes += entry.payload.size();
  return bytes;
}

}  // namespace

template <class Add>
bool Group::Note(Add add) {
  std::lock_guard lock(mutex_);
  if (stopped_) return false;
  add(inbox_);
  wanted_ = true;
  return !std::exchange(scheduled_, true);
}

template <class Add>
void Group::Push(Add add) {
  if (Note(std::move(add))) strand_->Post([this, hold = Hold()] { Run(); });
}

template <class Add>
void Group::PushNow(Add add) {
  if (Note(std::move(add))) strand_->Dispatch([this, hold = Hold()] { Run(); });
}

Group::Group(const GroupOptions& options, const World& world, const RestoredState& recovered)
    : options_(options),
      world_(world),
      strand_(world.executor->NewStrand("raft")),
      own_hold_(std::make_shared<LastCall>(world.executor)),
      last_call_(own_hold_),
      committed_(recovered.applied.value()),
      core_(std::make_unique<Core>(CoreOptionsOf(options), recovered)),
      applied_(recovered.applied),
      late_apply_(options.late_apply_ticks),
      given_(recovered.applied),
      held_log_(
          std::min<std::uint64_t>(options.core.inflight_bytes_max, options.compact_after_bytes)),
      notices_(options.group, world.clock, world.logger) {
  persister_ = std::make_unique<Persister>(
      options_.group, world_.log,
      Persister::Callbacks{
          .on_completion =
              [this](std::uint64_t number, Status status) {
                PushNow([&](Inbox& inbox) {
                  inbox.completions.emplace_back(number, std::move(status));
                });
              },
          .on_persisted = [this](const PersistToken& token) { OnPersisted(token); },
          .on_release =
              [this](std::vector<OutgoingMessage> held) { sender_->Add(std::move(held)); },
          .hold = [this] { return Hold(); },
      });
  // The state machine waits for its disk now and then, which must not hold up what does not.
  pump_ = std::make_unique<ApplyPump>(
      options_.group, world_.log, world_.machine, world_.executor->NewBlockingStrand("apply"),
      ApplyPump::Callbacks{
          .on_applied =
              [this](Index index) {
                const auto add = [&](Inbox& inbox) {
                  inbox.applied = std::max(inbox.applied, index);
                };
                if (strand_->IsCurrent()) {
                  OnApplied(index);
                } else if (BriefTurn::Active()) {
                  PushNow(add);  // it applies nothing more for now
                } else {
                  Push(add);
                }
              },
          .on_fatal =
              [this](Status status) { Post([this, status] { world_.listener->OnFatal(status); }); },
          .hold = [this] { return Hold(); },
      });
  sender_ = std::make_unique<Sender>(
      options_.group, options_.core.self, options_.core.append_bytes_max, world_.log,
      world_.transport, world_.catch_up, [this](Closure closure) { Post(std::move(closure)); },
      [this](const Status& status) { world_.listener->OnFatal(status); },
      [this] { return Hold(); });
  ahead_ = std::make_unique<Ahead>(
      Ahead::World{
          .group = options_.group,
          .log = world_.log,
          .machine = world_.machine,
          .pump = pump_.get(),
          .post = [this](Closure closure) { Post(std::move(closure)); },
          .save = [this](const auto& lost) { return world_.listener->SaveLost(lost); },
          .on_fallen_back = [this] { OnFallenBack(); },
          .on_fatal = [this](const Status& status) { world_.listener->OnFatal(status); },
          .logger = world_.logger,
      },
      core_->last_index());
  for (const LoggedEntry& entry : recovered.log) log_bytes_ += entry.bytes;
  if (log_bytes_ > 0) log_sizes_.emplace_back(core_->last_index(), log_bytes_);
  CHECK(!options_.core.leases || (world_.clock != nullptr && options_.tick > Duration(0)));
}

Group::~Group() = default;

void Group::Receive(std::vector<Message> messages) {
  PushNow([&](Inbox& inbox) {
    if (inbox.messages.empty()) {
      inbox.messages = std::move(messages);
      return;
    }
    for (Message& message : messages) inbox.messages.push_back(std::move(message));
  });
}

void Group::Tick() {
  Push([](Inbox& inbox) { ++inbox.ticks; });
}

void Group::Returned() {
  Push([](Inbox& inbox) { inbox.returned = true; });
}

void Group::Schedule() {
  PushNow([](Inbox&) {});
}

void Group::Post(Closure closure) {
  Push([&](Inbox& inbox) { inbox.closures.push_back(std::move(closure)); });
}

void Group::PostToApply(Closure closure) { pump_->Post(std::move(closure)); }

void Group::Run() {
  const BriefTurn brief;
  for (int i = 0; i < kLooksMax; ++i) {
    Inbox inbox;
    {
      std::lock_guard lock(mutex_);
      std::swap(inbox, inbox_);
      wanted_ = false;
      if (stopped_) return;
    }
    Look(std::move(inbox));
    Inbox left;
    std::lock_guard lock(mutex_);
    if (stopped_) std::swap(left, inbox_);  // nobody looks again, and it may hold the group
    if (wanted_ && !stopped_) continue;
    scheduled_ = false;
    return;
  }
  strand_->Post([this, hold = Hold()] { Run(); });
}

void Group::Look(Inbox inbox) {
  for (const auto& [number, status] : inbox.completions) persister_->OnCompletion(number, status);
  OnApplied(inbox.applied);
  if (inbox.returned) core_->Returned();
  for (Message& message : inbox.messages) StepMessage(std::move(message));
  // With leases: ticks that waited beside a message are older than it, and must not count against
  // the leader who sent it (CoreOptions::leases allows for one).
  const bool heard = options_.core.leases && !inbox.messages.empty();
  const int ticks = heard ? std::min(inbox.ticks, 1) : inbox.ticks;
  for (int i = 0; i < ticks; ++i) OnTick();
  for (Closure& closure : inbox.closures) {
    if (ended_) break;  // dropped, as what comes later
    closure();
  }
  Index seen = applied_;
  world_.listener->OnRun();
  CatchUpTicks();
  term_.store(core_->term().value());
  DrainReady();
  // What waits for an entry to be applied looks again, should that have happened just now.
  while (applied_ > seen) {
    seen = applied_;
    world_.listener->OnRun();
    DrainReady();
  }
  GiveLate();
  ahead_->Look(*core_);
  // It may answer again, for what was persisted while it did not.
  Give(ahead_->Reach(*core_, given_));
  if (std::exchange(hurries_, false) || !ahead_->answers()) sender_->Add(lazy_appends_.Take());
  sender_->Flush();
  NoteSleep();
  LetGo();
}

void Group::OnApplied(Index index) {
  if (index <= applied_) return;
  applied_ = index;
  core_->Applied(std::min(applied_, committed()));
  if (applied_ > committed()) core_->AppliedAhead(applied_);
  world_.listener->OnApplied(applied_);
}

void Group::OnPersisted(const PersistToken& token) {
  core_->Persisted(token);
  ahead_->OnPersisted(token, *core_);
  Give(ahead_->Reach(*core_, given_));
}

void Group::ReplicateAsynchronously(bool wanted) {
  ahead_->Want(wanted);
  core_->LeadAlone(wanted);
}

// The state is that of the base, and follows the log again.
void Group::OnFallenBack() {
  applied_ = given_ = world_.machine->applied();
  Give(committed());
  if (deferred_) StepMessage(*std::exchange(deferred_, std::nullopt));
}

void Group::LetGo() {
  std::shared_ptr<LastCall> hold;
  const std::lock_guard lock(mutex_);
  if (stopped_) hold.swap(own_hold_);
}

void Group::NoteSleep() {
  const bool asleep = ended_ || core_->quiescent();
  if (asleep_.exchange(asleep, std::memory_order_relaxed) && !asleep) world_.listener->OnAwake();
}

void Group::StepMessage(Message message) {
  // What the core is going to drop must not roll the state back or claim a snapshot.
  if (core_->Implausible(message)) return core_->Step(std::move(message));
  if (std::optional<Message> later = ahead_->Trim(*core_, message)) deferred_ = std::move(later);
  if (const auto* request = std::get_if<SnapshotRequest>(&message.body)) {
    // Only a snapshot that is here in full, and stays, may be announced to the core.
    if (installing_ || !world_.snapshots->Claim(options_.group, request->mark)) return;
    claimed_ = true;
  }
  core_->Step(std::move(message));
}

bool Group::TicksByClock() const {
  return options_.core.leases && core_->role() == Role::kLeader &&
         !Planted(Plant::kLeaseAcrossPause);
}

// A lease is counted in ticks, and timers of a process that was paused or starved have missed some:
// a leader goes by the clock, read after the reads that wait have come in. Not so a follower: it
// may have heard its leader after the ticks that it missed.
void Group::CatchUpTicks() {
  if (!options_.core.leases) return;
  const MonoTime now = world_.clock->Now();
  if (!TicksByClock() || core_->term() != ticked_term_) {
    ticked_term_ = core_->term();
    ticked_to_ = now;
    return;
  }
  // More than ends any lease, and any leadership without a quorum, is too much.
  const Duration enough = 4 * options_.core.election_timeout_ticks * options_.tick;
  ticked_to_ = std::max(ticked_to_, now - enough);
  for (; TicksByClock() && ticked_to_ + options_.tick <= now; ticked_to_ += options_.tick) {
    core_->Tick();
  }
}

void Group::OnTick() {
  if (!TicksByClock()) core_->Tick();
  ahead_->Tick();
  late_apply_.Tick();
  hurries_ = true;
  if (--ticks_until_housekeeping_ > 0) return;
  ticks_until_housekeeping_ = kHousekeepingTicks;
  persister_->RetryIfFull();
  EndNeedlessSnapshots();
  SendDelayedSnapshots();
  if (install_again_) InstallSnapshot(*std::exchange(install_again_, std::nullopt));
  if (!held_log_.empty()) held_log_.Forget(core_->Status());
  if (compacting_ || log_bytes_ <= options_.compact_after_bytes / 2) return;
  const Index durable = world_.machine->durable();
  // Nothing is flushed for log that would stay all the same. What the state machine has flushed by
  // itself costs nothing to let go.
  const bool rests = BaseStays(*ahead_, core_->Status());
  const Index settled = std::min(applied_, committed());
  if (log_bytes_ > options_.compact_after_bytes && !rests && MayGo(settled) > durable) {
    Compact([this](const StatusOr<Index>&) {
      Post([this] { ahead_->Renew(IsLong(log_bytes_, options_)); });
    });
  } else {
    FlushedUpTo(Planted(Plant::kReleasedBeforeFlush) ? applied_ : durable);
  }
}

void Group::DrainReady() {
  while (core_->HasReady()) CarryOut(core_->TakeReady());
  if (std::exchange(claimed_, false) && !installing_) {
    world_.snapshots->Release(options_.group);  // the core had no use for it
  }
  NoteConfiguration();
}

void Group::CarryOut(Ready ready) {
  if (ready.leadership) {
    EndSending();
    lazy_appends_ = LazyAppends();  // in the name of that leadership
    world_.listener->OnLeadership(*ready.leadership);
  }
  if (ready.overwritten) FailOverwritten(ready.overwritten->first);
  if (ready.persist) {
    // First of all: from here on the log can serve the new entries to followers and to apply.
    if (!ready.persist->entries.empty()) {
      const std::uint64_t bytes = PayloadBytes(ready.persist->entries);
      log_sizes_.emplace_back(ready.persist->entries.back().index, bytes);
      log_bytes_ += bytes;
      ahead_->Note(ready.persist->entries);
      late_apply_.Note(ready.persist->entries);
    }
    persister_->Write(*std::move(ready.persist), std::move(ready.send_after_persist));
  } else {
    persister_->Hold(std::move(ready.send_after_persist));
  }
  if (ahead_->answers()) lazy_appends_.Hold(ready.send_now);
  sender_->Add(std::move(ready.send_now));
  if (!ready.committed.empty()) Commit(ready.committed);
  for (const ReadConfirmed& read : ready.reads_confirmed) world_.listener->OnReadConfirmed(read);
  for (const ReadRefused& read : ready.reads_refused) world_.listener->OnReadRefused(read);
  for (const NodeId node : ready.snapshot_wanted_by) WantSnapshot(node);
  if (ready.install) InstallSnapshot(*ready.install);
  for (const PeerNotice& notice : ready.notices) notices_.Write(notice);
}

void Group::Commit(IndexRange range) {
  const Index last = range.end.Previous();
  committed_.store(last.value());
  ahead_->OnCommitted(last, given_);
  GiveLate();
  FailOverwritten(last.Next());
  if (applied_ >= range.first) core_->Applied(std::min(applied_, last));
}

// What is committed, unless it may wait for more.
void Group::GiveLate() {
  const bool follows = core_->role() == Role::kFollower && !core_->quiescent() && !installing_;
  const bool waits = follows && proposals_.empty() && !ahead_->base() && late_apply_.May(given_);
  if (!waits) Give(committed());
}

// To the state machine, what it has not been given yet.
void Group::Give(Index last) {
  if (last <= given_ || ahead_->falling_back()) return;
  const IndexRange range{given_.Next(), last.Next()};
  given_ = last;
  late_apply_.OnGiven();
  std::vector<PlacedProposal> placed;
  while (!proposals_.empty() && proposals_.front().placed.index < range.end) {
    PendingProposal proposal = std::move(proposals_.front());
    proposals_.pop_front();
    // Its index was committed with an entry of another term: it lost its place.
    if (core_->TermAt(proposal.placed.index) != proposal.term) {
      proposal.placed.proposal->Fail(
          Error(Reason::kNotLeader, "the leader changed before the write was accepted"));
      continue;
    }
    placed.push_back(std::move(proposal.placed));
  }
  pump_->Enqueue(range, std::move(placed));
}

// Only what cannot come back. Of three voters this one and the new leader are a majority that has
// something else there. Of more another one may have the entry, and commit it yet (figure 8 of the
// paper), until something of a later term is committed.
void Group::FailOverwritten(Index first) {
  const Configuration& members = core_->configuration();
  const bool majority = members.voters.size() <= 3 && !members.joint();
  const Term committed = core_->TermAt(core_->commit()).value_or(Term());
  while (!proposals_.empty() && proposals_.back().placed.index >= first) {
    // A proposal of the present term can stand there already.
    if (core_->TermAt(proposals_.back().placed.index) == proposals_.back().term) return;
    if (!majority && committed <= proposals_.back().term) return;
    PendingProposal proposal = std::move(proposals_.back());
    proposals_.pop_back();
    proposal.placed.proposal->Fail(
        Error(Reason::kNotLeader, "the leader changed before the write was accepted"));
  }
}

ProposeResult Group::Propose(Bytes payload, std::unique_ptr<Proposal>& proposal, EntryKind kind) {
  std::vector<Bytes> payloads;
  payloads.push_back(std::move(payload));
  hurries_ |= kind != EntryKind::kCommand;
  const ProposeResult result = core_->Propose(std::move(payloads), kind);
  if (result.first) {
    CHECK(proposals_.empty() || proposals_.back().placed.index < *result.first);
    proposals_.push_back(
        {.term = result.term, .placed = {.index = *result.first, .proposal = std::move(proposal)}});
  }
  return result;
}

void Group::ReadIndex(std::uint64_t context) { core_->ReadIndex(context); }

MembershipRefusal Group::ProposeMembership(MembershipChange change) {
  // The core accepts none before all is applied that could have a say in it.
  if (core_->role() == Role::kLeader && world_.machine->members_fixed()) {
    return MembershipRefusal::kChangeUnderWay;
  }
  hurries_ = true;
  return core_->ProposeMembership(std::move(change));
}

bool Group::TransferLeadership(NodeId target) {
  hurries_ = true;
  return core_->TransferLeadership(target);
}

void Group::StepDown() { core_->StepDown(); }

void Group::AbandonProposals() {
  for (PendingProposal& proposal : proposals_) {
    proposal.placed.proposal->Fail(
        Error(Reason::kOutcomeUnknown,
              "the leader's disk stalled and another node became leader: retry the write with the "
              "same client id and sequence number"));
  }
  proposals_.clear();
}

void Group::Wake() { core_->Wake(); }

void Group::Campaign() { core_->Campaign(); }

void Group::ReportUnreachable(NodeId node) { core_->ReportUnreachable(node); }

void Group::NoteConfiguration() {
  const Configuration& configuration = core_->configuration();
  world_.listener->OnConfiguration(configuration);
}

void Group::Compact(UniqueFunction<void(StatusOr<Index>)> done) {
  compacting_ = true;
  // On the apply strand: the request waits there while writes are stalled.
  pump_->Post([this, owed = Owed<StatusOr<Index>>(std::move(done))]() mutable {
    world_.machine->Flush(
        [this, hold = Hold(), owed = std::move(owed)](StatusOr<Index> durable) mutable {
          Post([this, durable] {
            compacting_ = false;
            if (durable.ok()) {
              FlushedUpTo(std::min(*durable, world_.machine->durable()));
            } else if (!MayPass(durable.status())) {
              world_.listener->OnFatal(Annotate(durable.status(), "flushing"));
            }
          });
          owed(std::move(durable));
        });
  });
}

void Group::GiveLog() {
  if (compacting_ || MayGo(std::min(applied_, committed())) <= core_->Status().snapshot.index)
    return;
  if (BaseStays(*ahead_, core_->Status())) {
    FlushedUpTo(world_.machine->durable());
  } else {
    Compact([this](const StatusOr<Index>&) {
      Post([this] { ahead_->Renew(IsLong(log_bytes_, options_)); });
    });
  }
}

// Followers that are alive and a little behind catch up from the log rather than by a snapshot. A
// snapshot that is on its way is worth more log, but not more than the node is to have.
HeldLog::For Group::HoldsLogFor() const {
  if (!IsLong(log_bytes_, options_)) return HeldLog::For::kEveryone;
  return Pressed(*world_.log, options_.group) ? HeldLog::For::kNobody : HeldLog::For::kReceivers;
}

Index Group::MayGo(Index durable) {
  const CoreStatus status = core_->Status();
  const Index target = held_log_.MayGo(durable, HoldsLogFor(), status);
  const bool stuck = target <= status.snapshot.index && target < durable;
  if (!stuck || !Pressed(*world_.log, options_.group)) return target;
  // Somebody answers and takes nothing in, perhaps because his disk is full: this one is not to
  // fill up for him.
  return held_log_.MayGo(durable, HeldLog::For::kReceivers, status);
}

void Group::FlushedUpTo(Index durable) {
  const Index target = MayGo(durable);
  if (target <= core_->Status().snapshot.index) return;
  // A snapshot may be in place in the state machine before the log has been reset to it.
  const std::optional<Term> term = core_->TermAt(target);
  if (!term || target > std::min(applied_, committed())) return;
  core_->Compacted(target);
  world_.log->Release(options_.group, target, *term);
  // Sizes are per batch: what is left is an upper bound.
  while (!log_sizes_.empty() && log_sizes_.front().first <= target) {
    log_bytes_ -= std::min(log_bytes_, log_sizes_.front().second);
    log_sizes_.pop_front();
  }
  if (log_sizes_.empty()) log_bytes_ = 0;
}

void Group::Abandon() {
  Inbox inbox;
  {
    std::lock_guard lock(mutex_);
    stopped_ = true;
    std::swap(inbox, inbox_);
  }
  pump_->Abandon();
}

void Group::Retire(Closure done) {
  if (const std::shared_ptr<LastCall> hold = last_call_.lock()) {
    hold->done = std::move(done);
    Stop();
  } else {
    world_.executor->Post(std::move(done));
  }
}

void Group::Stop() {
  {
    std::lock_guard lock(mutex_);
    if (stopped_) return;
  }
  // The last run: what waits is failed on the strand that owns it.
  Post([this] {
    {
      std::lock_guard lock(mutex_);
      stopped_ = true;
    }
    for (PendingProposal& proposal : proposals_) {
      proposal.placed.proposal->Fail(Error(Reason::kOutcomeUnknown,
                                           "the node stopped while the write was in flight: retry "
                                           "it with the same client id and sequence number"));
    }
    proposals_.clear();
    unsettled_ = ahead_->Unsettled(*core_);
    pump_->Stop();
    ended_ = true;
  });
}

StatusOr<std::vector<Entry>> Group::ReadUnsettled(Index from) const {
  return ReadPage(world_.log, options_.group, {std::max(from, unsettled_.first), unsettled_.end});
}

}  // namespace flotilla::raft
