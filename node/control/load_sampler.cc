#include "node/control/load_sampler.h"

#include <cmath>
#include <cstdint>
#include <utility>

#include "shard/replica/hosting/replica_upkeep.h"
#include "shard/replica/replica.h"

namespace flotilla {
namespace {

// The size of a shard without writes is looked up once in this many samples.
constexpr int kSamplesPerSizeLookup = 10;
constexpr int kSamplesPerQuiescedSizeLookup = 60;

}  // namespace

// There may be thousands of replicas, all quiesced.
void LoadSampler::Sample(Duration elapsed) {
  ++samples_;
  node_load_ = {};
  const std::shared_ptr<const DirectoryImage> image = world_.directory->image();
  double requests_per_s = 0;
  std::vector<std::shared_ptr<Replica>> to_measure;
  for (const std::shared_ptr<Replica>& replica : world_.replicas->All()) {
    if (replica->id() == kDirectoryGroup) continue;
    world_.store_clock->Note(replica->store().last_timestamp());
    const LoadMeter::Load load = replica->load().Take(elapsed, replica->group().apply_cpu_time());
    const int every = replica->asleep() ? kSamplesPerQuiescedSizeLookup : kSamplesPerSizeLookup;
    const auto phase = static_cast<int>(replica->id().value() % static_cast<std::uint64_t>(every));
    if (load.writes_per_s >= 1 || samples_ % every == phase) {
      to_measure.push_back(replica);
      ApplyRetention(*image, *replica);
      MaintainIndex(*image, *replica);
    }
    const kv::StoreSizes sizes = replica->store().Sizes();
    ShardStats& shard = shards_[replica->id()];
    shard.bytes = sizes.disk_bytes + sizes.memtable_bytes;
    shard.keys = sizes.keys_estimate;
    shard.reads_per_s = load.reads_per_s;
    shard.writes_per_s = load.writes_per_s;
    if (image->cluster_version() >= kSnapshotIndexVersion) shard.write_load = load.write_load;
    shard.load_median = load.median;
    node_load_.bytes_stored += shard.bytes;
    requests_per_s += shard.reads_per_s + shard.writes_per_s;
    ++node_load_.replicas;
    if (replica->serving_leader()) ++node_load_.leaders;
    if (replica->Overslept()) replica->group().Post([replica] { replica->group().Wake(); });
  }
  if (!to_measure.empty()) MeasureSizes(to_measure, nullptr);
  node_load_.requests_per_second = static_cast<std::uint64_t>(std::llround(requests_per_s));
  const StatusOr<std::uint64_t> free_bytes = world_.data->FreeBytes();
  if (free_bytes.ok()) node_load_.capacity_bytes = node_load_.bytes_stored + *free_bytes;
}

NodeStats LoadSampler::LeaderStats() const {
  NodeStats stats;
  for (const std::shared_ptr<Replica>& replica : world_.replicas->All()) {
    if (replica->id() == kDirectoryGroup) continue;
    const auto sampled = shards_.find(replica->id());
    if (!replica->serving_leader()) {
      if (sampled == shards_.end() || sampled->second.reads_per_s == 0) continue;
      stats.follows.emplace_back().group = replica->id();
      stats.follows.back().reads_per_s = sampled->second.reads_per_s;
      continue;
    }
    ShardStats& shard = stats.leads.emplace_back();
    if (sampled != shards_.end()) shard = sampled->second;
    shard.group = replica->id();
    // All members of a quiesced group have caught up.
    if (!replica->asleep()) shard.behind = replica->behind();
  }
  return stats;
}

void LoadSampler::MeasureSizes(const std::vector<std::shared_ptr<Replica>>& replicas,
                               Closure done) {
  if (measurements_waiting_.load() >= kMeasurementsMax) return;
  ++measurements_waiting_;
  std::vector<std::weak_ptr<Replica>> weak(replicas.begin(), replicas.end());
  measuring_->Post([this, weak = std::move(weak), done = std::move(done)]() mutable {
    for (const std::weak_ptr<Replica>& one : weak) {
      if (const std::shared_ptr<Replica> replica = one.lock()) replica->store().MeasureSizes();
    }
    --measurements_waiting_;
    if (done) done();
  });
}

}  // namespace flotilla
