// Families: collects the metrics of one page, in Prometheus' text format. Not thread-safe.
#pragma once

#include <prometheus/metric_family.h>
#include <prometheus/text_serializer.h>

#include <cstdint>
#include <limits>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "raft/log/log.h"

namespace flotilla {

using MetricLabels = std::vector<prometheus::ClientMetric::Label>;

class Families {
 public:
  using ClientMetric = prometheus::ClientMetric;
  using MetricFamily = prometheus::MetricFamily;
  using MetricType = prometheus::MetricType;

  void Gauge(const std::string& name, const std::string& help, double value,
             MetricLabels labels = {}) {
    Add(name, help, MetricType::Gauge, std::move(labels)).gauge.value = value;
  }
  void Counter(const std::string& name, const std::string& help, double value,
               MetricLabels labels = {}) {
    Add(name, help, MetricType::Counter, std::move(labels)).counter.value = value;
  }
  // `counts` are not cumulative, and have one more than `bounds`, for the rest.
  void Histogram(const std::string& name, const std::string& help, std::span<const double> bounds,
                 std::span<const std::uint64_t> counts, double sum, MetricLabels labels = {}) {
    auto& histogram = Add(name, help, MetricType::Histogram, std::move(labels)).histogram;
    for (std::size_t i = 0; i < counts.size(); ++i) {
      histogram.sample_count += counts[i];
      histogram.bucket.push_back(
          {histogram.sample_count,
           i < bounds.size() ? bounds[i] : std::numeric_limits<double>::infinity()});
    }
    histogram.sample_sum = sum;
  }
  std::string Text() const { return prometheus::TextSerializer().Serialize(families_); }

 private:
  ClientMetric& Add(const std::string& name, const std::string& help, MetricType type,
                    MetricLabels labels) {
    MetricFamily* family = nullptr;
    for (MetricFamily& one : families_) {
      if (one.name == name) family = &one;
    }
    if (family == nullptr) {
      families_.push_back({name, help, type, {}});
      family = &families_.back();
    }
    ClientMetric& metric = family->metric.emplace_back();
    metric.label = std::move(labels);
    return metric;
  }

  std::vector<MetricFamily> families_;
};

// The parts that several pages have.
void AddSyncLatency(Families& out, const std::string& name, const raft::LogStats& log);
void AddProcess(Families& out);

}  // namespace flotilla
