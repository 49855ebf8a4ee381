// The quota of a keyspace, and the parts of it that each node enforces for its own clients.
// docs/quotas.md is the manual.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>

#include "base/status.h"
#include "kv/types/request.h"

namespace flotilla {

// Zero means no limit.
struct Quota {
  std::uint64_t bytes = 0;
  // These two hold on each node.
  std::uint32_t requests_per_second = 0;
  std::uint32_t watches = 0;
  std::uint32_t leases = 0;

  bool empty() const { return *this == Quota(); }
  bool operator==(const Quota&) const = default;
};

// What the clients of one node use of a keyspace.
struct KeyspaceUse {
  // Counters.
  std::uint64_t requests = 0;
  std::uint64_t refused = 0;
  // Those that are open.
  std::uint64_t watches = 0;
};

// Any thread. This base class has no limits.
class KeyspaceMeters {
 public:
  // A watch counts until the last copy is destroyed.
  using WatchSlot = std::shared_ptr<void>;

  virtual ~KeyspaceMeters() = default;

  // Whether the keyspace has a quota or is a tenant's. The requests of others need no counting.
  virtual bool IsMetered(kv::KeyspaceId /*keyspace*/) const { return false; }
  // These two fail with LIMIT_EXCEEDED.
  virtual Status CountRequest(kv::KeyspaceId /*keyspace*/) { return absl::OkStatus(); }
  virtual StatusOr<WatchSlot> OpenWatch(kv::KeyspaceId /*keyspace*/) { return WatchSlot(); }
  // For a request that was refused for lack of a quota or of room.
  virtual void CountRefusal(kv::KeyspaceId /*keyspace*/) {}
  // The use of each metered keyspace that has had any, by name.
  virtual std::map<std::string, KeyspaceUse> Uses() const { return {}; }
};

}  // namespace flotilla
