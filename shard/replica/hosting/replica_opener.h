// ReplicaOpener: opens a group's store, reconciles it with the log, and constructs its Replica.
//
// It does not decide which groups belong on the node; ReplicaProvisioner does. The methods block on
// I/O. Several threads may call them at the same time, for different groups.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>

#include "kv/store.h"
#include "raft/group.h"
#include "raft/log/log.h"
#include "shard/api/node_lifecycle.h"
#include "shard/datadir/data_directory.h"
#include "shard/datadir/local_identity.h"
#include "shard/datadir/storage_monitor.h"
#include "shard/replica/hosting/deferred_groups.h"
#include "shard/replica/hosting/replica_registry.h"
#include "shard/replica/replica.h"

namespace flotilla {

// Prefixes the status's message with the group.
Status AnnotateWithGroup(const Status& status, GroupId group);

class ReplicaOpener {
 public:
  // How many groups are opened in parallel. Opening mostly waits for the disk.
  static constexpr std::size_t kParallelism = 8;

  struct Options {
    // What all groups have in common. The opener fills in the rest, and varies the core's seed.
    kv::StoreOptions store;
    raft::GroupOptions group;
    // The node is a member but found its log empty, so a store with data means that it was lost.
    bool log_was_empty = false;
    // See ReplicaCapacity::check_room.
    std::function<Status(std::size_t open, std::size_t opening)> check_room = nullptr;
  };
  // The pointers outlive the opener.
  struct World {
    // Given to every replica, except that the directory's gets no timestamp source.
    Replica::World replica;
    const DataDirectory* data = nullptr;
    StorageMonitor* monitor = nullptr;
    const kv::StoreResources* resources = nullptr;
    const LocalIdentity* identity = nullptr;
    const NodeLifecycle* lifecycle = nullptr;
    const ReplicaRegistry* replicas = nullptr;
    // Follows the rows of the directory's group.
    kv::RowListener* directory = nullptr;
    // A group has applied a split. Runs on the parent's apply strand.
    std::function<void(GroupId parent, GroupId child)> on_split;
    // Receives each new replica, and must add it to `replicas`.
    std::function<void(std::shared_ptr<Replica>)> on_open;
  };
  ReplicaOpener(Options options, World world);

  // `logged` is what the log holds of the group.
  Status Open(GroupId group, const raft::RecoveredGroup& logged);
  // The same, or OVERLOADED if the node lacks the resources for another replica.
  Status OpenIfRoom(GroupId group, const raft::RecoveredGroup& logged);
  // Opens the groups found at start-up, and adds those that there is no room for to `deferred`.
  Status OpenAll(const std::map<GroupId, raft::RecoveredGroup>& groups, DeferredGroups& deferred);

  // Whether the node has the resources for another replica. Does not block.
  bool HasRoom() const { return CheckRoom(opening_.load()).ok(); }

 private:
  Status CheckRoom(std::size_t opening) const;
  Status DeferUnlessFrozen(GroupId group, const raft::RecoveredGroup& logged,
                           DeferredGroups& deferred);
  kv::StoreOptions StoreOptionsFor(GroupId group) const;
  raft::GroupOptions GroupOptionsFor(GroupId group) const;
  // For a group that applies a merge with `group`. Null if it has no replica here.
  std::shared_ptr<kv::Store> StoreOf(GroupId group) const;

  const Options options_;
  const World world_;
  std::atomic<std::size_t> opening_{0};  // calls of OpenIfRoom() in progress
};

}  // namespace flotilla
