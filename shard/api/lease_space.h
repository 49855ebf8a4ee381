// LeaseSpace: the lease ids of one tenant. Plain data.
//
// Tenants choose ids freely, and all leases are stored together. So a tenant's id is stored XOR a
// random number that the tenant never learns. To name another's lease, it would have to guess 63
// bits.
#pragma once

#include <cstdint>

#include "base/planted.h"
#include "shard/api/write_guards.h"

namespace flotilla {

struct LeaseSpace {
  // Below 2^63, so that a stored id has the sign of the tenant's. Zero for the ids that all other
  // clients share.
  std::uint64_t mask = 0;

  LeaseId ToStored(std::int64_t id) const { return LeaseId(Flip(static_cast<std::uint64_t>(id))); }
  std::int64_t FromStored(LeaseId id) const { return static_cast<std::int64_t>(Flip(id.value())); }

  explicit operator bool() const { return mask != 0; }
  bool operator==(const LeaseSpace&) const = default;

 private:
  // Zero means no lease on both sides.
  std::uint64_t Flip(std::uint64_t id) const {
    return id == 0 || id == mask || Planted(Plant::kTenantsShareLeaseIds) ? id : id ^ mask;
  }
};

}  // namespace flotilla
