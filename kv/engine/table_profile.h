// TableProfile: when the rows of a table were written, and which of them refer to blob files.
//
// RocksDB's size estimates ignore blob files, and it loses track of the blobs of a table that is
// deleted without a compaction. So every table of `versions` records its blob references in its
// properties. Releases that do not know the property ignore it.
#pragma once

#include <rocksdb/table_properties.h>

#include <cstdint>
#include <string>
#include <vector>

#include "base/types.h"

namespace flotilla::kv {

// Consecutive rows of a table. All versions of a key are in the same bucket.
struct TableBucket {
  std::string first;  // encoded key
  std::uint64_t rows = 0;
  std::uint64_t blob_bytes = 0;
};

struct TableProfile {
  // False for a table of an older release, of which at most `oldest` is known.
  bool recorded = false;
  // The timestamps of the oldest and the newest version; zero if unknown.
  Timestamp oldest;
  Timestamp newest;
  // The referenced records in blob files, headers included.
  std::uint64_t blobs = 0;
  std::uint64_t blob_bytes = 0;
  // In key order, of roughly equal size. Empty if the table refers to no blob.
  std::vector<TableBucket> buckets;
};

TableProfile ProfileOf(const rocksdb::TableProperties& properties);

class TableProfilerFactory final : public rocksdb::TablePropertiesCollectorFactory {
 public:
  const char* Name() const override { return "flotilla.TableProfiler"; }
  rocksdb::TablePropertiesCollector* CreateTablePropertiesCollector(Context context) override;
};

}  // namespace flotilla::kv
