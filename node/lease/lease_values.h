// The values of a lease's state and renewal rows (proto/flotilla/internal/lease_rows.proto).
#pragma once

#include <optional>
#include <set>
#include <string>

#include "base/clock.h"
#include "base/types.h"
#include "shard/api/leases.h"

namespace flotilla {

// The TTL is rounded up to milliseconds.
std::string EncodeLeaseState(const LeaseInfo& lease);
// Nothing if the row is malformed.
std::optional<LeaseInfo> DecodeLeaseState(LeaseId id, const std::string& row);

// What a renewal row says. See LeaseRenewalRow.
struct LeaseRenewal {
  // Zero if the row is malformed.
  Duration remaining{0};
  std::set<NodeId> monitors = {};

  static LeaseRenewal Decode(const std::string& row);
  std::string Encode() const;
};

}  // namespace flotilla
