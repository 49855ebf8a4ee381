#include "shard/routing/request_router.h"

#include <algorithm>

#include "base/planted.h"
#include "base/revisions.h"
#include "kv/format/txn_command.h"
#include "shard/api/leases.h"
#include "shard/api/one_answer.h"
#include "shard/directory/job_edits.h"
#include "shard/directory/keyspace_lifecycle.h"
#include "shard/directory/locate.h"
#include "shard/request/answers.h"
#include "shard/request/request_kinds.h"
#include "shard/routing/forward_receiver.h"

namespace flotilla {
namespace {

std::vector<Ticket> TicketsOf(const std::shared_ptr<PendingBatch>& batch, GroupId group) {
  std::vector<Ticket> tickets;
  tickets.reserve(batch->size());
  for (std::uint32_t slot = 0; slot < batch->size(); ++slot) {
    tickets.push_back({.batch = batch, .slot = slot, .group = group});
  }
  return tickets;
}

// `requests` is not empty.
MonoTime EarliestDeadlineOf(const std::vector<GatewayRequest>& requests) {
  return std::ranges::min_element(requests, {}, &GatewayRequest::deadline)->deadline;
}

// Sealed shards still serve the requests that settle transactions and end leases.
bool PassesSeal(const GatewayRequest& request) {
  const auto* const write = std::get_if<WriteCall>(&request.call);
  std::string_view key;
  return write != nullptr ? kv::PeekTxnCommand(write->command.view(), key)
                          : std::holds_alternative<TxnRecordCall>(request.call) ||
                                std::holds_alternative<LeasedKeysCall>(request.call);
}

// A timestamp that stands for a time of day has a larger counter than any that was issued.
Status CheckNotAbandoned(const DirectoryImage& image, Timestamp as_of) {
  if (CounterOf(as_of) >= kRevisionsPerMs || !image.recovery().HasSkipped(as_of))
    return absl::OkStatus();
  return Error(Reason::kTimestampTooOld,
               "the cluster has not issued that timestamp, which may be from a history that a "
               "rollback has abandoned");
}

Status FutureError() {
  return Error(Reason::kBadRequest,
               "the timestamp is in the future: use one that the cluster has issued, from a "
               "response or from `kvctl timestamp`");
}

}  // namespace

RequestRouter::RequestRouter(const Options& options, const Clock* clock, Strand* strand,
                             raft::PeerCalls* calls, const Directory* directory,
                             const ReplicaRegistry* replicas, Refresh refresh,
                             TimestampSource* oracle)
    : clock_(clock),
      strand_(strand),
      directory_(directory),
      replicas_(replicas),
      refresh_(std::move(refresh)),
      admission_(options.admitted_requests_max, options.admitted_bytes_max),
      as_of_gate_(oracle),
      closer_({.clock = clock,
               .strand = strand,
               .calls = calls,
               .oracle = oracle,
               .find = [this](GroupId group) { return replicas_->Find(group); }}),
      cross_shard_(directory, strand, &as_of_gate_,
                   [this](std::vector<GatewayRequest> parts, std::shared_ptr<AnswerSink> sink) {
                     SubmitOnce(std::move(parts), std::move(sink));
                   }),
      deadlines_(clock, strand, [this] { forwarder_.DropAnswered(); }),
      submits_(std::bind_front(&RequestRouter::Accept, this)),
      submits_once_(std::bind_front(&RequestRouter::AcceptOnce, this)),
      leaders_(calls, directory, [this] { strand_->Post([this] { retries_.Retry(); }); }),
      retries_({.no_leader_timeout = options.no_leader_timeout,
                .misplaced_timeout = options.misplaced_timeout,
                .missing_quorum = options.missing_quorum},
               clock, strand, &admission_, this),
      forwarder_(options.first_forward, clock, strand, calls, &leaders_, &retries_),
      announcer_({.strand = strand,
                  .calls = calls,
                  .directory = directory,
                  .on_announced = std::bind_front(&RequestRouter::OnAnnounced, this)}),
      pacers_{NewPacer(kManyCoordinators), NewPacer(kManyCalls), NewPacer(kManyGets)} {
  ReceiveForwardedRequests(calls, clock, std::bind_front(&RequestRouter::AcceptForwarded, this),
                           options.forwarded_reads);
  LeaderCache::ServeLookups(*calls, std::bind_front(&ReplicaRegistry::LeaderOf, replicas));
}

RequestRouter::~RequestRouter() = default;

RequestPacer RequestRouter::NewPacer(const PacingRule& rule) {
  return {rule, clock_, strand_,
          [this](std::vector<Ticket> held) { Route(std::move(held), /*paced=*/true); }};
}

std::shared_ptr<Replica> RequestRouter::FindMember(GroupId group) const {
  std::shared_ptr<Replica> replica = replicas_->Find(group);
  if (!replica || replica->leader()) return replica;
  const std::shared_ptr<const DirectoryImage> image = directory_->image();
  const ShardDescriptor* shard = image->Find(group);
  const bool elsewhere = shard != nullptr && !shard->Has(self());
  return elsewhere ? nullptr : replica;
}

void RequestRouter::Accept(std::vector<GatewayRequest> requests, std::shared_ptr<AnswerSink> sink) {
  HoldFutureReads(requests, sink);
  Admit(std::move(requests), std::move(sink), GroupId());
}

void RequestRouter::AcceptOnce(std::vector<GatewayRequest> requests,
                               std::shared_ptr<AnswerSink> sink) {
  if (const Status refusal = admission_.Refusal(); !refusal.ok()) {
    RefuseRequests(requests, refusal, *sink);
    return;
  }
  const MonoTime deadline = EarliestDeadlineOf(requests);
  const std::shared_ptr<PendingBatch> batch(new PendingBatch(std::move(requests), std::move(sink)));
  deadlines_.Watch(batch, deadline);
  Route(AssignGroups(TicketsOf(batch, GroupId())));
}

void RequestRouter::AcceptForwarded(GroupId group, OracleAsker sender,
                                    std::vector<GatewayRequest> requests,
                                    std::shared_ptr<AnswerSink> sink) {
  // The sender decides where to try next.
  const std::shared_ptr<Replica> replica = replicas_->Find(group);
  if (!replica || !replica->leads()) {
    RefuseRequests(requests, NotLeaderError(group, replica ? replica->leader() : NodeId()), *sink);
    return;
  }
  Admit(std::move(requests), std::move(sink), group, sender);
}

void RequestRouter::HoldFutureReads(std::vector<GatewayRequest>& requests,
                                    const std::shared_ptr<AnswerSink>& sink) {
  std::vector<GatewayRequest> held;
  std::erase_if(requests, [&](GatewayRequest& request) {
    if (as_of_gate_.Passes(AsOf(request))) return false;
    // This needs no oracle, and closes nothing.
    if (request.read_by == ReadBy::kNearest &&
        AsOf(request) <= CompleteUpTo(Locate(*directory_->image(), request).group)) {
      return false;
    }
    held.push_back(std::move(request));
    return true;
  });
  if (held.empty()) return;
  const MonoTime deadline = held.front().deadline;
  as_of_gate_.Ask(deadline, [this, held = std::move(held), sink](const Status& asked) mutable {
    if (!asked.ok()) {
      RefuseRequests(held, asked, *sink);
      return;
    }
    const auto future = std::partition(
        held.begin(), held.end(),
        [this](const GatewayRequest& request) { return as_of_gate_.Passes(AsOf(request)); });
    if (future != held.end()) RefuseRequests({future, held.end()}, FutureError(), *sink);
    held.erase(future, held.end());
    Admit(std::move(held), sink, GroupId());
  });
}

void RequestRouter::Admit(std::vector<GatewayRequest> requests, std::shared_ptr<AnswerSink> sink,
                          GroupId group, OracleAsker sender) {
  std::shared_ptr<AnswerSink> counted = admission_.Admit(requests, std::move(sink));
  if (!counted) return;
  const MonoTime deadline = EarliestDeadlineOf(requests);
  // Not make_shared: the deadline's weak pointer must not keep the memory.
  const std::shared_ptr<PendingBatch> batch(
      new PendingBatch(std::move(requests), std::move(counted),
                       group ? nullptr : static_cast<Rerouter*>(this), sender));
  std::vector<Ticket> tickets = TicketsOf(batch, group);
  if (!group) tickets = AssignGroups(std::move(tickets));
  deadlines_.Watch(batch, deadline);
  Route(std::move(tickets));
}

std::vector<Ticket> RequestRouter::AssignGroups(std::vector<Ticket> tickets) {
  const std::shared_ptr<const DirectoryImage> image = directory_->image();
  AnswerCollector answers;
  std::erase_if(tickets, [&](Ticket& ticket) {
    Location place = Locate(*image, ticket.request());
    const bool refused = ticket.misplaced_since != MonoTime();
    if (const Timestamp as_of = AsOf(ticket.request()); as_of || refused) {
      const ShardDescriptor* const shard = image->Find(place.group);
      const KeyspaceDescriptor* const keyspace =
          shard != nullptr ? image->Find(shard->keyspace) : nullptr;
      if (refused && keyspace != nullptr && keyspace->dropping && !PassesSeal(ticket.request())) {
        place.error = DroppedError(*image, keyspace->id);
      }
      if (!std::holds_alternative<ChangesCall>(ticket.request().call))
        place.error.Update(CheckNotAbandoned(*image, as_of));
      if (keyspace != nullptr) place.error.Update(CheckNotBeforeRestore(*keyspace, as_of));
    }
    ticket.group = place.group;
    if (!place.error.ok()) answers.Fail(ticket, place.error);
    if (place.scattered) cross_shard_.Serve(ticket);
    return place.scattered || !place.error.ok();
  });
  return tickets;
}

std::optional<RetryQueue::GroupState> RequestRouter::Resolve(Ticket& ticket) {
  if (ticket.batch->rerouter() != nullptr) {
    std::vector<Ticket> assigned = AssignGroups({ticket});
    if (assigned.empty()) return std::nullopt;
    ticket = std::move(assigned.front());
  }
  const GroupId group = ticket.group;
  if (const std::shared_ptr<Replica> replica = FindMember(group)) {
    return RetryQueue::GroupState{.has_replica = true,
                                  .has_leader = replica->leads() || IsOtherNode(replica->leader()),
                                  .exists = true};
  }
  const NodeId leader = leaders_.Find(group);
  if (!leader) leaders_.StartLookup(group);
  return RetryQueue::GroupState{.has_replica = false,
                                .has_leader = IsOtherNode(leader),
                                .exists = directory_->image()->Find(group) != nullptr};
}

void RequestRouter::OnWrongShard(std::vector<Ticket> tickets) {
  std::vector<Ticket> ready;
  std::vector<Ticket> waiting;
  const std::shared_ptr<const DirectoryImage> image = directory_->image();
  for (Ticket& ticket : tickets) {
    if (ticket.misplaced_since == MonoTime()) ticket.misplaced_since = clock_->Now();
    // The copy of the directory has the new location already, or will have it soon.
    const Location place = Locate(*image, ticket.request());
    const bool known = place.scattered || !place.error.ok() || place.group != ticket.group;
    (known ? ready : waiting).push_back(std::move(ticket));
  }
  retries_.Park(std::move(waiting));
  Route(AssignGroups(std::move(ready)));
}

Timestamp RequestRouter::Newest() const {
  Timestamp newest;
  for (const std::shared_ptr<Replica>& replica : replicas_->All()) {
    newest = std::max(newest, replica->store().last_timestamp());
  }
  return newest;
}

Timestamp RequestRouter::CompleteUpTo(GroupId group) const {
  const std::shared_ptr<Replica> replica = FindMember(group);
  if (!replica || !replica->settled()) return {};
  const Timestamp applied = replica->CompleteUpTo();
  return std::min(applied, replica->store().locks().CompleteUpTo());
}

std::optional<kv::KeyspaceId> RequestRouter::FindKeyspace(std::string_view name) const {
  if (name == kLeaseKeyspaceName) return std::nullopt;
  const std::shared_ptr<const DirectoryImage> image = directory_->image();
  const KeyspaceDescriptor* found = name.empty() ? image->FindDefault() : image->FindKeyspace(name);
  if (found != nullptr && !found->dropping && !found->restoring) return found->id;
  // Until the directory arrives, only the default keyspace is known to exist.
  if (image->keyspaces().empty()) return Gateway::FindKeyspace(name);
  return std::nullopt;
}

bool RequestRouter::AwaitsReplacement(std::string_view name) const {
  const std::shared_ptr<const DirectoryImage> image = directory_->image();
  const KeyspaceDescriptor* const found =
      name.empty() ? image->FindDefault() : image->FindKeyspace(name);
  return found != nullptr && IsBeingReplaced(*found);
}

std::uint64_t RequestRouter::FindRestoreJob(std::string_view name) const {
  const std::shared_ptr<const DirectoryImage> image = directory_->image();
  for (const auto& [id, job] : image->jobs()) {
    if (job.kind != JobKind::kRestore || Ended(job)) continue;
    if (std::ranges::count(job.archive->keyspaces, name.empty() ? "default" : name) > 0) {
      return id.value();
    }
  }
  return 0;
}

void RequestRouter::Route(std::vector<Ticket> tickets, bool paced) {
  // The tickets are nearly always all for one group.
  while (!tickets.empty()) {
    const GroupId group = tickets.front().group;
    std::vector<Ticket> others;
    std::erase_if(tickets, [&](Ticket& ticket) {
      if (ticket.group == group) return false;
      others.push_back(std::move(ticket));
      return true;
    });
    RouteTo(group, std::move(tickets), paced);
    tickets = std::move(others);
  }
}

void RequestRouter::RouteTo(GroupId group, std::vector<Ticket> tickets, bool paced) {
  const std::shared_ptr<Replica> replica = FindMember(group);
  if (!replica) {
    if (const NodeId leader = leaders_.Find(group)) {
      forwarder_.Forward(group, leader, std::move(tickets));
    } else {
      retries_.Park(std::move(tickets));
      leaders_.StartLookup(group);
    }
    return;
  }
  tickets = ReadLocally(replica, std::move(tickets));
  if (tickets.empty()) return;
  if (replica->leads()) {
    if (group == kDirectoryGroup) {
      cross_shard_.TakeDelegated(tickets);
    } else if (!paced && !replica->contended()) {
      for (RequestPacer& pacer : pacers_) pacer.Hold(tickets, open_requests());
    }
    if (!tickets.empty()) replica->Submit(std::move(tickets));
  } else {
    ForwardOrPark(group, replica->leader(), std::move(tickets));
  }
}

void RequestRouter::ForwardOrPark(GroupId group, NodeId leader, std::vector<Ticket> tickets) {
  if (IsOtherNode(leader)) {
    const bool confirms = !std::ranges::all_of(tickets, &Ticket::is_write) &&
                          directory_->image()->cluster_version() >= kForwardedTermsVersion;
    const std::shared_ptr<Replica> replica = confirms ? replicas_->Find(group) : nullptr;
    forwarder_.Forward(group, leader, std::move(tickets),
                       replica ? replica->group().term() : raft::Term());
  } else {
    retries_.Park(std::move(tickets));
  }
}

std::vector<Ticket> RequestRouter::ReadLocally(const std::shared_ptr<Replica>& replica,
                                               std::vector<Ticket> tickets) {
  if (Planted(Plant::kReadsAnywhere)) {
    std::vector<Ticket> reads;
    std::erase_if(tickets, [&](const Ticket& ticket) {
      if (!ticket.is_write()) reads.push_back(ticket);
      return !ticket.is_write();
    });
    replica->ReadLocal(reads);
    return tickets;
  }
  const bool leads = replica->leads();
  // A deposed asynchronous leader has applied entries that may still be lost.
  if (!leads && !replica->settled()) return tickets;
  // It has only what it last flushed, which can be hours old.
  if (replica->replaying()) return tickets;
  if (!leads) ReadNearest(replica, tickets);
  std::vector<Ticket> anywhere;
  std::vector<Ticket> by_follower;
  std::erase_if(tickets, [&](Ticket& ticket) {
    const GatewayRequest& request = ticket.request();
    const bool any = request.read_by == ReadBy::kAnyReplica || Eventual(request);
    const bool confirmed = !leads && !any && MayFollowerRead(request);
    if (any || confirmed) (any ? anywhere : by_follower).push_back(std::move(ticket));
    return any || confirmed;
  });
  if (!anywhere.empty()) {
    if (replica->id() != kDirectoryGroup) closer_.NoteRead(replica);
    Replica::Unread unread = replica->ReadAnywhere(anywhere);
    for (Ticket& ticket : unread.for_leader) tickets.push_back(std::move(ticket));
    for (Ticket& ticket : unread.behind) {
      (leads ? tickets : by_follower).push_back(std::move(ticket));
    }
  }
  if (by_follower.empty()) return tickets;
  // A read index does not cover the writes that an asynchronous leader has acknowledged.
  if (directory_->image()->ReplicationOf(replica->id()).asynchronous()) {
    for (Ticket& ticket : by_follower) tickets.push_back(std::move(ticket));
  } else {
    replica->Submit(std::move(by_follower));
  }
  return tickets;
}

void RequestRouter::ReadNearest(const std::shared_ptr<Replica>& follower,
                                std::vector<Ticket>& tickets) {
  const auto is_nearest = [](const Ticket& one) {
    return one.request().read_by == ReadBy::kNearest;
  };
  if (std::ranges::none_of(tickets, is_nearest)) return;
  const std::shared_ptr<const DirectoryImage> image = directory_->image();
  // An asynchronous leader sends its entries late.
  if (image->ReplicationOf(follower->id()).asynchronous()) return;
  const bool may_ask = image->cluster_version() >= kSnapshotIndexVersion;
  std::vector<Ticket> ready;
  std::vector<Ticket> unclosed;
  std::erase_if(tickets, [&](Ticket& ticket) {
    if (!is_nearest(ticket)) return false;
    const Timestamp at = AsOf(ticket.request());
    if (!may_ask && (!at || at > follower->CompleteUpTo())) return false;
    (!at || follower->SnapshotIndexFor(at) ? ready : unclosed).push_back(std::move(ticket));
    return true;
  });
  follower->group().OnRead();
  if (!unclosed.empty()) RequestSnapshotIndex(follower->id(), std::move(unclosed));
  if (!ready.empty()) follower->Submit(std::move(ready));
}

void RequestRouter::RequestSnapshotIndex(GroupId group, std::vector<Ticket> reads) {
  Timestamp at;
  MonoTime deadline;
  for (const Ticket& read : reads) {
    at = std::max(at, AsOf(read.request()));
    deadline = std::max(deadline, read.request().deadline);
  }
  auto done = [this, group, at, reads = std::move(reads)](const GatewayAnswer& answer) mutable {
    if (!answer.status.ok()) {
      AnswerCollector answers;
      for (const Ticket& read : reads) answers.Fail(read, answer.status);
      return;
    }
    const std::shared_ptr<Replica> replica = FindMember(group);
    if (!replica) return Route(std::move(reads));
    const raft::Index index(std::get<SnapshotIndex>(answer.result).index);
    replica->closed().Note({.index = index, .timestamp = at});
    replica->Submit(std::move(reads));
  };
  const std::shared_ptr<PendingBatch> batch(
      new PendingBatch({{.deadline = deadline, .call = SnapshotIndexCall{at}}},
                       std::make_shared<OneAnswer>(std::move(done))));
  deadlines_.Watch(batch, deadline);
  RouteTo(group, TicketsOf(batch, group));
}

void RequestRouter::OnMisrouted(GroupId group, NodeId leader, std::vector<Ticket> tickets) {
  std::erase_if(tickets, [](const Ticket& ticket) { return ticket.batch->Answered(ticket.slot); });
  if (!tickets.empty()) ForwardOrPark(group, leader, std::move(tickets));
}

void RequestRouter::OnAnnounced(NodeId leader, const std::vector<GroupId>& groups) {
  for (const GroupId group : groups) {
    if (FindMember(group) || !leaders_.IsInUse(group)) continue;
    leaders_.Update(group, leader);
    OnLeader(group, leader);
  }
}

void RequestRouter::OnLeader(GroupId group, NodeId leader) {
  if (leader && leader == self()) announcer_.Announce(group);
  strand_->Post([this, group, leader] {
    forwarder_.OnNewLeader(group, leader);
    retries_.Retry();
  });
}

void RequestRouter::OnUnreachable(NodeId node) {
  leaders_.Evict(node);
  forwarder_.OnUnreachable(node);
}

void RequestRouter::SetPeers(std::set<NodeId> peers) {
  for (const NodeId removed : leaders_.SetPeers(std::move(peers))) {
    forwarder_.OnUnreachable(removed);
  }
}

void RequestRouter::Drain(MonoTime deadline, Closure done) {
  constexpr Duration kPollPeriod = std::chrono::milliseconds(5);
  admission_.Stop();
  if (!forwarder_.HasUnrepeatableWrites() || clock_->Now() >= deadline) return done();
  strand_->After(kPollPeriod, [this, deadline, done = std::move(done)]() mutable {
    Drain(deadline, std::move(done));
  });
}

void RequestRouter::Stop() {
  admission_.Stop();
  closer_.Stop();
  deadlines_.AbandonAll();
  forwarder_.Clear();
  retries_.Clear();
  for (RequestPacer& pacer : pacers_) pacer.Clear();
}

}  // namespace flotilla
