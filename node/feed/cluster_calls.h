// ClusterCalls: requests to the gateway and the oracle, for the tasks of watches and leases.
//
// It has no state of its own, so tasks on any strand may use it.
#pragma once

#include <functional>
#include <memory>
#include <utility>

#include "base/clock.h"
#include "base/task.h"
#include "shard/api/gateway_calls.h"
#include "shard/directory/directory.h"

namespace flotilla {

class ClusterCalls {
 public:
  // The pointers outlive all tasks.
  struct World {
    const Clock* clock = nullptr;
    Gateway* gateway = nullptr;
    const Directory* directory = nullptr;
    // See AsOfGate::Fresh().
    std::function<void(MonoTime deadline, UniqueFunction<void(StatusOr<Timestamp>)>)> timestamp;
  };
  explicit ClusterCalls(World world) : world_(std::move(world)) {}

  MonoTime Now() const { return world_.clock->Now(); }
  Gateway* gateway() const { return world_.gateway; }
  const Clock& clock() const { return *world_.clock; }
  std::shared_ptr<const DirectoryImage> image() const { return world_.directory->image(); }

  Task<StatusOr<Timestamp>> FreshTimestamp(MonoTime deadline) const;
  // Waits until image() has everything that was committed before the call.
  Task<Status> RefreshDirectory(MonoTime deadline) const;
  Task<GatewayAnswer> Ask(GatewayCall call, MonoTime deadline) const {
    return AskGateway(world_.gateway, std::move(call), deadline);
  }
  // Reads the request's whole span, shard by shard, up to `as_of` or an earlier timestamp that
  // keeps the page near its size. BATCH_TOO_LARGE if one timestamp has more than 256 MiB of
  // changes.
  Task<StatusOr<kv::ChangesPage>> ReadChanges(kv::ChangesRequest request) const;

 private:
  const World world_;
};

// Whether repeating a read of changes or of a snapshot would fail again.
bool EndsWatch(const Status& error);

}  // namespace flotilla
