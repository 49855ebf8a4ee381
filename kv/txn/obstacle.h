// Obstacle: a lock that a request has met, and the errors that report it.
#pragma once

#include <string>

#include "base/status.h"
#include "kv/types/txn_types.h"

namespace flotilla::kv {

struct Obstacle {
  std::string key = {};
  LockKind kind = LockKind::kShared;
  LockHolder holder = {};
  // It is a range intent, and `key` is the first that it has in common with the request.
  bool is_range = false;
};

// Returns LOCK_TIMEOUT, for a request that cannot wait.
Status Locked(const Obstacle& obstacle);
// TXN_CONFLICT: its key has that version, which is newer than the transaction's view; zero: it has
// none any more.
Status Conflict(const Obstacle& obstacle, Timestamp version);
// TXN_CONFLICT: an older transaction is about to commit there.
Status Preceded(const Obstacle& obstacle);

}  // namespace flotilla::kv
