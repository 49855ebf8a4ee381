// KeyMetadata: what a keyspace with revisions stores with each put, besides its value.
#pragma once

#include <cstdint>

#include "base/types.h"

namespace flotilla::kv {

// All fields are zero for the put that creates a key without a lease. Other keyspaces store only
// the lease, and only for the puts of commands.
struct KeyMetadata {
  // The put that created the key, if that is an earlier one. A deletion or an expiry ends a key.
  Timestamp created = {};
  // The number of puts after that one, up to and including this one.
  std::uint64_t updates = 0;
  // The lease that this put has attached the key to.
  std::uint64_t lease = 0;

  bool empty() const { return *this == KeyMetadata(); }
  // `version` is the timestamp of the put that has this metadata.
  Timestamp CreatedOr(Timestamp version) const { return created ? created : version; }
  KeyMetadata OfNextPut(Timestamp version, std::uint64_t next_lease) const {
    return {.created = CreatedOr(version), .updates = updates + 1, .lease = next_lease};
  }
  bool operator==(const KeyMetadata&) const = default;
};

}  // namespace flotilla::kv
