#include "shard/txn/txn_host.h"

#include <algorithm>
#include <cstdint>
#include <memory>
#include <string>
#include <utility>

#include "base/coding.h"
#include "base/timestamp.h"
#include "shard/replica/replica.h"
#include "shard/txn/plan.h"

namespace flotilla {
namespace {

// Per group and sweep.
constexpr std::size_t kSweptLocksMax = 100;
// Per group and failed probe.
constexpr std::size_t kTakenOverMax = 2'000;
// How long after a transaction record's time it is left to its coordinator.
constexpr std::uint64_t kRecordLingersMs = 2'000;

}  // namespace

TxnHost::TxnHost(const Options& options, const World& world)
    : world_(world),
      probe_(options.probe_timeout, {.clock = world.clock,
                                     .calls = world.calls,
                                     .on_orphans = std::bind_front(&TxnHost::OnOrphans, this)}),
      registry_(RegistryWorld(options.open_max)),
      lock_watch_(LockWatchWorld()) {
  world_.calls->Handle(raft::PeerMethod::kHurry, [this](NodeId, std::uint64_t, const Bytes& body,
                                                        const raft::PeerCalls::Reply&) {
    std::uint64_t txn = 0;
    if (Reader(body.view()).Fixed64(txn)) registry_.Hurry(kv::TxnId(txn));
  });
  world_.router->SetSpanningWrites(std::bind_front(&TxnRegistry::Write, &registry_));
}

TxnRegistry::World TxnHost::RegistryWorld(std::size_t open_max) {
  TxnRegistry::World world;
  world.executor = world_.executor;
  world.client = world_.client;
  world.submit_once = std::bind_front(&RequestRouter::SubmitOnce, world_.router);
  world.held = [this](GroupId group, kv::TxnId txn) -> std::optional<kv::ShardRange> {
    const std::shared_ptr<Replica> replica = world_.replicas->Find(group);
    if (!replica || !replica->leads()) return std::nullopt;
    const kv::Locks& locks = replica->store().locks();
    if (!locks.Holds(txn) && !locks.ReleasedAt(txn)) return std::nullopt;
    return replica->store().range();
  };
  world.lingers = [this](GroupId group, const kv::Obstacle& obstacle) {
    if (const auto replica = world_.replicas->Find(group)) replica->RefuseYounger(obstacle);
  };
  world.hurry = [this](const kv::LockHolder& holder) { Hurry(holder); };
  world.probe = std::bind_front(&TxnHost::Probe, this);
  world.resolver_paused = world_.resolver_paused;
  world.open_max = open_max;
  return world;
}

LockWatch::World TxnHost::LockWatchWorld() {
  return {.clock = world_.clock,
          .strand = world_.control,
          .calls = world_.calls,
          .self = [this] { return world_.router->self(); },
          .directory_leader = [this] { return world_.replicas->LeaderOf(kDirectoryGroup); },
          .replicas = [this] { return world_.replicas->All(); },
          .open =
              [this](const std::vector<kv::TxnId>& txns) {
                return txns.empty() ? std::vector{registry_.first_txn()} : registry_.OpenOf(txns);
              },
          .stopped_nodes = [this] { return StoppedNodes(); },
          .probe = std::bind_front(&TxnHost::Probe, this)};
}

std::set<NodeId> TxnHost::StoppedNodes() const {
  std::set<NodeId> stopped;
  const std::shared_ptr<const gossip::GossipView> view = world_.gossip();
  for (const gossip::Member& member : view->members) {
    if (member.standing.state == gossip::MemberState::kLeft) stopped.insert(member.node);
  }
  return stopped;
}

void TxnHost::Hurry(const kv::LockHolder& holder) {
  if (holder.coordinator == world_.router->self()) {
    registry_.Hurry(holder.txn);
  } else if (holder.coordinator) {
    std::string body;
    AppendFixed64(body, holder.txn.value());
    world_.calls->Notify(holder.coordinator, raft::PeerMethod::kHurry, 0, Bytes(body));
  }
}

void TxnHost::Probe(NodeId coordinator, kv::TxnId txn) {
  if (!coordinator) return;
  if (coordinator != world_.router->self()) return probe_.Probe(coordinator, txn);
  if (const kv::TxnId first = registry_.first_txn(); txn < first) OnOrphans({coordinator, first});
}

void TxnHost::OnOrphans(const CoordinatorProbe::Orphans& orphans) {
  world_.control->Post([=, this] { TakeOver(orphans); });
}

void TxnHost::TakeOver(const CoordinatorProbe::Orphans& orphans) {
  const auto& [coordinator, before, overdue] = orphans;
  const std::uint64_t wall_ms = MillisecondsOf(world_.store_clock->WallNow());
  lock_watch_.ReleaseLocksOf(coordinator, before);
  for (const std::shared_ptr<Replica>& replica : world_.replicas->All()) {
    if (!replica->leads()) continue;
    for (const kv::Obstacle& one : replica->store().locks().Holders(kTakenOverMax)) {
      if (one.holder.coordinator != coordinator || one.holder.txn >= before) continue;
      const std::uint64_t now_ms = std::max(wall_ms, MillisecondsOf(one.holder.prepared));
      if (overdue < CoordinatorGrace(now_ms, one.holder.valid_until_ms)) continue;
      registry_.settler().TakeOver(replica->id(), one);
    }
  }
}

std::vector<LockInfo> TxnHost::Locks(std::size_t count) const {
  std::vector<LockInfo> infos;
  const MonoTime now = world_.clock->Now();
  const std::uint64_t now_ms = MillisecondsOf(world_.store_clock->WallNow());
  for (const std::shared_ptr<Replica>& replica : world_.replicas->All()) {
    if (!replica->leads()) continue;
    for (LockTable::Listed& one : replica->locks().List(now, count - infos.size())) {
      const bool updates = one.span.strength == LockStrength::kUpdate;
      infos.push_back({.group = replica->id(),
                       .kind = updates ? LockInfo::Kind::kUpdate : LockInfo::Kind::kShare,
                       .span = std::move(one.span),
                       .owner = one.owner,
                       .held = one.held,
                       .waiting = one.waiting});
    }
    for (kv::Obstacle& one : replica->store().locks().Holders(count - infos.size())) {
      const bool checks = one.kind == kv::LockKind::kShared;
      const std::uint64_t since_ms = std::min(now_ms, MillisecondsOf(one.holder.prepared));
      const kv::TxnId txn = one.holder.txn;
      infos.push_back({.group = replica->id(),
                       .kind = checks ? LockInfo::Kind::kChecked : LockInfo::Kind::kIntent,
                       .span = {.start = std::move(one.key)},
                       .owner = {.txn = txn, .coordinator = {}, .since = txn},
                       .held = std::chrono::milliseconds(now_ms - since_ms)});
    }
  }
  return infos;
}

void TxnHost::Sweep() {
  registry_.Expire();
  lock_watch_.Look();
  const std::uint64_t now_ms = MillisecondsOf(world_.store_clock->WallNow());
  for (const std::shared_ptr<Replica>& replica : world_.replicas->All()) {
    if (!replica->leads()) continue;
    const kv::Locks& locks = replica->store().locks();
    for (const kv::Obstacle& one : locks.Holders(kSweptLocksMax)) {
      registry_.settler().Meet(replica->id(), one);
    }
    for (kv::Locks::Unresolved& one :
         locks.UnresolvedBefore(now_ms - std::min(now_ms, kRecordLingersMs), kSweptLocksMax)) {
      registry_.settler().Leave(std::move(one.anchor), one.txn);
    }
  }
}

void TxnHost::AwaitCommits(Duration poll_period, MonoTime abort_at, MonoTime deadline,
                           Closure done) {
  if (!registry_.HasCommitsInFlight() || world_.clock->Now() >= deadline) {
    done();
    return;
  }
  // A commit may be blocked for longer than the node has left, for example by a stale intent.
  if (world_.clock->Now() >= abort_at) registry_.AbandonPrepares();
  world_.control->After(poll_period, [=, this, done = std::move(done)]() mutable {
    AwaitCommits(poll_period, abort_at, deadline, std::move(done));
  });
}

}  // namespace flotilla
