#include "shard/replica/replica.h"

#include <spdlog/fmt/fmt.h>

#include <utility>

#include "base/planted.h"
#include "kv/format/txn_command.h"
#include "shard/request/request_kinds.h"

namespace flotilla {
namespace {

// The pause between sweeps for requests that already have a response.
constexpr Duration kDropAnsweredPause = std::chrono::milliseconds(100);
constexpr std::size_t kLargeWriteBytes = kv::kValueBytesMax + (1 << 20);

raft::GroupOptions ConfiguredBy(const ReplicaHost& host, raft::GroupOptions options) {
  host.Configure(options);
  return options;
}

raft::Group::World GroupWorldWith(raft::Group::World world, raft::StateMachine* machine,
                                  raft::GroupListener* listener) {
  world.machine = machine;
  world.listener = listener;
  return world;
}

class CallbackControlProposal final : public kv::ControlProposal {
 public:
  explicit CallbackControlProposal(Replica::ControlDone done) : done_(std::move(done)) {}

  void Complete(const kv::ControlResult& result) override { done_(result); }
  void Fail(const Status& status) override { done_(status); }

 private:
  Replica::ControlDone done_;
};

}  // namespace

Replica::Replica(const raft::GroupOptions& options, const World& world,
                 std::unique_ptr<kv::Store> store, const raft::RestoredState& restored)
    : clock_(*world.clock),
      executor_(*world.executor),
      host_(*world.host),
      store_(std::move(store)),
      group_(ConfiguredBy(host_, options), GroupWorldWith(world.group, store_.get(), this),
             restored),
      membership_(options.group, &group_, &clock_),
      leadership_(options.group, options.core.self, group_, host_, clock_, world.logger),
      sequencer_(options.group,
                 world.timestamps != nullptr ? TimestampSequencer::Source::kOracle
                                             : TimestampSequencer::Source::kLocal,
                 &clock_, world.logger),
      inbox_(options.group, group_, *store_),
      async_(group_, leadership_, sequencer_, clock_, world.logger),
      concurrency_(*store_, group_, leadership_, inbox_, host_, clock_),
      early_reads_(*store_, group_, leadership_, concurrency_),
      evaluator_(*store_, leadership_, inbox_, concurrency_, async_),
      stale_reads_(*store_, group_, sequencer_.closed(), leadership_, inbox_, *world.executor,
                   clock_),
      read_path_(group_, leadership_, concurrency_, early_reads_, evaluator_, sequencer_.closed(),
                 *world.executor, clock_),
      tail_reads_(*store_, group_, leadership_, async_, *world.executor),
      responder_(*store_, leadership_, inbox_, concurrency_, async_, evaluator_),
      queue_(options.group, group_, sequencer_, concurrency_, early_reads_, async_, responder_),
      ttl_(*store_, clock_),
      write_path_({.source = world.timestamps, .owner = [this] { return weak_from_this(); }},
                  group_, leadership_, inbox_, sequencer_, queue_, ttl_, concurrency_.locks(),
                  clock_),
      configuration_(group_.core().configuration()) {
  store_->OnUnlocked([this](kv::TxnId txn) { concurrency_.OnIntentsResolved(txn); });
}

Replica::~Replica() = default;

void Replica::OnRun() {
  ReplicaInbox::Contents arrived = inbox_.Take();
  async_.Adopt(arrived.policy);
  early_reads_.OnRefused(arrived.refused_commits);
  // Reads may have waited only for an applied entry to be committed.
  if (read_path_.awaits_apply()) read_path_.OnApplied(group_.applied());
  async_.ReleaseCommitted();
  read_path_.Add(std::move(arrived.requests.confirms), std::move(arrived.requests.closes));
  for (Ticket& ticket : arrived.requests.tickets) Dispatch(std::move(ticket));
  DropAnswered();
  membership_.Progress();
  leadership_.PollTransfers();
  tail_reads_.Run();
  if (!leadership_.core_leads()) {
    RunAsFollower();
  } else if (leadership_.serving()) {
    RunAsLeader(arrived.grant);
  } else if (Planted(Plant::kReadBeforeNoop) || Planted(Plant::kReadBeforeApplied)) {
    read_path_.StartRound(async_.enabled());
  }
}

void Replica::Dispatch(Ticket&& ticket) {
  switch (ExecutionPathOf(ticket.request())) {
    case ExecutionPath::kWrite:
      if (kv::UntimedFloor(ticket.command()) && host_.active_version() >= kUntimedEntriesVersion) {
        return queue_.AddUntimed(std::move(ticket));
      }
      if (ticket.command().size() > kLargeWriteBytes) return PrepareLargeWrite(std::move(ticket));
      return write_path_.Add(std::move(ticket));
    case ExecutionPath::kRead:
    case ExecutionPath::kTxnRecord:
      return read_path_.AddRead(std::move(ticket));
    case ExecutionPath::kLockingGet:
    case ExecutionPath::kLockingScan:
      return read_path_.AddLockingRead(std::move(ticket));
    case ExecutionPath::kTail:
      return tail_reads_.Add(std::move(ticket));
    case ExecutionPath::kUnlock: {
      Unlock(std::get<UnlockCall>(ticket.request().call).txn);
      GatewayAnswer answer;
      answer.origin = leadership_.Origin(store_->last_timestamp());
      return AnswerCollector().Add(ticket, std::move(answer));
    }
  }
}

// On a busy machine the copy outlasts an election timeout. On the raft strand it would hold up the
// heartbeats, and the write would then depose one leader after the other.
void Replica::PrepareLargeWrite(Ticket write) {
  executor_.PostDiskRead([this, hold = group_.Hold(), write = std::move(write)]() mutable {
    write.entry = std::make_shared<kv::CommandBatchWriter>(Timestamp());
    write.entry->Add(write.command());
    group_.Post([this, write = std::move(write)]() mutable { write_path_.Add(std::move(write)); });
  });
}

// Failed followers or a full disk can keep requests queued long past their deadlines, and each of
// them counts against the node's limit on requests.
void Replica::DropAnswered() {
  const MonoTime now = clock_.Now();
  if (now < next_drop_) return;
  next_drop_ = now + kDropAnsweredPause;
  read_path_.DropAnswered();
  async_.DropAnswered();
  concurrency_.DropAnswered();
  queue_.DropAnswered();
}

void Replica::RunAsFollower() {
  read_path_.ServeNearest([this](Timestamp at) { return SnapshotIndexFor(at); });
  std::vector<Ticket> for_leader = read_path_.TakeLeaderOnly();
  queue_.MoveAllTo(for_leader);
  leadership_.Redirect(std::move(for_leader));
  read_path_.RunAsFollower(async_.enabled());
}

void Replica::RunAsLeader(const std::optional<TimestampSequencer::Grant>& grant) {
  arrivals_.Note(group_.core().last_index(), clock_.Now());
  const bool busy = leadership_.transferring() || !queue_.empty() || membership_.busy();
  read_path_.TakeLocks(sequencer_.last_proposed());
  const Timestamp visible = store_->visible_timestamp();
  const bool visible_is_final = !async_.enabled() && store_->applied() <= group_.committed();
  if (visible_is_final) read_path_.ServeSnapshotsUpTo(visible);
  const auto admit_reads = [&](raft::Index after) {
    // The entries of a frozen group do not advance its time.
    const bool advances = visible_is_final && after > group_.applied() && !store_->members_fixed();
    return read_path_.AdmitSnapshotReads(after,
                                         advances ? sequencer_.last_timestamp() : Timestamp());
  };
  const auto start_reads = [&] {
    if (visible_is_final) read_path_.ConfirmBySenders(sequencer_);
    read_path_.StartRound(async_.enabled());
  };
  if (busy || ttl_.TickIsNear()) group_.KeepAwake();
  sequencer_.Run({
      .finish_request = [&] { write_path_.FinishRequest(grant); },
      .admit_reads = admit_reads,
      .admit_closes = [&](raft::Index index) { return read_path_.AdmitCloses(index); },
      .propose = [&] { write_path_.Propose(); },
      .start_reads = start_reads,
      .log_end = [&] { return group_.core().last_index(); },
  });
}

void Replica::OnApplied(raft::Index index) {
  read_path_.OnApplied(index);
  if (read_path_.has_snapshot_reads()) group_.Schedule();
  if (leadership_.ReadyToServe(index)) StartServing();
  tail_reads_.Run();
}

void Replica::StartServing() {
  sequencer_.StartServing(store_->last_timestamp());
  ttl_.StartServing();
  early_reads_.Clear();
  concurrency_.StartServing();
  leadership_.StartServing();
}

void Replica::OnLeadership(const raft::LeadershipChange& change) {
  const bool leading = change.role == raft::Role::kLeader;
  leadership_.OnChange(change);
  sequencer_.OnLeadershipChange(change.term, leading);
  async_.OnLeadershipChange();
  SetReplication({});
  arrivals_.Clear();
  // A leader resigns when its disk is slow. The new leader can finish its proposals sooner.
  if (leadership_.TakeResigned() && !leading) group_.AbandonProposals();
  if (!leading) {
    membership_.OnDeposed();
    read_path_.OnDeposed();
    concurrency_.OnDeposed();
  } else if (leadership_.ReadyToServe(group_.applied())) {
    StartServing();
  }
  group_.PostToApply([this, leading] { store_->SetLeading(leading); });
  host_.OnLeader(id(), change.leader, leading);
}

void Replica::OnConfiguration(const raft::Configuration& configuration) {
  const bool committed = !group_.core().MembersChanging();
  const bool flipped = committed != std::exchange(reported_committed_, committed);
  if (configuration == reported_members_ && !flipped) return;
  membership_.OnConfiguration(configuration);
  {
    const MutexLock lock(mutex_);
    configuration_ = configuration;
  }
  const bool same =
      std::exchange(reported_members_, configuration).context == configuration.context;
  if (!same || flipped) host_.OnMembers(id(), configuration, committed);
}

std::optional<raft::Index> Replica::CloseAtOnce(Timestamp at, const OracleAsker& asker) {
  const std::optional<raft::LogEnd> closed = sequencer_.TryClose(at);
  if (!closed) return std::nullopt;
  if (Planted(Plant::kCloseUnconfirmed)) return closed->index;
  if (closed->term != asker.term || closed->term != group_.term()) return std::nullopt;
  const MutexLock lock(mutex_);
  if (!LeaderAndAskerAreMajority(configuration_, leadership_.self(), asker.node)) {
    return std::nullopt;
  }
  return closed->index;
}

Timestamp Replica::CompleteUpTo() {
  const Timestamp by_leader = closed().At(store_->applied()).timestamp;
  return std::max(by_leader, store_->visible_timestamp());
}

std::optional<raft::Index> Replica::SnapshotIndexFor(Timestamp at) {
  const bool complete = at <= CompleteUpTo();
  if (!settled()) return std::nullopt;
  return complete ? raft::Index() : closed().IndexFor(at);
}

void Replica::MoveTimeTo(std::uint64_t ms) {
  ttl_.AdvanceTo(ms);
  group_.Post([replica = shared_from_this()] { replica->group_.Wake(); });
}

void Replica::BuildIndex() {
  if (indexing_.exchange(true)) return;
  group_.PostToApply([this] {
    const bool more = !inbox_.stopped() && store_->IndexSlice();
    indexing_ = false;
    if (more) BuildIndex();
  });
}

raft::Configuration Replica::configuration() const {
  const MutexLock lock(mutex_);
  return configuration_;
}

bool Replica::HasMember(NodeId node) const {
  const MutexLock lock(mutex_);
  return configuration_.Contains(node);
}

std::set<NodeId> Replica::behind() const {
  const MutexLock lock(mutex_);
  return behind_;
}

void Replica::SetBehind(std::set<NodeId> behind) {
  const MutexLock lock(mutex_);
  behind_ = std::move(behind);
}

std::map<NodeId, ReplicaLag> Replica::Lags() const {
  const raft::CoreStatus status = group_.core().Status();
  const MonoTime now = clock_.Now();
  std::map<NodeId, ReplicaLag> lags;
  for (const raft::FollowerProgress& follower : status.followers) {
    ReplicaLag& lag = lags[follower.node];
    if (follower.match >= status.last) continue;
    lag.entries = status.last - follower.match;
    lag.bytes = follower.lag_bytes;
    lag.time = arrivals_.AgeBeyond(follower.match, now);
  }
  return lags;
}

void Replica::ProposeControl(const kv::ControlCommand& command, ControlDone done) {
  if (!leadership_.core_leads() || !leadership_.serving()) {
    done(leadership_.NotLeader());
    return;
  }
  std::unique_ptr<raft::Proposal> proposal = std::make_unique<CallbackControlProposal>(
      [this, done = std::move(done)](const StatusOr<kv::ControlResult>& result) mutable {
        // Intents may belong to another group now, where this replica does not see them resolved.
        concurrency_.RetryIntentWaiters();
        done(result);
      });
  const raft::ProposeResult result =
      group_.Propose(Bytes(kv::EncodeControl(command)), proposal, raft::EntryKind::kControl);
  if (result.first) return sequencer_.OnControlProposed(*result.first);
  proposal->Fail(
      Error(Reason::kShardBusy, fmt::format("group {} is changing its members or its leader, or "
                                            "has a replication backlog: try again shortly",
                                            id().value())));
}

void Replica::Retire(Closure done) {
  inbox_.SetMerged(store_->range().frozen);
  if (id() != kDirectoryGroup) inbox_.SetRemoved();
  Stop();
  group_.Retire(std::move(done));
}

void Replica::Stop() {
  group_.Post([this] {
    ReplicaInbox::Requests left = inbox_.Stop();
    read_path_.Add(std::move(left.confirms), std::move(left.closes));
    queue_.MoveAllTo(left.tickets);
    const Status status = inbox_.StopStatus();
    AnswerCollector answers;
    for (const Ticket& ticket : left.tickets) answers.Fail(ticket, status);
    read_path_.FailQueued(status, answers);
    concurrency_.Stop(status, answers);
    read_path_.Stop(status, answers);
    tail_reads_.Stop(status);
    sequencer_.Stop();
    leadership_.FailTransfers(status);
    membership_.OnDeposed();
  });
  group_.Stop();
}

}  // namespace flotilla
