#include <rocksdb/cache.h>
#include <rocksdb/env.h>
#include <rocksdb/rate_limiter.h>
#include <rocksdb/write_buffer_manager.h>

#include <memory>

#include "kv/engine/engine_log.h"
#include "kv/types/store_options.h"

namespace flotilla::kv {

StoreResources MakeStoreResources(rocksdb::Env* env, const ResourceOptions& options) {
  StoreResources resources;
  resources.env = env;
  // Flushes and compactions yield to requests.
  env->LowerThreadPoolCPUPriority(rocksdb::Env::LOW, rocksdb::CpuPriority::kLow);
  env->LowerThreadPoolCPUPriority(rocksdb::Env::HIGH, rocksdb::CpuPriority::kLow);
  rocksdb::LRUCacheOptions cache;
  cache.capacity = options.cache_bytes;
  // Blocks are named by random numbers, and which of them share a part of the cache, hence what has
  // to go, is up to those names: undivided, the cache of a simulated store does the same every
  // time.
  if (options.inline_background_work) cache.num_shard_bits = 0;
  resources.block_cache = rocksdb::NewLRUCache(cache);
  resources.write_buffer = std::make_shared<rocksdb::WriteBufferManager>(options.write_buffer_bytes,
                                                                         resources.block_cache);
  resources.unflushed_bytes = std::make_shared<UnflushedBytes::Total>(0);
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
