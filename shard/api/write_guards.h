// What a write may depend on besides its own keys: a lock that must still be held, and the leases
// that its keys are attached to.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <vector>

#include "base/strong.h"
#include "base/types.h"
#include "kv/types/request.h"

namespace flotilla {

// Zero is no lease.
using LeaseId = Strong<struct LeaseIdTag>;

// It holds while `key` has the version `token`. A contender's key must also be attached to its
// lease.
struct Fence {
  kv::KeyspaceId keyspace = kv::kDefaultKeyspace;
  std::string key = {};
  Timestamp token = {};

  bool operator==(const Fence&) const = default;
};

struct WriteGuards {
  std::optional<Fence> fence = {};
  // One for each operation of the command, or none.
  std::vector<LeaseId> leases = {};

  LeaseId LeaseOf(std::size_t op) const { return op < leases.size() ? leases[op] : LeaseId(); }
};

}  // namespace flotilla
