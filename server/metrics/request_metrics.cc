#include "server/metrics/request_metrics.h"

namespace flotilla {

void RequestMetrics::Count(std::optional<Method> method, const Status& status, Duration took,
                           std::uint64_t requests) {
  constexpr auto kRelaxed = std::memory_order_relaxed;
  if (!status.ok()) {
    errors_[static_cast<std::size_t>(ReasonOf(status))].fetch_add(requests, kRelaxed);
  }
  if (!method) return;
  PerMethod& one = methods_[static_cast<std::size_t>(*method)];
  (status.ok() ? one.ok : one.failed).fetch_add(requests, kRelaxed);
  one.nanoseconds.fetch_add(static_cast<std::uint64_t>(took.count()) * requests, kRelaxed);
  const double seconds = InSeconds(took);
  std::size_t bucket = 0;
  while (bucket < kBounds.size() && seconds > kBounds[bucket]) ++bucket;
  one.buckets[bucket].fetch_add(requests, kRelaxed);
}

RequestMetrics::Totals RequestMetrics::Sum() const {
  Totals totals;
  for (std::size_t i = 0; i < kMethods; ++i) {
    using enum Method;
    const auto method = static_cast<Method>(i);
    const bool reads = method == kGet || method == kBatchGet || method == kScan ||
                       method == kAggregate || method == kHistory;
    const std::uint64_t failed = methods_[i].failed.load();
    (reads ? totals.reads : totals.writes) += methods_[i].ok.load() + failed;
    totals.failed += failed;
    for (std::size_t bucket = 0; bucket < totals.buckets.size(); ++bucket) {
      totals.buckets[bucket] += methods_[i].buckets[bucket].load();
    }
  }
  return totals;
}

}  // namespace flotilla
