// Dispatcher: from the send queue to the wire.
#include <algorithm>
#include <limits>
#include <utility>

#include "client/internal/dispatch/dispatcher.h"
#include "client/internal/wire/wire.h"

namespace flotilla::client {
namespace {

// This many consecutive reads go to one replica before another is chosen.
constexpr std::size_t kReadsPerReplicaChoice = 64;

std::uint32_t RemainingTimeoutMs(const Call& call, MonoTime now) {
  const auto left = std::chrono::ceil<std::chrono::milliseconds>(call.deadline - now).count();
  return static_cast<std::uint32_t>(
      std::clamp<std::int64_t>(left, 1, std::numeric_limits<std::uint32_t>::max()));
}

}  // namespace

void Dispatcher::Drive() {
  ++busy_;
  for (;;) {
    // Calls that running callbacks submit accumulate. Their thread sends them afterwards.
    Connections connections;
    if (corked_ == 0 && !stopping_) connections = PrepareBatches(clock_->Now());
    Calls failed = std::exchange(failed_, {});
    if (connections.empty() && failed.empty()) break;
    const bool runs_callbacks = !failed.empty();
    if (runs_callbacks) ++corked_;
    mutex_.Unlock();
    for (const auto& connection : connections) connection->SendBatch();
    for (const auto& call : failed) RunCallback(*call);
    failed.clear();
    mutex_.Lock();
    if (runs_callbacks) --corked_;
    for (const auto& connection : connections) --connection->senders;
    if (!connections.empty()) send_done_.NotifyAll();
  }
  if (--busy_ == 0) idle_.NotifyAll();
}

Dispatcher::Connections Dispatcher::PrepareBatches(MonoTime now) {
  Connections ready = pool_.BeginProbes();
  RouteCalls(now);
  queue_.ServeRoundRobin([&](const std::string& address, SendQueue::Ids& ids) {
    mutex_.AssertHeld();
    const std::size_t before = ready.size();
    while (!ids.empty() && pool_.in_flight() < window_.size()) {
      std::shared_ptr<PooledConnection> connection = pool_.Acquire(address, ids.size(), now);
      if (!connection || DelayBatch(*connection, ids.size(), now)) break;
      if (!FillBatch(*connection, ids, now)) break;
      ready.push_back(std::move(connection));
    }
    return ready.size() > before;
  });
  return ready;
}

void Dispatcher::RouteCalls(MonoTime now) {
  queue_.UnrouteIfStale(routes_.version());
  SendQueue::Ids& unrouted = queue_.unrouted();
  if (!unrouted.empty()) Redial(now);
  // Consecutive calls mostly go to the same address, which is then chosen only once.
  GroupId group;
  bool any_replica = false;
  std::size_t reads = 0;
  SendQueue::Ids* routed = nullptr;
  for (; !unrouted.empty(); unrouted.pop_front()) {
    Call* call = calls_.FindUnsent(unrouted.front());
    if (call == nullptr) continue;
    call->group = topology_.shard_map().Locate(options_.keyspace, RoutingKey(call->request));
    if (routed == nullptr || call->group != group || call->any_replica != any_replica ||
        (any_replica && ++reads > kReadsPerReplicaChoice)) {
      group = call->group;
      any_replica = call->any_replica;
      reads = 0;
      const auto address = any_replica ? ChooseReplica(group, now)
                           : group     ? routes_.ForGroup(group, now)
                                       : routes_.ForLeader(now);
      if (!address) {
        HandleNoRoute(now);
        return;
      }
      routed = &queue_.To(*address);
    }
    routed->push_back(call->id);
  }
  queue_.MarkRouted(routes_.version());
}

std::optional<std::string> Dispatcher::ChooseReplica(GroupId group, MonoTime now) {
  const std::vector<NodeId>* replicas = topology_.shard_map().ReplicasOf(group);
  std::vector<ReplicaChoice::Candidate> candidates;
  for (std::string& address : routes_.Replicas(replicas, options_.zone, now)) {
    const std::size_t open = pool_.InFlightTo(address) + queue_.CountTo(address);
    const bool leads = routes_.LeadsAt(address, group);
    candidates.push_back({.address = std::move(address), .open = open, .leads = leads});
  }
  if (candidates.empty()) return std::nullopt;
  return replica_choice_.Pick(candidates);
}

void Dispatcher::HandleNoRoute(MonoTime now) {
  // A silent node may be alive and about to say what is wrong.
  if (options_.wait_for_ready || routes_.AnyOnlySilent()) {
    alarm_.RingBy(routes_.NextTry(), now);
    return;
  }
  const Status unreachable = routes_.Unreachable();
  // The end of a numbered write queues the writes that waited for a number.
  while (!queue_.unrouted().empty()) {
    for (const std::uint64_t id : std::exchange(queue_.unrouted(), {})) {
      if (Call* call = calls_.FindUnsent(id)) FailCall(call, unreachable);
    }
  }
}

void Dispatcher::Redial(MonoTime now, bool untried) {
  for (const std::string& address : routes_.ToDial(now, untried)) {
    // If a connection is up, only another one to the same address has failed.
    if (pool_.EnsureConnection(address, now)) routes_.Worked(address);
  }
}

bool Dispatcher::DelayBatch(const PooledConnection& connection, std::size_t waiting, MonoTime now) {
  if (waiting >= options_.batch_requests_max) return false;
  const MonoTime until = connection.pace.Until(waiting, now);
  if (until <= now) return false;
  alarm_.RingBy(until, now);
  return true;
}

bool Dispatcher::FillBatch(PooledConnection& connection, SendQueue::Ids& ids, MonoTime now) {
  std::size_t bytes = 0;
  std::size_t requests = 0;
  for (; !ids.empty() && requests < options_.batch_requests_max &&
         pool_.in_flight() + requests < window_.size();
       ids.pop_front()) {
    Call* call = calls_.FindUnsent(ids.front());
    if (call == nullptr) continue;
    if (requests > 0 && bytes + call->bytes > options_.batch_bytes_max) break;
    if (call->is_write && call->sequence == 0 && !calls_.AssignSequence(call)) continue;
    Stamp(*call, RemainingTimeoutMs(*call, now), session_->seen());
    connection.batch.mutable_requests()->UnsafeArenaAddAllocated(&call->request);
    call->connection = &connection;
    call->sent = now;
    bytes += call->bytes;
    ++requests;
  }
  if (requests == 0) return false;
  pool_.BeginBatch(connection, requests, bytes, now);
  return true;
}

}  // namespace flotilla::client
