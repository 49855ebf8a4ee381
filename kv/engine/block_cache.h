// Puts objects of our own into RocksDB's block cache, whose interface changed in RocksDB 8.
#pragma once

#include <rocksdb/cache.h>
#include <rocksdb/version.h>
#if ROCKSDB_MAJOR >= 8
#include <rocksdb/advanced_cache.h>
#endif

#include <cstddef>

namespace flotilla::kv {

// Passes `object` to the cache, which calls `Delete(object)` on any thread when it evicts it. That
// happens within this call if the cache is full of entries that are in use.
template <void (*Delete)(void*)>
void InsertIntoCache(rocksdb::Cache& cache, const rocksdb::Slice& key, void* object,
                     std::size_t charge) {
#if ROCKSDB_MAJOR >= 8
  static const rocksdb::Cache::CacheItemHelper kHelper(
      rocksdb::CacheEntryRole::kMisc,
      [](void* evicted, rocksdb::MemoryAllocator*) { Delete(evicted); });
  cache.Insert(key, object, &kHelper, charge).PermitUncheckedError();
#else
  cache.Insert(key, object, charge, [](const rocksdb::Slice&, void* evicted) { Delete(evicted); })
      .PermitUncheckedError();
#endif
}

}  // namespace flotilla::kv
