// RequestMetrics: how many requests of each kind came, how they ended, and how long they took.
//
// Atomics, which are added to once for all requests that came and are answered together: a stream
// brings hundreds of thousands in a second.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <optional>

#include "base/clock.h"
#include "base/status.h"

namespace flotilla {

enum class Method : std::uint8_t {
  kGet,
  kBatchGet,
  kPut,
  kDelete,
  kDeleteRange,
  kCompareAndSet,
  kBatch,
  kScan,
  kAggregate,
  kExecute,
  kHistory,
  kCommit,
  kCount,  // Not a method. It stays last.
};
// The label of each Method, in the same order.
inline constexpr auto kMethodNames =
    std::to_array<const char*>({"Get", "BatchGet", "Put", "Delete", "DeleteRange", "CompareAndSet",
                                "Batch", "Scan", "Aggregate", "Execute", "History", "Commit"});
inline constexpr std::size_t kMethods = kMethodNames.size();
static_assert(kMethods == static_cast<std::size_t>(Method::kCount));

// All there are, in the table's order.
inline constexpr Reason kAllReasons[] = {
#define FLOTILLA_REASON(name, text, code, retry, exit, meaning) Reason::name,
#include "base/reasons.inc"
#undef FLOTILLA_REASON
};

class RequestMetrics {
 public:
  // Upper bounds of the latency histogram's buckets, in seconds; one more holds the rest.
  static constexpr std::array<double, 12> kBounds{0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005,
                                                  0.01,   0.025,   0.05,   0.1,   0.5,    2.5};

  // So many requests that ended alike. Without a method only the reason of an error counts.
  void Count(std::optional<Method> method, const Status& status, Duration took,
             std::uint64_t requests = 1);
  // Requests that came on streams, whatever becomes of them.
  void CountPipelined(std::uint64_t requests) {
    pipelined_.fetch_add(requests, std::memory_order_relaxed);
  }

  // The sums over all methods.
  struct Totals {
    std::uint64_t reads = 0;
    std::uint64_t writes = 0;
    std::uint64_t failed = 0;
    std::array<std::uint64_t, kBounds.size() + 1> buckets{};
  };
  Totals Sum() const;

 private:
  friend class MetricsPage;
  struct PerMethod {
    std::atomic<std::uint64_t> ok{0};
    std::atomic<std::uint64_t> failed{0};
    std::atomic<std::uint64_t> nanoseconds{0};
    std::array<std::atomic<std::uint64_t>, kBounds.size() + 1> buckets{};
  };
  std::array<PerMethod, kMethods> methods_;
  std::array<std::atomic<std::uint64_t>, std::size(kAllReasons) + 1> errors_{};  // by Reason
  std::atomic<std::uint64_t> pipelined_{0};
};

// Counts requests that are answered at one moment: once for all of a method that came together and
// succeeded. On one thread.
class AnswerTally {
 public:
  // Without `metrics` it counts nothing, and does not look at the clock.
  AnswerTally(RequestMetrics* metrics, const Clock& clock)
      : metrics_(metrics), now_(metrics == nullptr ? MonoTime() : clock.Now()) {}

  void Add(std::optional<Method> method, const Status& status, MonoTime arrived) {
    if (metrics_ == nullptr) return;
    if (!method || !status.ok()) {
      metrics_->Count(method, status, now_ - arrived);
      return;
    }
    Run& run = runs_[static_cast<std::size_t>(*method)];
    if (run.arrived != arrived) {
      Count(*method, run);
      run.arrived = arrived;
    }
    ++run.requests;
  }
  // Last of all.
  void Finish() {
    for (std::size_t i = 0; i < kMethods; ++i) Count(static_cast<Method>(i), runs_[i]);
  }

 private:
  struct Run {
    MonoTime arrived;
    std::uint64_t requests = 0;
  };

  void Count(Method method, Run& run) {
    if (run.requests == 0) return;
    metrics_->Count(method, absl::OkStatus(), now_ - run.arrived, run.requests);
    run.requests = 0;
  }

  RequestMetrics* const metrics_;
  const MonoTime now_;
  std::array<Run, kMethods> runs_{};
};

}  // namespace flotilla
