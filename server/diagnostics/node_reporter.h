// NodeReporter: samples this node, and writes its part of a cluster snapshot.
//
// Its methods run on the strand that it is given. Stop the executor before destroying it.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <utility>

#include "base/executor.h"
#include "server/diagnostics/load_recorder.h"
#include "server/metrics/metrics.h"

namespace flotilla::diagnostics {

class NodeReporter {
 public:
  // The pointers outlive the reporter's use.
  struct World {
    Executor* executor = nullptr;
    const Clock* clock = nullptr;
    Node* node = nullptr;
    const RequestMetrics* requests = nullptr;
    DataDisk disk;
    Duration vacuum_hold = {};
    // In seconds since the Unix epoch, or 0.
    std::function<std::int64_t()> certificate_expiry;
    std::function<bool()> admits_anonymous_tls = [] { return false; };
  };
  NodeReporter(World world, Strand* strand)
      : world_(std::move(world)),
        strand_(strand),
        started_(world_.clock->Now()),
        disk_strand_(world_.executor->NewBlockingStrand("free space")) {}

  // Any thread may call it, once.
  void Start();
  internal::InspectionResponse Report(const internal::InspectionRequest& request) const;

 private:
  void Sample();
  // It runs on `disk_strand_`, so that a disk that hangs delays no report.
  void MeasureDisk();
  void AddShards(bool with_shards, internal::InspectionResponse& out) const;
  void AddTransactions(NodeId self, v1::NodeSnapshot& report) const;
  void AddLocks(v1::NodeSnapshot& report) const;

  const World world_;
  Strand* const strand_;
  const MonoTime started_;
  LoadRecorder recorder_;
  std::atomic<std::uint64_t> disk_free_bytes_{0};
  std::atomic<std::uint64_t> disk_total_bytes_{0};
  const std::unique_ptr<Strand> disk_strand_;
};

}  // namespace flotilla::diagnostics
