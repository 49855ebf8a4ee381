// TxnHost: runs the transaction coordinator (TxnRegistry) and deadlock detection (LockWatch) on a
// node, and connects them to its router and its replicas.
//
// Any thread may call the methods, unless they say otherwise.
#pragma once

#include <cstddef>
#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <vector>

#include "base/clock.h"
#include "base/executor.h"
#include "raft/peer_calls.h"
#include "shard/gossip/gossip.h"
#include "shard/local/local_client.h"
#include "shard/locking/lock_info.h"
#include "shard/replica/hosting/replica_registry.h"
#include "shard/routing/request_router.h"
#include "shard/txn/coordinator_probe.h"
#include "shard/txn/lock_watch.h"
#include "shard/txn/registry.h"

namespace flotilla {

class TxnHost {
 public:
  // The pointers outlive the host's last call.
  struct World {
    Executor* executor = nullptr;
    const Clock* clock = nullptr;
    const Clock* store_clock = nullptr;
    Strand* control = nullptr;
    raft::PeerCalls* calls = nullptr;
    RequestRouter* router = nullptr;
    const LocalClient* client = nullptr;
    const ReplicaRegistry* replicas = nullptr;
    std::function<std::shared_ptr<const gossip::GossipView>()> gossip;
    // See Settler::World::paused.
    std::function<bool()> resolver_paused = [] { return false; };
  };
  struct Options {
    std::size_t open_max = 0;
    // A coordinator that blocks others and does not respond within this counts as down.
    Duration probe_timeout{};
  };
  // Handles PeerMethod::kHurry, and the router's writes that span shards.
  TxnHost(const Options& options, const World& world);

  TxnRegistry& registry() { return registry_; }
  LockWatch& lock_watch() { return lock_watch_; }

  // At most `count` locks and intents of the groups that this node leads.
  std::vector<LockInfo> Locks(std::size_t count) const;
  // Expires transactions, and has the intents and records resolved that have been there for longer
  // than a commit takes. Call it periodically, on the control strand.
  void Sweep();
  // For a stopping node: calls `done` once no commit is in flight, or at `deadline`. From
  // `abort_at` on it aborts the commits that are blocked. On the control strand, as is `done`.
  void AwaitCommits(Duration poll_period, MonoTime abort_at, MonoTime deadline, Closure done);

 private:
  TxnRegistry::World RegistryWorld(std::size_t open_max);
  LockWatch::World LockWatchWorld();
  std::set<NodeId> StoppedNodes() const;
  // Asks the transaction's coordinator to resolve its intents without delay.
  void Hurry(const kv::LockHolder& holder);
  void Probe(NodeId coordinator, kv::TxnId txn);
  // Ends the transactions of a silent coordinator in the groups that this node leads.
  void TakeOver(const CoordinatorProbe::Orphans& orphans);
  // The same, from any thread.
  void OnOrphans(const CoordinatorProbe::Orphans& orphans);

  const World world_;
  CoordinatorProbe probe_;
  TxnRegistry registry_;
  LockWatch lock_watch_;
};

}  // namespace flotilla
