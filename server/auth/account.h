// Account: a user as one version of the policy describes it, and what it uses of its limits on this
// node. Any thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <string>

#include "base/mutex.h"
#include "base/token_bucket.h"
#include "node/auth/rights.h"

namespace flotilla::auth {

// 0 means no limit.
struct Limits {
  std::uint32_t requests_per_second = 0;
  std::uint32_t streams = 0;
  std::uint32_t transactions = 0;
};

// All versions of a user's account share it.
struct Usage {
  Mutex mutex;
  TokenBucket requests ABSL_GUARDED_BY(mutex);
  std::atomic<std::uint32_t> streams{0};
  std::atomic<std::uint32_t> transactions{0};
};

// One of a user's streams or transactions. It counts until its last copy is destroyed.
using Slot = std::shared_ptr<void>;

struct Account {
  const internal::StoredUser user;
  const Rights rights;
  const Limits limits;
  const std::shared_ptr<Usage> usage;
};

}  // namespace flotilla::auth
