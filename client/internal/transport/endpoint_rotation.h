// EndpointRotation: the failover loop for requests that any node serves: watches, leases, locks,
// administration, backups and the import from etcd.
//
// It stays with one node until an attempt fails there, and then moves to another. Any thread may
// call it, and the calls block.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <stop_token>
#include <string>

#include "base/clock.h"
#include "base/status.h"
#include "client/internal/policy/endpoint_list.h"
#include "client/internal/transport/blocking_world.h"
#include "client/options.h"

namespace flotilla::client {

class EndpointRotation {
 public:
  enum class Nodes : std::uint8_t {
    // Only ClientOptions::endpoints.
    kConfigured,
    // Also the cluster's members, which it keeps up to date while it is in use.
    kMembers,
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
    // Decides after each failure whether another attempt follows. The default is PrepareRetry().
    std::function<bool(const Status& error)> may_retry = nullptr;
  };

  // One attempt, which must return by `deadline`.
  using Try = std::function<Status(const std::string& address, MonoTime deadline)>;

  // `options` has at least one endpoint.
  EndpointRotation(ClientOptions options, std::shared_ptr<BlockingWorld> world, Nodes nodes);

  const ClientOptions& options() const { return options_; }
  const std::shared_ptr<BlockingWorld>& world() const { return world_; }
  // For a request that a healthy node answers quickly. It ends within ClientOptions::timeout.
  Plan DefaultPlan() const;

  // Repeats `attempt` until it succeeds or fails permanently, or until `plan` ends it. The request
  // must be safe to repeat.
  Status Run(const Plan& plan, const Try& attempt);
  // The same, but an attempt begins only once its node has accepted or refused a connection.
  Status RunConnected(const Plan& plan, const Try& attempt);
  // The same for a unary call. `prepare`, unless null, runs just before each attempt is sent.
  Status Call(const Plan& plan, const BlockingWorld::UnaryCall& call,
              const std::function<void()>& prepare = nullptr);

  // Makes later attempts use another node, after a stream to this one has failed.
  void MoveOn(const std::string& failed);
  // Whether another attempt may succeed. If a node has refused the login's token, it discards it.
  bool PrepareRetry(const Status& error);
  // Asks the current node for the members if that is due, and does not wait for the response. Every
  // successful call does the same, except in the first second: many users make a single call.
  void FollowMembers();

 private:
  // These two require mutex_.
  void CollectMembers();
  void RequestMembersIfDue();

  const ClientOptions options_;
  const std::shared_ptr<BlockingWorld> world_;
  const MonoTime created_;
  mutable std::mutex mutex_;
  // The rest is guarded by mutex_.
  EndpointList endpoints_;
  // Null unless a request is in flight.
  std::unique_ptr<MemberRequest> member_request_;
  MonoTime next_member_request_;
};

}  // namespace flotilla::client
