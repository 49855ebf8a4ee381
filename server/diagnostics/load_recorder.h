// LoadRecorder: turns a node's counters into rates, and keeps those of the last minutes.
//
// It is not thread-safe. It holds at most 300 samples of 500 shards each.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "flotilla/internal/inspection.pb.h"
#include "server/metrics/request_metrics.h"
#include "shard/api/quotas.h"
#include "shard/replica/state/load_meter.h"

namespace flotilla::diagnostics {

class LoadRecorder {
 public:
  struct Counters {
    MonoTime at = {};
    RequestMetrics::Totals requests = {};
    std::map<GroupId, LoadMeter::Totals> shards = {};
    double cpu_seconds = 0;
    std::uint64_t syncs = 0;
    Duration sync_time = {};
    std::map<std::string, KeyspaceUse> uses = {};
  };
  // Call it every kSamplePeriod.
  void Record(Counters now);

  // In requests per second.
  struct ShardRate {
    GroupId group;
    double reads = 0;
    double writes = 0;
    double sum() const { return reads + writes; }
  };
  // The shards with requests in the last sample, busiest first.
  const std::vector<ShardRate>& busy_shards() const { return busy_shards_; }

  // The keyspaces with watches, or with requests in the last sample or minute. It has no sizes.
  std::map<std::string, v1::KeyspaceUse> Uses() const;

  // Sets the rates of the report, and the history.
  void Describe(const internal::InspectionRequest& request, MonoTime now,
                internal::InspectionResponse& out) const;

 private:
  struct Entry {
    MonoTime at = {};
    internal::InspectionResponse::Sample sample = {};
    double cpu_cores = 0;
    std::uint64_t syncs = 0;
    Duration sync_time = {};
  };
  void RateShards(const Counters& before, const Counters& now);
  void RateKeyspaces(const Counters& before, const Counters& now);

  std::optional<Counters> last_;
  std::vector<ShardRate> busy_shards_;
  std::map<std::string, double> keyspace_rates_;
  // Those of each sample of the last minute, by keyspace.
  std::deque<std::map<std::string, std::uint64_t>> refusals_;
  // Oldest first.
  std::deque<Entry> entries_;
};

}  // namespace flotilla::diagnostics
