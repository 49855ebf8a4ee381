// GcCoordinator: garbage collection of old MVCC versions on one node. It exchanges the oldest open
// transaction with the other nodes, publishes the resulting horizon to all stores, and runs Vacuum.
//
// A follower that is to be vacuumed asks its leader for a tick with PeerMethod::kAdvanceTime. The
// body is the group and the wall time in milliseconds, as fixed64.
//
// The methods run on the control strand unless they say otherwise.
#pragma once

#include <spdlog/logger.h>

#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "base/clock.h"
#include "base/executor.h"
#include "base/mutex.h"
#include "base/task.h"
#include "kv/store.h"
#include "raft/peer_calls.h"
#include "shard/api/node_lifecycle.h"
#include "shard/datadir/local_identity.h"
#include "shard/directory/directory.h"
#include "shard/peers/address_book.h"
#include "shard/replica/hosting/replica_registry.h"
#include "shard/vacuum/readers.h"
#include "shard/vacuum/vacuum.h"

namespace flotilla {

class GcCoordinator {
 public:
  // The pointers outlive the coordinator.
  struct World {
    Executor* executor = nullptr;
    const Clock* clock = nullptr;
    const Clock* store_clock = nullptr;
    TaskScope* scope = nullptr;  // on the control strand
    raft::PeerCalls* calls = nullptr;
    kv::ReaderHorizon* horizon = nullptr;
    const LocalIdentity* identity = nullptr;
    const NodeLifecycle* lifecycle = nullptr;
    const AddressBook* addresses = nullptr;
    const Directory* directory = nullptr;
    const ReplicaRegistry* replicas = nullptr;
    std::shared_ptr<spdlog::logger> logger;
    // See TxnRegistry::FindOldestReader().
    std::function<std::optional<OldestReader>(Duration age_min)> find_oldest_reader;
    // See Vacuum::World.
    std::function<void(const std::vector<std::shared_ptr<Replica>>&)> measure;
  };
  // Handles PeerMethod::kReaders and kAdvanceTime. The horizon is unknown for a while after
  // `start`.
  GcCoordinator(const VacuumOptions& options, MonoTime start, World world);

  // Reports this node's oldest reader, updates the horizon, and starts the vacuum that is due. Call
  // it about once a second.
  void Poll();

  // See Node::RunVacuum(). Any thread.
  void RunVacuum(GroupId group, MonoTime deadline,
                 UniqueFunction<void(StatusOr<VacuumReport>)> done);
  // Any thread.
  VacuumReport Report(GroupId group) const { return vacuum_->Report(group); }
  // The oldest reader of all nodes, as far as this one has heard. Any thread.
  std::optional<OldestReader> oldest_reader() const;

 private:
  void ReportOwnReader();
  void UpdateHorizon();
  void AdvanceTime(Replica& replica, std::uint64_t ms);
  // Any thread.
  void OnAdvanceTime(const Bytes& body);

  const World world_;
  ReaderWatch readers_;
  bool reported_reader_ = false;  // the last poll found a reader on this node
  std::unique_ptr<Vacuum> vacuum_;

  mutable Mutex mutex_;
  std::optional<OldestReader> oldest_reader_ ABSL_GUARDED_BY(mutex_);

  // Runs the vacuum's compactions. It is destroyed first, which waits for them.
  const std::unique_ptr<Strand> slices_;
};

}  // namespace flotilla
