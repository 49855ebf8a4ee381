// Leases: grants, renews and revokes leases (docs/leases.md). LeaseKeeper renews one by itself.
//
//   ASSIGN_OR_RETURN(const auto leases, Leases::Create(client_options));
//   ASSIGN_OR_RETURN(const Lease lease, leases->Grant(std::chrono::seconds(10)));
//   LeaseKeeper keeper(*leases, lease);
//   RETURN_IF_ERROR(client->Put("services/a", address, {.lease_id = lease.id}).status());
//
// Any thread may call any method. Calls block, try the nodes in turn, and end within
// ClientOptions::timeout. All of them are safe to repeat.
#pragma once

#include <cstdint>
#include <memory>
#include <mutex>
#include <stop_token>
#include <string>
#include <vector>

#include "base/clock.h"
#include "base/status.h"
#include "client/options.h"

namespace flotilla::client {

class BackgroundThread;
class BlockingWorld;
class EndpointRotation;

// A lease that this process has been granted or has renewed.
struct Lease {
  std::uint64_t id = 0;
  Duration ttl{0};
  // When the successful request was sent, by RealClock. Unless the lease is revoked, it lasts at
  // least for `ttl` from then.
  MonoTime renewed_at = {};
};

struct LeasedKey {
  std::string keyspace = {};
  std::string key = {};
};

struct LeaseInfo {
  std::uint64_t id = 0;
  Duration ttl{0};
  // An estimate of the time until it expires.
  Duration remaining{0};
  // Empty if it was granted with authentication off.
  std::string owner = {};
  // The attached keys that the caller may read, if Inspect() was asked for them.
  std::vector<LeasedKey> keys = {};
};

struct LeasePage {
  // Ordered by id. A page may be empty although more follow.
  std::vector<LeaseInfo> leases = {};
  // The argument for the next page, or 0 on the last one.
  std::uint64_t next_after = 0;
};

class Leases {
 public:
  // Does not connect yet. BAD_REQUEST if the options are invalid.
  static StatusOr<std::unique_ptr<Leases>> Create(const ClientOptions& options);
  // The same in the simulator's world.
  static StatusOr<std::unique_ptr<Leases>> CreateIn(std::shared_ptr<BlockingWorld> world,
                                                    const ClientOptions& options);

  // `ttl` is 1 s to 100 years, and is rounded up to milliseconds.
  StatusOr<Lease> Grant(Duration ttl);
  // These three return LEASE_NOT_FOUND if the lease has ended.
  StatusOr<Lease> KeepAlive(std::uint64_t lease_id);
  // Returns once the lease's keys are deleted.
  Status Revoke(std::uint64_t lease_id);
  StatusOr<LeaseInfo> Inspect(std::uint64_t lease_id, bool with_keys = false);
  // Up to 1,000 leases whose ids are larger than `after`.
  StatusOr<LeasePage> List(std::uint64_t after = 0);

 private:
  friend class LeaseKeeper;
  explicit Leases(std::shared_ptr<EndpointRotation> endpoints);

  const std::shared_ptr<EndpointRotation> endpoints_;
};

// Renews a lease three times per TTL, on a thread of its own, until it is lost. An attempt may take
// a fifth of the TTL, and the next one goes to another node.
class LeaseKeeper {
 public:
  // `lease` comes from Grant() or KeepAlive(). The keeper may outlive `leases`.
  LeaseKeeper(const Leases& leases, const Lease& lease);
  // Stops renewing. It does not revoke the lease.
  ~LeaseKeeper();
  LeaseKeeper(const LeaseKeeper&) = delete;
  LeaseKeeper& operator=(const LeaseKeeper&) = delete;

  // OK while the lease can be assumed alive. Otherwise it is the first of these, permanently:
  // LEASE_NOT_FOUND if it has ended, DEADLINE_EXCEEDED if its TTL has passed since the last
  // successful renewal was sent, or another error that a retry cannot fix.
  Status status() const;
  // Is triggered when the lease is lost. Callbacks run on the keeper's thread, and must not destroy
  // the keeper.
  std::stop_token lost() const { return lost_.get_token(); }

 private:
  void RenewUntilLost(Lease lease);
  // Requires mutex_. Records the error if the TTL has passed.
  void CheckExpiry() const;

  const std::shared_ptr<EndpointRotation> endpoints_;
  std::stop_source stopping_;
  std::stop_source lost_;
  mutable std::mutex mutex_;
  // Both are guarded by mutex_.
  Lease lease_;
  mutable Status status_;
  // Declared last, so that it is joined first.
  const std::unique_ptr<BackgroundThread> thread_;
};

}  // namespace flotilla::client
