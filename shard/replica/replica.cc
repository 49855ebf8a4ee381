#include "shard/replica/replica.h"

#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/planted.h"
#include "shard/request/answers.h"
#include "shard/request/long_reads.h"

namespace flotilla {
namespace {

// Rounds of confirmation on their way before further reads wait for company.
constexpr std::size_t kReadRoundsInFlight = 4;
// Reads that one thread serves in one go.
constexpr std::size_t kReadPortion = 128;

}  // namespace

Replica::Replica(const raft::GroupOptions& options, const World& world,
                 std::unique_ptr<kv::Store> store, const raft::RestoredState& restored)
    : id_(options.group),
      self_(options.core.self),
      world_(world),
      store_(std::move(store)),
      local_timestamps_(world.clock) {
  raft::Group::World group_world = world_.group;
  group_world.machine = store_.get();
  group_world.listener = this;
  raft::GroupOptions group_options = options;
  world_.host->Configure(group_options);
  group_ = std::make_unique<raft::Group>(group_options, group_world, restored);
  configuration_ = group_->core().configuration();
  membership_ = std::make_unique<Membership>(id_, group_.get(), world_.clock);
  store_->OnUnlocked([this](kv::TxnId txn) { OnUnlocked(txn); });
}

Replica::~Replica() = default;

void Replica::Submit(std::vector<Ticket> tickets) {
  load_.Count(tickets);
  std::unique_lock lock(mutex_);
  if (stopped_) {
    lock.unlock();
    AnswerCollector answers;
    for (const Ticket& ticket : tickets) answers.Fail(ticket, Ended());
    return;
  }
  if (submitted_.empty()) {
    submitted_ = std::move(tickets);
  } else {
    for (Ticket& ticket : tickets) submitted_.push_back(std::move(ticket));
  }
  lock.unlock();
  group_->Schedule();
}

void Replica::ConfirmLeadership(const OracleAsker& asker,
                                UniqueFunction<void(StatusOr<raft::Term>)> done) {
  {
    std::unique_lock lock(mutex_);
    if (stopped_) {
      lock.unlock();
      done(StoppingError());
      return;
    }
    confirms_submitted_.push_back({.asker = asker, .done = std::move(done)});
  }
  group_->Schedule();
}

AnswerOrigin Replica::Origin() const {
  AnswerOrigin origin{.group = id_, .node = self_, .timestamp = store_->last_timestamp()};
  if (!leads()) origin.leader = leader();
  return origin;
}

void Replica::ReadLocal(const std::vector<Ticket>& tickets) {
  AnswerCollector answers;
  for (const Blocked& blocked : ReadAnswers(*store_, tickets, Origin(), answers)) {
    WaitFor(blocked.obstacle, blocked.ticket);
  }
  for (const Ticket& ticket : tickets) {
    if (LockOf(ticket.request()) != nullptr) ServeLocked(ticket, answers);
    if (std::holds_alternative<TxnRecordCall>(ticket.request().call)) AnswerRecord(ticket, answers);
  }
}

void Replica::WaitFor(const kv::Obstacle& obstacle, const Ticket& ticket) {
  if (!ticket.batch->Return(ticket.slot)) return;  // nothing has happened so far
  if (!leads()) {
    // Who leads hears first what becomes of the transaction.
    world_.host->OnMisrouted(id_, leader(), {ticket});
    return;
  }
  const kv::TxnId txn = obstacle.holder.txn;
  lock_waits_.Wait(txn, ticket);
  world_.host->OnObstacle(id_, obstacle);
  world_.host->OnLockWait();
  // It may have gone before there was anybody to be told, or be about to go to another group.
  const bool ends = !leads() || Stopped() || store_->members_fixed();
  if (ends || !store_->locks().Holds(txn)) GoOn(lock_waits_.Take(txn));
}

void Replica::RefuseYounger(const kv::Obstacle& obstacle) {
  if (asleep()) lock_waits_.DropAnswered();  // else ForgetAnswered() does
  AnswerCollector answers;
  for (const Ticket& ticket : lock_waits_.TakeYounger(obstacle.holder.txn)) {
    answers.Fail(ticket, kv::Preceded(obstacle));
  }
}

void Replica::OnUnlocked(kv::TxnId txn) {
  GoOn(lock_waits_.Take(txn));
  if (!locks_.empty()) Unlock(txn);
}

void Replica::GoOn(std::vector<Ticket> tickets) {
  std::erase_if(tickets, [](const Ticket& ticket) { return ticket.batch->Answered(ticket.slot); });
  if (!tickets.empty()) Submit(std::move(tickets));
}

void Replica::OnRun() {
  std::vector<Ticket> submitted;
  std::vector<Confirm> confirms;
  std::optional<Grant> granted;
  std::vector<Timestamp> refused;
  ReplicationPolicy policy;
  {
    std::lock_guard lock(mutex_);
    policy = replication_;
    refused.swap(refused_);
    submitted.swap(submitted_);
    confirms.swap(confirms_submitted_);
    granted.swap(granted_);
    for (Closing& closing : closings_submitted_) closings_.push_back(std::move(closing));
    closings_submitted_.clear();
  }
  GoByPolicy(policy);
  proposed_.Refuse(refused);
  GiveHeldAnswers();
  for (Confirm& confirm : confirms) confirms_.push_back(std::move(confirm));
  for (Ticket& ticket : submitted) {
    if (ticket.is_write()) {
      writes_.push_back(std::move(ticket));
    } else if (std::holds_alternative<UnlockCall>(ticket.request().call)) {
      AnswerUnlock(ticket);
    } else if (LockOf(ticket.request()) != nullptr) {
      locking_.push_back(std::move(ticket));
    } else {
      (AsOf(ticket.request()) ? reads_as_of_ : reads_).push_back(std::move(ticket));
    }
  }
  ForgetAnswered();
  membership_->Progress();
  SettleTransfers();
  if (group_->core().role() != raft::Role::kLeader) {
    Bounce();
    ReadAsFollower();
    return;
  }
  if (!serving_.load(std::memory_order_relaxed)) {
    if (Planted(Plant::kReadBeforeNoop) || Planted(Plant::kReadBeforeApplied)) StartReads();
    return;
  }
  arrivals_.Note(group_->core().last_index(), world_.clock->Now());
  const bool waits = !transfers_.empty() || !writes_.empty() || membership_->busy();
  TakeLocks();
  if (waits || ExpiryIsNear()) group_->KeepAwake();
  if (granted) OnGranted(*granted);
  TendOracleLead();
  // Before the next question to the oracle.
  AdmitReadsAsOf();
  CloseTimes();
  ProposeWrites();
  ProposeExpiry();
  StartReads();
  NoteSettled();
}

void Replica::Bounce() {
  if (!confirms_.empty() || !closings_.empty()) {
    const Status status = NotLeaderError(id_, group_->core().leader());
    for (Confirm& confirm : std::exchange(confirms_, {})) confirm.done(status);
    for (Closing& closing : std::exchange(closings_, {})) closing.done(status);
  }
  std::vector<Ticket> tickets;
  std::erase_if(reads_, [&](Ticket& ticket) {
    if (MayFollowerRead(ticket.request())) return false;
    tickets.push_back(std::move(ticket));
    return true;
  });
  for (Ticket& ticket : std::exchange(reads_as_of_, {})) tickets.push_back(std::move(ticket));
  for (Ticket& ticket : std::exchange(locking_, {})) tickets.push_back(std::move(ticket));
  for (Ticket& ticket : writes_) tickets.push_back(std::move(ticket));
  writes_.clear();
  if (!tickets.empty()) {
    world_.host->OnMisrouted(id_, group_->core().leader(), std::move(tickets));
  }
}

void Replica::ConfirmByAskers() {
  std::vector<Confirm> others;
  for (Confirm& confirm : std::exchange(confirms_, {})) {
    if (ConfirmedBy(confirm.asker)) {
      confirm.done(group_->core().term());
    } else {
      others.push_back(std::move(confirm));
    }
  }
  confirms_ = std::move(others);
}

// What a read as of a timestamp sees must stay as it was: what has been proposed at that timestamp
// or below is waited for, and what is proposed from here on has a larger one. Timestamps that are
// on their way to writes may be smaller, so that they come first.
void Replica::AdmitReadsAsOf() {
  const bool floor = !Planted(Plant::kFloorForgotten);
  if (reads_as_of_.empty() || (taking_ != 0 && floor)) return;
  for (Ticket& ticket : reads_as_of_) {
    if (floor) read_floor_ = std::max(read_floor_, AsOf(ticket.request()));
    reads_.push_back(std::move(ticket));
  }
  reads_as_of_.clear();
  if (!Planted(Plant::kAsOfNotAwaited)) read_after_ = last_proposed_;
}

void Replica::StartReads() {
  if (Planted(Plant::kOracleUnconfirmed)) {
    for (Confirm& confirm : std::exchange(confirms_, {})) confirm.done(group_->core().term());
  }
  ConfirmByAskers();
  ServeOwnReads();
  if ((reads_.empty() && confirms_.empty()) || rounds_.size() >= kReadRoundsInFlight) return;
  const std::uint64_t context = next_read_++;
  Round& round = rounds_[context];
  round.reads.reserve(reads_.size());
  for (Ticket& ticket : reads_) {
    if (ticket.batch->Begin(ticket.slot)) round.reads.push_back(std::move(ticket));
  }
  reads_.clear();
  round.confirms.swap(confirms_);
  round.after = std::exchange(read_after_, raft::Index());
  if (leads() && !round.reads.empty()) {
    // Others are to notice soon should this node fail.
    group_->Wake();
    group_->KeepAwake();
  }
  group_->ReadIndex(context);
}

void Replica::OnReadConfirmed(const raft::ReadConfirmed& read) {
  const auto found = rounds_.find(read.context);
  if (found == rounds_.end()) return;
  Round round = std::move(found->second);
  rounds_.erase(found);
  if (!reads_.empty() || !confirms_.empty()) group_->Schedule();
  for (Confirm& confirm : round.confirms) confirm.done(group_->core().term());
  ServeOnceApplied(std::max(read.index, round.after), std::move(round.reads));
}

void Replica::ServeOnceApplied(raft::Index index, std::vector<Ticket> tickets) {
  const raft::Index settled = std::min(group_->applied(), group_->core().commit());
  if (index <= settled || Planted(Plant::kReadBeforeApplied)) {
    ServeReads(std::move(tickets));
    return;
  }
  if (reads_applying_.empty()) applying_since_ = world_.clock->Now();
  group_->OnRead();
  reads_applying_.emplace(index, std::move(tickets));
}

void Replica::OnReadRefused(const raft::ReadRefused& read) {
  const auto found = rounds_.find(read.context);
  if (found == rounds_.end()) return;
  Round round = std::move(found->second);
  rounds_.erase(found);
  const NodeId leader = group_->core().leader();
  for (Confirm& confirm : round.confirms) confirm.done(NotLeaderError(id_, leader));
  std::vector<Ticket> tickets;
  for (Ticket& ticket : round.reads) {
    if (ticket.batch->Return(ticket.slot)) tickets.push_back(std::move(ticket));
  }
  if (!tickets.empty()) world_.host->OnMisrouted(id_, leader, std::move(tickets));
}

void Replica::ServeReads(std::vector<Ticket> tickets) {
  std::erase_if(tickets, [this](Ticket& ticket) {
    if (!ReadsMuch(ticket.request())) return false;
    const Duration patience = PatienceOf(ticket.request(), world_.clock->Now());
    world_.executor->PostLong(
        patience, [this, hold = group_->Hold(), page = std::vector<Ticket>{std::move(ticket)}] {
          ReadLocal(page);
        });
    return true;
  });
  // In portions, for as many threads as there are.
  for (std::size_t next = 0; next < tickets.size(); next += kReadPortion) {
    const auto begin = tickets.begin() + static_cast<std::ptrdiff_t>(next);
    const auto end =
        begin + static_cast<std::ptrdiff_t>(std::min(kReadPortion, tickets.size() - next));
    world_.executor->Post(
        [this, hold = group_->Hold(),
         portion = std::vector<Ticket>(std::make_move_iterator(begin),
                                       std::make_move_iterator(end))] { ReadLocal(portion); });
  }
}

// An entry that is not committed may never be.
void Replica::GiveUncommittedReadsBack() { GiveReadsBack(group_->core().commit().Next()); }

void Replica::GiveReadsBack(raft::Index from) {
  const auto first = reads_applying_.lower_bound(from);
  std::vector<Ticket> tickets;
  for (auto one = first; one != reads_applying_.end(); ++one) {
    for (Ticket& ticket : one->second) {
      if (ticket.batch->Return(ticket.slot)) tickets.push_back(std::move(ticket));
    }
  }
  reads_applying_.erase(first, reads_applying_.end());
  if (!tickets.empty()) {
    world_.host->OnMisrouted(id_, group_->core().leader(), std::move(tickets));
  }
}

void Replica::OnApplied(raft::Index index) {
  // An asynchronous leader may have applied more than is committed.
  const raft::Index settled = std::min(index, group_->core().commit());
  while (!reads_applying_.empty() && reads_applying_.begin()->first <= settled) {
    ServeReads(std::move(reads_applying_.begin()->second));
    reads_applying_.erase(reads_applying_.begin());
    if (!reads_applying_.empty()) applying_since_ = world_.clock->Now();
  }
  if (leads() && !serving_leader() && index >= term_start_) BecomeServing();
}

void Replica::BecomeServing() {
  // Everything that earlier leaders proposed and that survives is applied now: timestamps taken
  // from here on are above all of it.
  last_timestamp_ = store_->last_timestamp();
  local_timestamps_.Advance(last_timestamp_);
  read_floor_ = Timestamp();  // its timestamps are above what earlier leaders' reads had
  expiry_proposed_ms_ = 0;
  expiry_not_before_ = {};
  proposed_.Clear();
  locks_.Open();
  serving_.store(true, std::memory_order_relaxed);
}

void Replica::OnLeadership(const raft::LeadershipChange& change) {
  leader_.store(change.leader.value(), std::memory_order_relaxed);
  const bool leading = change.role == raft::Role::kLeader;
  if (leading && !leads()) {
    world_.logger->info("group {}: became leader in term {}", id_.value(), change.term.value());
  } else if (!leading && leads()) {
    world_.logger->info("group {}: stepped down as leader; term {}, leader {}", id_.value(),
                        change.term.value(), change.leader.value());
  }
  leads_.store(leading, std::memory_order_relaxed);
  serving_.store(false, std::memory_order_relaxed);
  taking_ = 0;  // what comes for it may be older than the writes of others
  spares_.Drop();
  last_was_lone_ = false;
  oracle_lead_.Clear();
  lag_.Clear();
  settled_at_.store(0);
  settled_term_.store(change.term.value());
  SetReplication({});
  arrivals_.Clear();
  // What a slow disk holds up here is not held up elsewhere.
  if (std::exchange(giving_away_, false) && !leading) group_->AbandonProposals();
  if (leading) {
    term_start_ = group_->core().last_index();
    last_proposed_ = last_control_ = raft::Index(0);
    if (group_->applied() >= term_start_) BecomeServing();
  } else {
    membership_->OnDeposed();
    GiveUncommittedReadsBack();
    GoOn(lock_waits_.TakeAll());  // to whoever leads
    GoOn(locks_.Close());
  }
  group_->PostToApply([this, leading] { store_->SetLeading(leading); });
  world_.host->OnLeader(id_, change.leader, leading);
}

void Replica::OnConfiguration(const raft::Configuration& configuration) {
  const bool settled = !group_->core().MembersChanging();
  const bool news = settled != std::exchange(members_settled_, settled);
  if (configuration == members_ && !news) return;
  membership_->OnConfiguration(configuration);
  {
    std::lock_guard lock(mutex_);
    configuration_ = configuration;
  }
  const bool same = std::exchange(members_, configuration).context == configuration.context;
  if (!same || news) world_.host->OnMembers(id_, configuration, settled);
}

void Replica::OnFatal(const Status& status) { world_.host->OnReplicaFatal(id_, status); }

void Replica::TransferLeadership(NodeId target, MonoTime deadline,
                                 UniqueFunction<void(StatusOr<NodeId>)> done) {
  if (group_->core().role() != raft::Role::kLeader) {
    done(NotLeaderError(id_, leader()));
    return;
  }
  if (target == self_) {
    done(self_);
    return;
  }
  if (!group_->TransferLeadership(target)) {
    done(Error(Reason::kMembershipRefused,
               target ? fmt::format("node {} is not a voter of group {}, or a leader transfer is "
                                    "in progress: see `kvctl member list`",
                                    target.value(), id_.value())
                      : fmt::format("group {} has no other voter to transfer leadership to",
                                    id_.value())));
    return;
  }
  transfers_.push_back({.deadline = deadline, .done = std::move(done)});
}

void Replica::GiveLeadershipAway() {
  const raft::Core& core = group_->core();
  if (core.role() != raft::Role::kLeader || core.Status().transfer_target) return;
  if (!giving_away_) {
    giving_away_ = group_->TransferLeadership(NodeId());
  } else {
    group_->StepDown();  // whom it was offered did not take it
  }
}

void Replica::SettleTransfers() {
  if (transfers_.empty()) return;
  const raft::Core& core = group_->core();
  const bool moved = core.role() != raft::Role::kLeader && core.leader();
  const bool given_up = core.role() == raft::Role::kLeader && !core.Status().transfer_target;
  const MonoTime now = world_.clock->Now();
  std::vector<TransferWait> waiting;
  for (TransferWait& wait : transfers_) {
    if (moved) {
      wait.done(core.leader());
    } else if (given_up || now >= wait.deadline) {
      wait.done(Error(Reason::kNoQuorum,
                      "the leader transfer did not complete in time: the target may be down or "
                      "lagging; see `kvctl status`"));
    } else {
      waiting.push_back(std::move(wait));
    }
  }
  transfers_ = std::move(waiting);
}

Status Replica::Ended() const {
  if (absorbed_.load()) return kv::WrongShard(id_, store_->range());
  return StoppingError();
}

void Replica::Retire(Closure done) {
  absorbed_.store(store_->range().frozen);
  Stop();
  group_->Retire(std::move(done));
}

void Replica::Stop() {
  group_->Post([this] {
    std::vector<Ticket> submitted;
    {
      std::lock_guard lock(mutex_);
      stopped_ = true;
      submitted.swap(submitted_);
      for (Confirm& confirm : confirms_submitted_) confirms_.push_back(std::move(confirm));
      confirms_submitted_.clear();
      for (Closing& closing : closings_submitted_) closings_.push_back(std::move(closing));
      closings_submitted_.clear();
    }
    const Status status = Ended();
    AnswerCollector answers;
    for (const Ticket& ticket : submitted) answers.Fail(ticket, status);
    for (const Ticket& ticket : writes_) answers.Fail(ticket, status);
    for (const Ticket& ticket : reads_) answers.Fail(ticket, status);
    for (const Ticket& ticket : reads_as_of_) answers.Fail(ticket, status);
    for (const Ticket& ticket : lock_waits_.TakeAll()) answers.Fail(ticket, status);
    for (const Ticket& ticket : locks_.Close()) answers.Fail(ticket, status);
    for (const Ticket& ticket : locking_) answers.Fail(ticket, status);
    locking_.clear();
    for (auto& [context, round] : rounds_) {
      for (const Ticket& ticket : round.reads) answers.Fail(ticket, status);
      for (Confirm& confirm : round.confirms) confirm.done(status);
    }
    for (Confirm& confirm : confirms_) confirm.done(status);
    for (Closing& closing : closings_) closing.done(status);
    for (const auto& [index, tickets] : reads_applying_) {
      for (const Ticket& ticket : tickets) answers.Fail(ticket, status);
    }
    writes_.clear();
    reads_.clear();
    reads_as_of_.clear();
    rounds_.clear();
    confirms_.clear();
    closings_.clear();
    settled_at_.store(0);
    reads_applying_.clear();
    for (TransferWait& wait : transfers_) wait.done(status);
    transfers_.clear();
    membership_->OnDeposed();
  });
  group_->Stop();
}

}  // namespace flotilla
