#include "cmd/kvd/metrics/request_metrics.h"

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

}  // namespace flotilla
