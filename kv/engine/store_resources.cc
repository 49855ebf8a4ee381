#include <rocksdb/cache.h>
#include <rocksdb/env.h>
#include <rocksdb/rate_limiter.h>
#include <rocksdb/write_buffer_manager.h>

#include <algorithm>
#include <bit>
#include <memory>

#include "kv/engine/engine_log.h"
#include "kv/types/limits.h"
#include "kv/types/store_options.h"

namespace flotilla::kv {

StoreResources MakeStoreResources(rocksdb::Env* env, const ResourceOptions& options) {
  StoreResources resources;
  resources.env = env;
  if (!options.inline_background_work) {
    // They run at normal priority. At a lower one, requests would starve them until writes stall.
    const auto cores = static_cast<int>(options.cores);
    resources.compaction_threads = std::max(1, cores / 2);
    env->IncBackgroundThreadsIfNeeded(resources.compaction_threads, rocksdb::Env::LOW);
    env->IncBackgroundThreadsIfNeeded(1 + cores / 4, rocksdb::Env::HIGH);
  }
  rocksdb::LRUCacheOptions cache;
  cache.capacity = options.cache_bytes;
  // Each shard of the cache has room for several of the largest values.
  const std::size_t shards = options.cache_bytes / (4 * kValueBytesMax);
  cache.num_shard_bits = std::clamp(static_cast<int>(std::bit_width(shards)) - 1, 0, 6);
  // Blocks are named by random numbers, and which of them share a part of the cache, hence what has
  // to go, is up to those names: undivided, the cache of a simulated store does the same every
  // time.
  if (options.inline_background_work) cache.num_shard_bits = 0;
  resources.block_cache = rocksdb::NewLRUCache(cache);
  resources.write_buffer = std::make_shared<rocksdb::WriteBufferManager>(options.write_buffer_bytes,
                                                                         resources.block_cache);
  resources.unflushed_bytes = std::make_shared<UnflushedBytes::Total>(0);
  resources.separate_values = std::make_shared<std::atomic<bool>>(false);
  resources.index_versions = std::make_shared<std::atomic<bool>>(false);
  resources.summarize_deletions = std::make_shared<std::atomic<bool>>(false);
  resources.readers = std::make_shared<ReaderHorizon>();
  resources.log = std::make_shared<EngineLog>(options.logger, env->GetSystemClock());
  if (options.background_bytes_per_second_max > 0) {
    // Not tuned by itself: RocksDB's tuning takes minutes to find out that more is needed, while
    // writers wait.
    resources.rate_limiter.reset(rocksdb::NewGenericRateLimiter(
        static_cast<std::int64_t>(options.background_bytes_per_second_max)));
  }
  return resources;
}

}  // namespace flotilla::kv
