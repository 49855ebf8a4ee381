// What a write may depend on besides its own keys: a lock that must still be held, and the leases
// that its keys are attached to.
#pragma once

#include <cstddef>
#include <memory>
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
  // The directory's leader coordinates the write (shard/txn/README.md). This excludes a fence.
  bool delegated = false;
  // A hint for the delegate that an earlier copy may have taken effect.
  bool resent = false;

  LeaseId LeaseOf(std::size_t op) const { return op < leases.size() ? leases[op] : LeaseId(); }
};

// The guards with which a write is delegated. `guards` may be null.
inline std::shared_ptr<WriteGuards> ForDelegation(const WriteGuards* guards, bool resent = false) {
  auto copy = std::make_shared<WriteGuards>(guards != nullptr ? *guards : WriteGuards());
  copy->delegated = true;
  copy->resent = resent;
  return copy;
}

}  // namespace flotilla
