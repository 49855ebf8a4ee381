// VersionTracker: follows the active cluster version, and records it in the node's identity.
//
// The identity remembers the version across a restart, before the directory has been read. Its
// versions never decrease. The methods run on the control strand unless they say otherwise.
#pragma once

#include <spdlog/logger.h>

#include <functional>
#include <memory>
#include <utility>

#include "base/executor.h"
#include "shard/api/cluster_version.h"
#include "shard/api/node_lifecycle.h"
#include "shard/datadir/data_directory.h"
#include "shard/datadir/local_identity.h"
#include "shard/directory/directory.h"

namespace flotilla {

class VersionTracker {
 public:
  // The pointers outlive the tracker.
  struct World {
    Strand* control = nullptr;
    Strand* disk = nullptr;
    const DataDirectory* data = nullptr;
    LocalIdentity* identity = nullptr;
    NodeLifecycle* lifecycle = nullptr;
    const Directory* directory = nullptr;
    std::shared_ptr<spdlog::logger> logger;
    // Gets the active version at each Follow(), whether or not it has changed.
    std::function<void(ClusterVersion)> on_active;
  };
  // `newest` is the newest version that this binary supports.
  VersionTracker(ClusterVersion newest, World world) : newest_(newest), world_(std::move(world)) {}

  // Any thread.
  ClusterVersion active() const;

  // Adopts the active version, or ends the node if the binary does not support it. Call it when the
  // directory changes, and periodically to retry a failed write.
  void Follow();
  // Durably raises the two versions in the identity to at least these.
  void Raise(ClusterVersion data, ClusterVersion cluster, UniqueFunction<void(Status)> done);

 private:
  const ClusterVersion newest_;
  const World world_;
  bool raising_ = false;  // a write of Follow() is in flight
};

}  // namespace flotilla
