// ResourceMonitor: reacts to a slow disk, low disk space, full memtables and a full log.
//
// The methods run on the control strand unless they say otherwise.
#pragma once

#include <spdlog/logger.h>

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <set>
#include <string>
#include <utility>

#include "base/clock.h"
#include "base/executor.h"
#include "kv/store.h"
#include "raft/log/log.h"
#include "shard/api/node_lifecycle.h"
#include "shard/datadir/data_directory.h"
#include "shard/datadir/local_identity.h"
#include "shard/directory/directory.h"
#include "shard/gossip/gossip.h"
#include "shard/peers/peer_transport.h"
#include "shard/replica/hosting/replica_registry.h"
#include "shard/replica/write/write_path.h"

namespace flotilla {

// Of the `candidates` that are alive and have more than `reserve_bytes` free according to gossip,
// returns the one with the most free space; zero if there is none.
NodeId NodeWithMostSpace(const std::set<NodeId>& candidates, const gossip::GossipView& gossip,
                         std::uint64_t reserve_bytes);

class ResourceMonitor final : private SpaceLimit {
 public:
  // See NodeOptions.
  struct Options {
    std::string data_directory;
    Duration slow_disk_after{};
    std::uint64_t disk_reserve_bytes = 0;
    std::size_t write_buffer_bytes = 0;
  };
  // The pointers outlive the monitor.
  struct World {
    const Clock* clock = nullptr;
    Strand* control = nullptr;
    raft::Log* log = nullptr;
    const DataDirectory* data = nullptr;
    const kv::StoreResources* resources = nullptr;
    const Directory* directory = nullptr;
    const LocalIdentity* identity = nullptr;
    NodeLifecycle* lifecycle = nullptr;
    const ReplicaRegistry* replicas = nullptr;
    PeerTransport* peers = nullptr;
    std::shared_ptr<spdlog::logger> logger;
    std::function<std::shared_ptr<const gossip::GossipView>()> gossip;
  };
  ResourceMonitor(Options options, World world)
      : options_(std::move(options)), world_(std::move(world)) {}

  // Checks the disk's latency, its free space and the memtables. Call it every few ticks.
  void Check();
  // Makes the groups that hold on to old log segments release them.
  void RelieveLog() const;
  // Tells the replica whether to refuse writes for lack of space. Any thread.
  void ApplySpaceLimit(Replica& replica) const;
  // Whether the free space is below the reserve. Any thread.
  bool space_is_low() const { return space_is_low_.load(); }
  // In NodeState::kSlowDisk, whether clients should stay, because most nodes are no faster and the
  // disk does not seem to have failed. Any thread.
  bool tolerates_slow_disk() const { return tolerates_slow_disk_.load(); }

 private:
  // Asked for each write: after a start, the directory names a replica's keyspace only later.
  bool AppliesTo(GroupId group) const override;
  void CheckLatency();
  void CheckSpace();
  void CheckMemtables() const;
  NodeId SuccessorWithSpace(const Replica& replica) const;
  void TransferForSpace(const std::shared_ptr<Replica>& replica, NodeId successor) const;

  const Options options_;
  const World world_;
  MonoTime slow_until_{};
  std::atomic<bool> tolerates_slow_disk_{false};
  std::atomic<bool> space_is_low_{false};
  MonoTime next_transfers_{};  // while space is low
};

}  // namespace flotilla
