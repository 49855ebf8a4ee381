// DepartureMonitor: notices that this node was removed from the cluster, and moves it between the
// states kServing and kLeft.
//
// A removed node hears no more of its shards. It therefore saves the entries that it may have
// acknowledged alone as lost writes. All methods and the callback run on the control strand.
#pragma once

#include <spdlog/logger.h>

#include <functional>
#include <memory>
#include <utility>

#include "base/executor.h"
#include "raft/log/log.h"
#include "shard/api/members.h"
#include "shard/api/node_lifecycle.h"
#include "shard/datadir/local_identity.h"
#include "shard/lost_writes/lost_writes.h"
#include "shard/peers/address_book.h"
#include "shard/replica/hosting/replica_registry.h"

namespace flotilla {

class DepartureMonitor {
 public:
  // The pointers outlive the monitor.
  struct World {
    Strand* disk = nullptr;
    raft::Log* log = nullptr;
    LostWrites* lost_writes = nullptr;
    const LocalIdentity* identity = nullptr;
    NodeLifecycle* lifecycle = nullptr;
    AddressBook* addresses = nullptr;
    const ReplicaRegistry* replicas = nullptr;
    std::shared_ptr<spdlog::logger> logger;
    // The node has entered or left the state kLeft.
    std::function<void(bool left)> on_change;
  };
  explicit DepartureMonitor(World world) : world_(std::move(world)) {}

  // A peer has listed the members. A removed node may learn of its removal only this way, because
  // the directory's leader no longer sends it anything.
  void OnMembersFromPeer(const Members& members);
  // Brings the node's state in line with AddressBook::has_left(). Call it periodically.
  void Poll();

 private:
  // Runs on the disk strand, and retries while the disk is full.
  void SaveUncommitted();

  const World world_;
};

}  // namespace flotilla
