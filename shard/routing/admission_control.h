// AdmissionControl: decides whether the node accepts a request. It bounds the number and the bytes
// of the requests in flight, and refuses all requests once the node stops or has left the cluster.
// As the node fills, it refuses lists first, then the catch-up of watches, then small requests, and
// the reads of live watches last.
//
// Any thread; lock-free. The bounds are soft: callers that race may each fill the remaining room.
// A request counts until it has a response. Its bytes count until its whole batch is released,
// because the batch keeps them in memory.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <span>
#include <vector>

#include "base/status.h"
#include "shard/api/gateway.h"

namespace flotilla {

// Responds to each of `requests` with `status`.
void RefuseRequests(std::span<const GatewayRequest> requests, const Status& status,
                    AnswerSink& sink);

class AdmissionControl {
 public:
  AdmissionControl(std::size_t requests_max, std::size_t bytes_max)
      : requests_max_(requests_max), bytes_max_(bytes_max) {}

  // Admits the longest prefix of each class of `requests` that fits. The rest is removed and
  // refused through `sink`, with OVERLOADED or Refusal(). Returns the sink that the admitted
  // requests must respond to, which may outlive this object, or null if none was admitted.
  std::shared_ptr<AnswerSink> Admit(std::vector<GatewayRequest>& requests,
                                    std::shared_ptr<AnswerSink> sink);

  // OK while the node serves requests. Otherwise the error that sends the client to another node.
  Status Refusal() const;

  void Stop() { stopped_.store(true); }
  // Unlike stopping, leaving the cluster can be undone.
  void SetLeft(bool left) { left_.store(left); }
  bool left() const { return left_.load(); }

  std::uint64_t requests_in_flight() const { return usage_->requests.load(); }

 private:
  struct Usage {
    std::atomic<std::uint64_t> requests{0};
    std::atomic<std::uint64_t> bytes{0};
  };
  class CountingSink;

  const std::size_t requests_max_;
  const std::size_t bytes_max_;
  const std::shared_ptr<Usage> usage_ = std::make_shared<Usage>();
  std::atomic<bool> stopped_{false};
  std::atomic<bool> left_{false};
};

}  // namespace flotilla
