// KeyCounter: counts the keys of a range at one timestamp, from the version index.
//
// It moves the cached buckets of the range to that timestamp by the creations and deletions in
// between, and reads heads only where there is no bucket. One thread at a time.
#pragma once

#include <cstddef>
#include <string>
#include <vector>

#include "kv/cache/count_cache.h"
#include "kv/engine/database.h"
#include "kv/mvcc/safe_point.h"

namespace flotilla::kv {

class KeyCounter {
 public:
  KeyCounter(const Database& database, const SafePoint& safe_point, CountCache& cache, Timestamp at)
      : database_(database), safe_point_(safe_point), cache_(cache), at_(at) {}

  // The range must be final at the timestamp: closed, and without intents. `heads` must keep all
  // versions that are visible then, and end with the range. The page has no `bytes`.
  Status Count(VersionIterator& heads, std::string start, const std::string& end,
               AggregatePage& page);

 private:
  using Bucket = CountCache::Bucket;

  // Drops the buckets for which that is impossible, or costs more than counting again.
  Status MoveInTime(std::vector<Bucket>& buckets);
  // Counts the bucket's keys. It lowers the end if they are too many for one.
  Status Fill(VersionIterator& heads, Bucket& bucket);

  const Database& database_;
  const SafePoint& safe_point_;
  CountCache& cache_;
  const Timestamp at_;
  std::size_t examined_ = 0;
};

}  // namespace flotilla::kv
