#include "kv/cache/count_cache.h"

namespace flotilla::kv {
namespace {

// Enough for ten million keys. Beyond it the cache starts over, which sheds the buckets of ranges
// that are no longer used.
constexpr std::size_t kCountCacheBytesMax = 4 << 20;

std::size_t MemoryOfBucket(const CountCache::Bucket& bucket) {
  return 2 * sizeof(bucket) + bucket.start.size() + 2 * bucket.end.size();
}

}  // namespace

std::vector<CountCache::Bucket> CountCache::Find(const std::string& start,
                                                 const std::string& end) const {
  std::vector<Bucket> found;
  const MutexLock lock(mutex_);
  for (auto one = buckets_.upper_bound(start); one != buckets_.end() && one->first <= end; ++one) {
    if (one->second.start >= start) found.push_back(one->second);
  }
  return found;
}

void CountCache::Update(const std::vector<Bucket>& buckets) {
  const MutexLock lock(mutex_);
  for (const Bucket& bucket : buckets) {
    const auto next = buckets_.upper_bound(bucket.start);
    const bool is_new = next == buckets_.end() || next->second.start >= bucket.end;
    const bool is_same = !is_new && next->second.start == bucket.start && next->first == bucket.end;
    if (is_new && bucket.at) {
      buckets_.emplace_hint(next, bucket.end, bucket);
      bytes_ += MemoryOfBucket(bucket);
    } else if (is_same && bucket.at) {
      next->second = bucket;
    } else if (is_same) {
      buckets_.erase(next);
      bytes_ -= MemoryOfBucket(bucket);
    }
  }
  if (bytes_ <= kCountCacheBytesMax) return;
  buckets_.clear();
  bytes_ = 0;
}

void CountCache::Forget() {
  const MutexLock lock(mutex_);
  buckets_.clear();
  bytes_ = 0;
}

}  // namespace flotilla::kv
