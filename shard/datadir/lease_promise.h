// LeasePromise: makes a node keep its promises to leaders across a restart with other settings.
//
// With leader leases, a follower promises in each heartbeat reply not to vote for one election
// timeout. The next process on the same data directory may have a shorter timeout, or no leases, so
// the length is recorded in the file LEASE_PROMISE before the first promise is made. After a start
// the node neither votes nor campaigns for the recorded time, and only then records a shorter one.
// A node that has never used leases has no such file and does not wait.
//
// Invariant: the recorded time is at least as long as every promise that may still be running.
#pragma once

#include <spdlog/logger.h>

#include <memory>
#include <string>

#include "base/clock.h"
#include "base/executor.h"
#include "raft/group.h"

namespace rocksdb {
class FileSystem;
}  // namespace rocksdb

namespace flotilla {

class LeasePromise {
 public:
  struct World {
    std::shared_ptr<rocksdb::FileSystem> files;
    std::string directory;         // the node's data directory
    const Clock* clock = nullptr;  // outlives this object
    Strand* disk = nullptr;        // may block
    std::shared_ptr<spdlog::logger> logger;
  };

  // `wanted` is what this process would like to promise; zero without leases. Blocks on I/O. If the
  // file cannot be written, this logs a warning and the node promises nothing.
  LeasePromise(Duration wanted, World world);

  // Sets what a group that is opened now has to keep, and whether it may promise. Any thread.
  void ApplyTo(raft::GroupOptions& options) const;

 private:
  // Shared so that a timer can find out whether this object still exists.
  const std::shared_ptr<const World> world_;
  MonoTime earlier_promises_end_;
  bool recorded_ = true;
};

}  // namespace flotilla
