// Locks: named locks and elections with fencing tokens (docs/leases.md).
//
//   ASSIGN_OR_RETURN(const AcquireResult lock,
//                    locks->Acquire("report", lease.id, {.stop = keeper.lost()}));
//   RETURN_IF_ERROR(client->Put("report/state", "done", {.fence = lock.fence}).status());
//   RETURN_IF_ERROR(locks->Release("report", lease.id).status());
//
// A contender is a lease, which the caller keeps alive (client/leases.h). An election is a lock
// whose contenders have values. Any thread may call any method. Calls block, and try the nodes in
// turn.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <stop_token>
#include <string>
#include <vector>

#include "base/clock.h"
#include "base/status.h"
#include "base/types.h"
#include "client/fence.h"
#include "client/options.h"

namespace flotilla::client {

class BlockingWorld;
class EndpointRotation;

struct LockContender {
  std::uint64_t lease_id = 0;
  // Each holder of a lock has a larger token than all earlier ones.
  std::uint64_t token = 0;
  std::string value = {};
};

struct AcquireOptions {
  // Shown to others, such as a candidate's address; up to 4 KiB.
  std::string value = {};
  // Gives up after this long. Zero tries once. Absent: waits without a limit.
  std::optional<Duration> wait = {};
  // A stop request gives up, with CANCELLED.
  std::stop_token stop = {};
};

struct AcquireResult {
  // False if AcquireOptions::wait has passed.
  bool acquired = false;
  // If acquired: for WriteOptions, TransactionOptions and OneShot::FencedBy().
  Fence fence = {};
  // The caller if it has acquired the lock, and otherwise the contender that holds it.
  LockContender holder = {};
};

struct LockState {
  // The holder, and then the first 500 waiters in order. Empty if the lock is free.
  std::vector<LockContender> contenders = {};
  // The number of all contenders.
  std::uint64_t count = 0;
  Timestamp timestamp = {};
};

class Locks {
 public:
  // For the locks in `options.keyspace`. Does not connect yet. BAD_REQUEST for invalid options.
  static StatusOr<std::unique_ptr<Locks>> Create(const ClientOptions& options);
  // The same in the simulator's world.
  static StatusOr<std::unique_ptr<Locks>> CreateIn(std::shared_ptr<BlockingWorld> world,
                                                   const ClientOptions& options);
  ~Locks();

  // Joins the queue and waits for the lock. The contender keeps its place when a node fails. If the
  // call gives up, it releases its place; a place that it cannot release remains until the lease
  // ends. LEASE_NOT_FOUND or LOCK_LOST if the lease ends first.
  StatusOr<AcquireResult> Acquire(const std::string& name, std::uint64_t lease_id,
                                  const AcquireOptions& options = {});
  // Releases the lock, or leaves its queue. A `token` other than 0 restricts it to that contender.
  // Returns whether the last attempt has removed a contender.
  StatusOr<bool> Release(const std::string& name, std::uint64_t lease_id, std::uint64_t token = 0);
  StatusOr<LockState> Describe(const std::string& name);

  // Calls `on_change` with the current holder and then with each later one, or with nothing while
  // the lock is free. Returns OK once that returns false, or else the error of Watch::Next().
  // An observer that falls a minute behind may skip holders.
  Status Observe(const std::string& name,
                 const std::function<bool(const std::optional<LockContender>&)>& on_change,
                 std::stop_token stop = {});
  // Blocks until the holder's key is deleted or overwritten, for however long the cluster is
  // unavailable. CANCELLED after a stop request. It does not replace LeaseKeeper::lost(), which
  // also works while the holder is cut off.
  Status AwaitLoss(const Fence& fence, const std::stop_token& stop);

 private:
  explicit Locks(std::unique_ptr<EndpointRotation> endpoints);

  const std::unique_ptr<EndpointRotation> endpoints_;
};

}  // namespace flotilla::client
