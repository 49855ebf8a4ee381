// LocalIdentity: the in-memory copy of this node's IDENTITY file, and the checks made at start-up.
//
// Any thread may read it. After start-up only the control strand changes it, and only once the file
// has the change. The node id changes at most once, from zero to that of a member.
#pragma once

#include <spdlog/logger.h>

#include <atomic>
#include <cstdint>
#include <string>

#include "base/mutex.h"
#include "base/random.h"
#include "base/status.h"
#include "raft/log/file_stamp.h"
#include "shard/datadir/data_directory.h"
#include "shard/datadir/identity.h"

namespace flotilla {

class LocalIdentity {
 public:
  Identity Get() const;
  void Set(const Identity& identity);

  // Zero until the node is a member. Takes no lock.
  NodeId node() const { return NodeId(node_.load()); }
  bool member() const { return static_cast<bool>(node()); }
  // See Identity::cluster_version.
  ClusterVersion cluster_version() const;

 private:
  mutable Mutex mutex_;
  Identity identity_ ABSL_GUARDED_BY(mutex_);
  std::atomic<std::uint64_t> node_{0};
};

struct OpenIdentityOptions {
  // If not empty, the directory becomes part of the fork of its cluster that has this name.
  std::string fork_cluster = {};
  ClusterVersion newest_version = kNewestClusterVersion;
  raft::StampFile stamp_file = {};
};

// Loads the identity of `directory`, or creates one if the directory is new. Checks that the log
// belongs to it, and locks the log. If the node is not a member yet, deletes what an interrupted
// bootstrap has left. Blocks on I/O.
StatusOr<Identity> OpenIdentity(DataDirectory& directory, const OpenIdentityOptions& options,
                                Random& random, spdlog::logger& logger);

// The error for a member whose log is gone, whatever else its directory holds.
Status LostLogError(const DataDirectory& directory, NodeId node);

}  // namespace flotilla
