// Inspector: a cheap, read-only view of a node, and calls that fetch the same from other nodes.
//
// Unlike Node::Info(), it waits for no strand and reads no file, so it works while a disk hangs and
// may be polled with thousands of replicas. Any thread may call it.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include "node/node.h"
#include "raft/peer_calls.h"
#include "shard/oracle/store_clock.h"
#include "shard/replica/state/load_meter.h"

namespace flotilla {

class ReplicaRegistry;

class Inspector {
 public:
  // The pointers outlive the inspector.
  struct World {
    const StoreClock* clock = nullptr;
    raft::PeerCalls* calls = nullptr;
    const ReplicaRegistry* replicas = nullptr;
    std::function<NodeInfo()> summary;
    std::function<StatusOr<std::uint64_t>()> free_bytes;
  };
  explicit Inspector(World world) : world_(std::move(world)) {}

  // It has no groups.
  NodeInfo Summary() const { return world_.summary(); }
  // What the node compares with its disk reserve. Only this method may block.
  StatusOr<std::uint64_t> FreeBytes() const { return world_.free_bytes(); }
  // A lower bound that no wrong wall clock of this node affects.
  std::chrono::microseconds ClusterTime() const { return world_.clock->Extrapolated(); }
  std::set<NodeId> DirectoryVoters() const;
  // Zero if this node knows of none.
  NodeId DirectoryLeader() const;

  struct Shard {
    GroupId group;
    bool leads = false;
    bool write_stalled = false;
    std::uint64_t bytes = 0;
    std::uint64_t keys = 0;
  };
  std::vector<Shard> Shards() const;
  // Nothing unless the group has a replica here.
  std::optional<std::pair<kv::StoreSizes, kv::VersionStats>> SizesOf(GroupId group) const;
  // Leaves out the replicas that have had no request.
  std::vector<std::pair<GroupId, LoadMeter::Totals>> Requests() const;
  LoadMeter::TopKey TopKeyOf(GroupId group) const;
  // At most `count` transactions that wait in the groups that this node leads.
  std::vector<ReportedWait> Waits(std::size_t count) const;

  // Sets the handler of other nodes' calls. Call it before the node starts. The bodies are opaque
  // here.
  void Serve(raft::PeerCalls::Handler handler) const {
    world_.calls->Handle(raft::PeerMethod::kInspect, std::move(handler));
  }
  // See PeerCalls::Call().
  void Call(NodeId node, Bytes body, Duration timeout,
            UniqueFunction<void(StatusOr<Bytes>)> done) const {
    world_.calls->Call(node, raft::PeerMethod::kInspect, std::move(body), timeout, {},
                       std::move(done));
  }

 private:
  const World world_;
};

}  // namespace flotilla
