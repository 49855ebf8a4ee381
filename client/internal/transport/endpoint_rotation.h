// EndpointRotation: the connections and the retry loop of watches, leases and locks.
//
// Any node serves these requests, so they need no routing. They stay with one endpoint until an
// attempt fails there, and then move to the next. Any thread; the calls block.
#pragma once

#include <grpcpp/grpcpp.h>

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <stop_token>
#include <string>
#include <vector>

#include "base/clock.h"
#include "base/status.h"
#include "client/options.h"

namespace flotilla::client {

// The time on the machine's monotonic clock.
MonoTime MonotonicNow();
// The same instant as gRPC takes it.
gpr_timespec ToGrpcDeadline(MonoTime deadline);
// Blocks until `deadline`. Returns false if a stop was requested first.
bool PauseUntil(MonoTime deadline, const std::stop_token& stop);

// The error of a call whose stop token was triggered.
Status StoppedByCaller();

class EndpointRotation {
 public:
  struct Endpoint {
    std::size_t index = 0;
    std::string address;
    std::shared_ptr<grpc::Channel> channel;
  };

  struct Plan {
    // No attempt lasts beyond it.
    MonoTime deadline = MonoTime::max();
    // The time limit of the first attempt. It doubles after each one that has timed out, up to
    // `attempt_timeout_max`.
    Duration attempt_timeout{0};
    Duration attempt_timeout_max{0};
    // If false, the call fails as soon as every endpoint has refused a connection.
    bool wait_for_ready = true;
    std::stop_token stop = {};
  };

  // One attempt, which must return by `deadline`.
  using Try = std::function<Status(const Endpoint& endpoint, MonoTime deadline)>;
  using UnaryTry = std::function<grpc::Status(const std::shared_ptr<grpc::Channel>& channel,
                                              grpc::ClientContext& context)>;

  // `options` must be valid. `ping_after` is the `watch` argument of NewChannel().
  EndpointRotation(ClientOptions options, Duration ping_after);

  const ClientOptions& options() const { return options_; }
  // For a request that a healthy node answers quickly. It ends within ClientOptions::timeout.
  Plan DefaultPlan() const;

  // Repeats `attempt` until it succeeds or fails permanently, or until `plan` ends it. The request
  // must be safe to repeat.
  Status Run(const Plan& plan, const Try& attempt);
  Status Call(const Plan& plan, const UnaryTry& attempt);

  // Makes later attempts use another endpoint, after a stream to this one has failed.
  void MoveOn(const Endpoint& failed);
  // Whether another attempt may succeed. If a node has refused the login's token, it discards it.
  bool PrepareRetry(const Status& error);
  // Converts the status of a call. A failure of gRPC itself becomes UNREACHABLE.
  static Status Explain(const grpc::Status& status, const std::string& address);

 private:
  Endpoint Current();
  Status Connect(const Endpoint& endpoint, MonoTime deadline, const std::stop_token& stop);

  const ClientOptions options_;
  const Duration ping_after_;
  std::mutex mutex_;
  // Both are guarded by mutex_. There is one channel for each endpoint, null until it is used.
  std::size_t current_ = 0;
  std::vector<std::shared_ptr<grpc::Channel>> channels_;
};

}  // namespace flotilla::client
