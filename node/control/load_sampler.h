// LoadSampler: measures the size and the request rate of this node's shards.
//
// Looking up a store's size may block, so that happens on a strand of its own, and a sample uses
// the sizes that were looked up before. The methods run on the control strand unless they say
// otherwise.
#pragma once

#include <atomic>
#include <map>
#include <memory>
#include <vector>

#include "base/clock.h"
#include "base/executor.h"
#include "node/control/node_stats.h"
#include "shard/datadir/data_directory.h"
#include "shard/directory/directory.h"
#include "shard/gossip/types.h"
#include "shard/oracle/store_clock.h"
#include "shard/replica/hosting/replica_registry.h"

namespace flotilla {

class LoadSampler {
 public:
  // The bound on measurements that wait for a disk that does not respond.
  static constexpr int kMeasurementsMax = 16;

  // The pointers outlive the sampler.
  struct World {
    Executor* executor = nullptr;
    StoreClock* store_clock = nullptr;
    const DataDirectory* data = nullptr;
    const Directory* directory = nullptr;
    const ReplicaRegistry* replicas = nullptr;
  };
  explicit LoadSampler(const World& world)
      : world_(world), measuring_(world.executor->NewBlockingStrand("measuring")) {}

  // Takes a sample, `elapsed` after the last one. This is the only regular visit to quiesced
  // replicas, so it also updates their retention and wakes those whose keys are about to expire.
  void Sample(Duration elapsed);
  // Drops the sample of a retired replica.
  void Forget(GroupId group) { shards_.erase(group); }

  int samples() const { return samples_; }
  // The totals of the last sample.
  const gossip::LoadReport& node_load() const { return node_load_; }
  // The shards that this node leads or reads from now. One that is newer than the last sample has
  // no figures.
  NodeStats LeaderStats() const;

  // Looks up the sizes of the replicas' stores, then calls `done`, which may be null. Does neither
  // if too many measurements are waiting. Any thread.
  void MeasureSizes(const std::vector<std::shared_ptr<Replica>>& replicas, Closure done);

 private:
  const World world_;
  int samples_ = 0;
  std::map<GroupId, ShardStats> shards_;
  gossip::LoadReport node_load_;
  std::atomic<int> measurements_waiting_{0};
  // It is destroyed first, which waits for the measurements.
  const std::unique_ptr<Strand> measuring_;
};

}  // namespace flotilla
