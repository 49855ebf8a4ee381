// CallStats: the counters behind the gRPC metrics of etcd. Any thread.
#pragma once

#include <algorithm>
#include <array>
#include <atomic>
#include <cstdint>
#include <vector>

#include "base/clock.h"
#include "server/etcd/api/method_table.h"

namespace flotilla::etcd {

class CallStats {
 public:
  // The upper bounds of the latency histogram, in seconds. The last bucket has none.
  static constexpr std::array<double, 13> kBounds{0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1,
                                                  0.25,  0.5,    1,     2.5,  5,     10};
  using Counter = std::atomic<std::uint64_t>;

  struct OfMethod {
    Counter started;
    // By gRPC's code.
    std::array<Counter, 17> handled;
    std::array<Counter, kBounds.size() + 1> latencies;
    Counter nanoseconds;

    void CountEnd(const Status& status, Duration took) {
      ++handled.at(static_cast<std::size_t>(status.code()));
      ++latencies.at(std::ranges::lower_bound(kBounds, InSeconds(took)) - kBounds.begin());
      nanoseconds += took.count();
    }
  };

  OfMethod& Of(const MethodInfo& method) { return methods_[&method - AllMethods().data()]; }

  // The messages of gRPC's clients.
  Counter received_bytes;
  Counter sent_bytes;

 private:
  std::vector<OfMethod> methods_{AllMethods().size()};
};

}  // namespace flotilla::etcd
