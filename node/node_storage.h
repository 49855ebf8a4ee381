// NodeStorage: opens and owns what a node has on its disks, apart from the groups' stores.
//
// Open() checks the identity before it touches any other file, so a directory that is refused stays
// as it was. After Open(), any thread may use the accessors.
#pragma once

#include <memory>

#include "base/executor.h"
#include "base/random.h"
#include "kv/store.h"
#include "node/node.h"
#include "raft/log/log.h"
#include "shard/api/node_lifecycle.h"
#include "shard/datadir/data_directory.h"
#include "shard/datadir/lease_promise.h"
#include "shard/datadir/local_identity.h"
#include "shard/datadir/recovery_state.h"
#include "shard/datadir/storage_monitor.h"
#include "shard/lost_writes/lost_writes.h"
#include "shard/peers/incarnation_file.h"

namespace flotilla {

class NodeStorage {
 public:
  // What Open() has found.
  struct Recovered {
    raft::LogRecovery log;
    // The node is a member, but its log has no segment.
    bool log_was_empty = false;
    // Includes this start. It is empty if the node behaves as release 0.1.0.
    IncarnationState incarnations;
  };

  // The arguments outlive this object. It does no I/O.
  NodeStorage(const NodeOptions& options, const World& world, NodeLifecycle* lifecycle);

  // Call it once. Blocks on I/O, and fails as Node::Open() does.
  StatusOr<Recovered> Open(Random& random);

  // The blocking strand for the data directory's files, and for opening and removing groups.
  Strand* disk() const { return disk_.get(); }
  // The blocking strand that reads old log entries for followers.
  Strand* catch_up() const { return catch_up_.get(); }
  const DataDirectory* data() const { return data_.get(); }
  LocalIdentity* identity() { return &identity_; }
  const LocalIdentity* identity() const { return &identity_; }
  RecoveryState* recovery() { return &recovery_; }
  const RecoveryState* recovery() const { return &recovery_; }
  StorageMonitor* monitor() { return &monitor_; }
  LostWrites* lost_writes() const { return lost_writes_.get(); }
  const kv::StoreResources* resources() const { return &resources_; }
  raft::Log* log() const { return log_.get(); }
  const LeasePromise* lease_promise() const { return lease_promise_.get(); }

 private:
  Status OpenLog(raft::LogRecovery& recovery);

  const NodeOptions& options_;
  const World& world_;
  NodeLifecycle* const lifecycle_;
  const std::unique_ptr<Strand> disk_;
  const std::unique_ptr<Strand> catch_up_;
  std::unique_ptr<DataDirectory> data_;
  LocalIdentity identity_;
  RecoveryState recovery_;
  StorageMonitor monitor_;
  std::unique_ptr<LostWrites> lost_writes_;
  kv::StoreResources resources_;
  std::unique_ptr<raft::Log> log_;
  std::unique_ptr<LeasePromise> lease_promise_;
};

}  // namespace flotilla
