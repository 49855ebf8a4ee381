// CaptureService: carries out the steps of checks on this node's replicas, for any coordinator.
//
// It works only when it is asked, one page at a time, and holds no replica between two steps. It
// bounds the number of captures on the node, and releases those whose coordinator has gone silent.
// The verify strand, except for the two counters.
#pragma once

#include <spdlog/logger.h>

#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <utility>

#include "base/clock.h"
#include "base/executor.h"
#include "flotilla/internal/verify_calls.pb.h"
#include "kv/types/captures.h"
#include "node/verify/findings.h"
#include "shard/replica/hosting/replica_registry.h"

namespace flotilla {

class CaptureService {
 public:
  static constexpr std::size_t kCapturesMax = 4;
  static constexpr Duration kIdleTimeout = std::chrono::seconds(30);
  static constexpr Duration kLifetimeMax = std::chrono::hours(6);

  using Request = internal::VerifyStepRequest;
  using Response = internal::VerifyStepResponse;
  // It runs at most once, on any thread, and perhaps after the service is gone.
  using Done = UniqueFunction<void(StatusOr<Response>)>;

  // The pointers outlive the service.
  struct World {
    const Clock* clock = nullptr;
    Strand* strand = nullptr;
    const ReplicaRegistry* replicas = nullptr;
    VerifyFindings* findings = nullptr;
    std::shared_ptr<spdlog::logger> logger;
    // A check has compared the group's replicas.
    std::function<void(GroupId)> on_checked;
  };
  explicit CaptureService(World world) : world_(std::move(world)) {}

  void Serve(const Request& request, Done done);

  std::uint64_t bytes_read() const { return bytes_read_.load(); }
  std::uint64_t captures() const { return captures_.load(); }

 private:
  using Key = std::pair<GroupId, kv::CaptureId>;
  struct Hold {
    MonoTime since;
    MonoTime last_step;
    TimerId timer = 0;
  };

  StatusOr<Response> Prepare(Replica& replica, Key key, bool automatic);
  StatusOr<Response> Digest(Replica& replica, kv::CaptureId id, const Request::Digest& step);
  void Remember(GroupId group, const Request::Finish& step);
  void ReleaseIfExpired(Key key);
  void Release(Key key);

  const World world_;
  std::map<Key, Hold> holds_;
  std::atomic<std::uint64_t> captures_{0};
  std::atomic<std::uint64_t> bytes_read_{0};
};

}  // namespace flotilla
