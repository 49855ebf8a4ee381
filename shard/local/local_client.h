// LocalClient: how the parts of a node send requests to their own cluster.
//
// Transactions, watches, leases, backups, recovery and the etcd front end all use the node's one
// instance. Requests go through the gateway, which routes them and retries what is safe to retry.
// Any thread may call it; its tasks run on the strand of the caller's scope.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <utility>
#include <vector>

#include "base/backoff.h"
#include "base/clock.h"
#include "base/task.h"
#include "shard/api/gateway.h"
#include "shard/directory/directory.h"

namespace flotilla {

class LocalClient {
 public:
  using TimestampCallback = UniqueFunction<void(StatusOr<Timestamp>)>;
  // The pointers outlive all tasks.
  struct World {
    const Clock* clock = nullptr;
    Gateway* gateway = nullptr;
    const Directory* directory = nullptr;
    // See AsOfGate::Fresh().
    std::function<void(MonoTime deadline, TimestampCallback done)> timestamp;
    // See OracleClient::TakeIdle().
    std::function<void(TimestampCallback done)> idle_timestamp = {};
    std::uint64_t seed = 0;
  };
  explicit LocalClient(World world) : world_(std::move(world)), next_seed_(world_.seed) {}

  MonoTime Now() const { return world_.clock->Now(); }
  const Clock& clock() const { return *world_.clock; }
  // For callers that are no tasks.
  Gateway* gateway() const { return world_.gateway; }
  NodeId self() const { return world_.gateway->self(); }
  // This node's copy of the directory.
  std::shared_ptr<const DirectoryImage> image() const { return world_.directory->image(); }

  // A timestamp above that of every request that has ended, on any node.
  Task<StatusOr<Timestamp>> FreshTimestamp(MonoTime deadline) const;
  // The same for callers that are no tasks. `done` runs on any thread.
  void TakeTimestamp(MonoTime deadline, TimestampCallback done) const {
    world_.timestamp(deadline, std::move(done));
  }
  // Like FreshTimestamp(), but it causes no write and waits for none. In an idle cluster it lags
  // behind the time without bound. Zero if there is none at the moment.
  Task<Timestamp> IdleTimestamp() const;
  // Waits until image() has everything that was committed before the call.
  Task<Status> RefreshDirectory(MonoTime deadline) const;

  // A read whose response exceeds `bytes_max` fails with BATCH_TOO_LARGE.
  Task<GatewayAnswer> Call(GatewayCall call, MonoTime deadline, ReadBy read_by = ReadBy::kLeader,
                           std::size_t bytes_max = kv::kBatchBytesMax) const;
  // Submits the calls together. The responses are in their order.
  Task<std::vector<GatewayAnswer>> CallAll(std::vector<GatewayCall> calls, MonoTime deadline) const;

  // The pauses of one retry loop. Each has jitter of its own.
  Backoff NewBackoff(Duration min, Duration max) const {
    return {min, max, next_seed_.fetch_add(1, std::memory_order_relaxed)};
  }

 private:
  const World world_;
  mutable std::atomic<std::uint64_t> next_seed_;
};

// Reads a range in ascending order, a page at a time.
class PagedScan {
 public:
  // `reader` is as in ScanCall.
  PagedScan(const LocalClient* client, kv::ScanRequest request, MonoTime deadline,
            LockOwner reader = {})
      : client_(client), request_(std::move(request)), deadline_(deadline), reader_(reader) {}

  bool more() const { return more_; }
  // The scan must outlive the task.
  Task<StatusOr<std::vector<kv::ScanRow>>> Next();

 private:
  const LocalClient* const client_;
  kv::ScanRequest request_;
  const MonoTime deadline_;
  const LockOwner reader_;
  bool more_ = true;
};

}  // namespace flotilla
