// DirectoryReporter: keeps the directory's records of this node and of its shards up to date.
//
// At most one edit of each kind is in flight. A failed edit is repeated by a later call, because
// the record still differs. All methods run on the strand of the scope.
#pragma once

#include <spdlog/logger.h>

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <utility>

#include "base/clock.h"
#include "base/task.h"
#include "shard/datadir/local_identity.h"
#include "shard/directory/directory.h"
#include "shard/directory/editor.h"
#include "shard/replica/hosting/replica_registry.h"
#include "shard/replica/hosting/replica_ticker.h"

namespace flotilla {

// The disk capacity to record: `exact_bytes` rounded down to whole GiB, or `recorded_bytes` if that
// is within a tenth or the capacity is unknown (zero). Gossip carries the exact figure.
std::uint64_t RoughCapacity(std::uint64_t exact_bytes, std::uint64_t recorded_bytes);

class DirectoryReporter {
 public:
  // What the node says of itself.
  struct Options {
    std::string address;
    Labels labels;
    std::uint32_t weight = 0;
  };
  // The pointers outlive the reporter.
  struct World {
    const Clock* clock = nullptr;
    TaskScope* scope = nullptr;
    const LocalIdentity* identity = nullptr;
    const Directory* directory = nullptr;
    DirectoryEditor* editor = nullptr;
    const ReplicaRegistry* replicas = nullptr;
    ReplicaTicker* ticker = nullptr;
    std::shared_ptr<spdlog::logger> logger;
    // While it returns true, no shard is reported.
    std::function<bool()> paused = [] { return false; };
  };
  DirectoryReporter(Options options, World world)
      : options_(std::move(options)), world_(std::move(world)) {}

  // Reports the shards whose epoch is newer than the directory's. It examines `all` replicas, or
  // those that have been active since the last call.
  void ReportShards(bool all);
  void ReportNode(std::uint64_t capacity_bytes);

 private:
  Task<> Edit(std::string subject, DirectoryEditor::Change change, Closure done);

  const Options options_;
  const World world_;
  bool reporting_shards_ = false;
  bool report_shards_again_ = false;
  bool reporting_node_ = false;
};

}  // namespace flotilla
