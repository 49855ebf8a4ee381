// CountCache: the numbers of keys in disjoint ranges, each at a timestamp of its own.
//
// Writes do not change it, because such a number is final. Any thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "base/mutex.h"
#include "base/types.h"

namespace flotilla::kv {

class CountCache {
 public:
  // No key of it has a TTL.
  struct Bucket {
    // Encoded bounds.
    std::string start;
    std::string end;
    // Zero marks a bucket that is to be dropped.
    Timestamp at;
    std::int64_t keys = 0;
  };

  // The buckets that lie within the range, in order.
  std::vector<Bucket> Find(const std::string& start, const std::string& end) const;
  // Replaces or drops the buckets with the same bounds. Adds those that overlap no other.
  void Update(const std::vector<Bucket>& buckets);
  void Forget();

 private:
  mutable Mutex mutex_;
  // By their ends.
  std::map<std::string, Bucket> buckets_ ABSL_GUARDED_BY(mutex_);
  std::size_t bytes_ ABSL_GUARDED_BY(mutex_) = 0;
};

}  // namespace flotilla::kv
