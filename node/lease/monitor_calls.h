// MonitorCalls: renews leases in the memory of their monitors, and asks those for the remaining
// time. README.md says why that is safe.
//
// Lease strand.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <set>
#include <vector>

#include "base/task.h"
#include "flotilla/internal/lease_calls.pb.h"
#include "raft/peer_calls.h"
#include "shard/api/leases.h"
#include "shard/local/local_client.h"

namespace flotilla {

class MonitorCalls {
 public:
  using Request = internal::LeaseTimersRequest;
  using Response = internal::LeaseTimersResponse;
  // The pointers outlive all tasks.
  struct World {
    const LocalClient* client = nullptr;
    raft::PeerCalls* calls = nullptr;
    Strand* strand = nullptr;
    // The directory's voters, as far as this node knows.
    std::function<std::set<NodeId>()> voters;
    // This node's monitor.
    std::function<Response(const Request&)> serve;
  };
  // One version of a lease's renewal row.
  struct Row {
    LeaseId id;
    Timestamp version;
  };

  // Handles PeerMethod::kLeaseTimers.
  explicit MonitorCalls(World world);

  // The monitors that a new renewal row names: the voters, without a minority that does not
  // respond. None before kMemoryRenewalsVersion.
  std::set<NodeId> Monitors() const;
  // Returns the leases that all of `monitors` have renewed. The rows must name exactly these.
  // There are none unless these are a majority of the voters.
  Task<std::set<LeaseId>> Renew(std::set<NodeId> monitors, std::vector<Row> rows);
  // The remaining time of each lease, if a monitor knows it.
  Task<std::vector<std::optional<Duration>>> Remaining(std::set<NodeId> monitors,
                                                       std::vector<Row> rows);

 private:
  bool IsSuspended(NodeId monitor) const;
  // After an error, `response` has no timers.
  Task<Status> Ask(NodeId monitor, const Request* request, Response* response);

  const World world_;
  // The monitors that have not responded, and until when no call waits for them.
  std::map<NodeId, MonoTime> suspended_;
};

}  // namespace flotilla
