// The options of a store's column families. kv/README.md gives the reasons for the unusual ones.
#pragma once

#include <rocksdb/options.h>

#include <cstddef>
#include <cstdint>
#include <memory>

#include "kv/types/store_options.h"

namespace flotilla::kv {

struct CollectorState;

// Smaller values stay in the tables.
inline constexpr std::size_t kBlobBytesMin = 64 << 10;
// Writes stop while a family has this many memtables that wait to be flushed.
inline constexpr int kWriteBuffers = 4;
// A compaction rewrites the live blobs that it meets in this oldest fraction of the blob files.
// With all of them, every compaction would rewrite all its blobs.
inline constexpr double kBlobFilesEmptied = 0.25;

// The size of a table, and so of most slices of a vacuum.
std::uint64_t TableBytesMax(const StoreOptions& options);

// For all families but `versions`.
rocksdb::ColumnFamilyOptions SmallFamily(const StoreOptions& options,
                                         const StoreResources& resources);
rocksdb::ColumnFamilyOptions VersionsFamily(const StoreOptions& options,
                                            const StoreResources& resources,
                                            std::shared_ptr<CollectorState> collector);
// For the version index (kv/format/index_rows.h).
rocksdb::ColumnFamilyOptions IndexFamily(const StoreOptions& options,
                                         const StoreResources& resources,
                                         std::shared_ptr<CollectorState> collector);

}  // namespace flotilla::kv
