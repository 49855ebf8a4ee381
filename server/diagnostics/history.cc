#include "server/diagnostics/history.h"

#include <algorithm>
#include <cmath>
#include <map>
#include <numeric>
#include <vector>

#include "server/metrics/request_metrics.h"

namespace flotilla::diagnostics {
namespace {

using NodeSample = internal::InspectionResponse::Sample;
using LatencyCounts = decltype(RequestMetrics::Totals::buckets);

// Interpolates within a bucket. The open last bucket gives its lower bound.
float QuantileOf(const LatencyCounts& counts, double quantile) {
  const auto& bounds = RequestMetrics::kBounds;
  double rank = quantile * static_cast<double>(std::reduce(counts.begin(), counts.end()));
  if (rank == 0) return 0;
  double lower = 0;
  for (std::size_t i = 0; i < bounds.size(); lower = bounds[i++]) {
    const auto count = static_cast<double>(counts[i]);
    if (rank <= count) return static_cast<float>(std::lerp(lower, bounds[i], rank / count));
    rank -= count;
  }
  return static_cast<float>(lower);
}

// Null if the node has no sample from shortly before that age.
const NodeSample* SampleAt(const internal::InspectionResponse& node, std::int64_t age_ms) {
  const auto later =
      std::partition_point(node.history().begin(), node.history().end(),
                           [&](const NodeSample& one) { return one.age_ms() >= age_ms; });
  if (later == node.history().begin()) return nullptr;
  const NodeSample& sample = *std::prev(later);
  return sample.age_ms() < std::max<std::int64_t>(age_ms, 0) + 2 * kSamplePeriod.count() ? &sample
                                                                                         : nullptr;
}

v1::LoadSample SumOf(const std::vector<const NodeSample*>& samples) {
  v1::LoadSample sum;
  LatencyCounts counts{};
  std::map<std::uint64_t, std::uint32_t> rates;
  for (const NodeSample* const sample : samples) {
    const v1::LoadSample& load = sample->load();
    sum.set_reads_per_second(sum.reads_per_second() + load.reads_per_second());
    sum.set_writes_per_second(sum.writes_per_second() + load.writes_per_second());
    sum.set_errors_per_second(sum.errors_per_second() + load.errors_per_second());
    std::size_t bucket = 0;
    for (const std::uint64_t count : sample->latency_counts())
      counts[std::min(bucket++, counts.size() - 1)] += count;
    for (int i = 0; i < std::min(load.group_ids_size(), load.group_rates_size()); ++i) {
      rates[load.group_ids(i)] += load.group_rates(i);
    }
  }
  sum.set_p50_seconds(QuantileOf(counts, 0.5));
  sum.set_p99_seconds(QuantileOf(counts, 0.99));
  for (const auto& [group, rate] : rates) {
    sum.add_group_ids(group);
    sum.add_group_rates(rate);
  }
  return sum;
}

}  // namespace

google::protobuf::RepeatedPtrField<v1::LoadSample> MergeHistories(
    std::span<const internal::InspectionResponse* const> nodes, std::int64_t now_ms,
    std::chrono::seconds length) {
  google::protobuf::RepeatedPtrField<v1::LoadSample> merged;
  const std::int64_t period = kSamplePeriod.count();
  const std::int64_t start =
      now_ms - std::chrono::milliseconds(std::min(length, kHistoryLength)).count();
  for (std::int64_t time = (start / period + 1) * period; time < now_ms + period; time += period) {
    std::vector<const NodeSample*> samples;
    for (const internal::InspectionResponse* const node : nodes) {
      if (const NodeSample* const sample = SampleAt(*node, now_ms - time))
        samples.push_back(sample);
    }
    if (samples.empty()) continue;
    v1::LoadSample& sum = *merged.Add() = SumOf(samples);
    sum.set_time_ms(time);
  }
  return merged;
}

}  // namespace flotilla::diagnostics
