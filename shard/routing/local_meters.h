// LocalMeters: counts the requests and watches of this node's clients, by keyspace, and refuses
// those beyond a quota. Any thread.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>

#include "base/clock.h"
#include "base/mutex.h"
#include "base/token_bucket.h"
#include "shard/api/quotas.h"
#include "shard/directory/directory.h"

namespace flotilla {

class LocalMeters final : public KeyspaceMeters {
 public:
  // The pointers outlive it.
  LocalMeters(const Directory* directory, const Clock* clock)
      : directory_(directory), clock_(clock) {}

  bool IsMetered(kv::KeyspaceId keyspace) const override;
  Status CountRequest(kv::KeyspaceId keyspace) override;
  StatusOr<WatchSlot> OpenWatch(kv::KeyspaceId keyspace) override;
  void CountRefusal(kv::KeyspaceId keyspace) override;
  std::map<std::string, KeyspaceUse> Uses() const override;

 private:
  struct Meter {
    TokenBucket rate;
    std::uint64_t requests = 0;
    std::uint64_t refused = 0;
    // Each open watch holds a copy, so its count of owners is their number and one.
    std::shared_ptr<void> watches = std::make_shared<char>();
  };

  Meter& MeterOf(const DirectoryImage& image, const KeyspaceDescriptor& keyspace)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const Directory* const directory_;
  const Clock* const clock_;
  mutable Mutex mutex_;
  // By name, which outlasts a replacement of the keyspace.
  std::map<std::string, Meter> meters_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace flotilla
