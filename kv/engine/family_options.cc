#include "kv/engine/family_options.h"

#include <rocksdb/filter_policy.h>
#include <rocksdb/flush_block_policy.h>
#include <rocksdb/slice_transform.h>
#include <rocksdb/table.h>

#include <algorithm>
#include <utility>

#include "kv/engine/collector.h"
#include "kv/engine/engine_version.h"
#include "kv/engine/memtable.h"
#include "kv/engine/table_profile.h"
#include "kv/engine/version_counts.h"
#include "kv/format/key_codec.h"
#include "kv/format/large_version.h"

namespace flotilla::kv {
namespace {

// For keyspaces with revisions. Their objects have a few KB and resemble their neighbors, so a
// block compresses well only if it holds several.
constexpr std::size_t kObjectBlockBytes = 16 << 10;

// Bloom filters and point reads use this prefix of a version's key.
class KeyWithoutTimestamp final : public rocksdb::SliceTransform {
 public:
  const char* Name() const override { return "flotilla.KeyWithoutTimestamp"; }
  rocksdb::Slice Transform(const rocksdb::Slice& key) const override {
    return {key.data(), VersionKeyOfRow(key.ToStringView()).size() - kTimestampBytes};
  }
  bool InDomain(const rocksdb::Slice& key) const override {
    return key.size() > kTimestampBytes + kKeyspaceBytes;
  }
};

// Starts a new data block before each large value, so that reading a head row does not read the
// value too. Tables from a restore or a merge need this, because they have no blob files.
class LargeRowsBeginBlocks final : public rocksdb::FlushBlockPolicyFactory {
 public:
  const char* Name() const override { return "flotilla.LargeRowsBeginBlocks"; }
  rocksdb::FlushBlockPolicy* NewFlushBlockPolicy(
      const rocksdb::BlockBasedTableOptions& table,
      const rocksdb::BlockBuilder& block) const override {
    const rocksdb::FlushBlockBySizePolicyFactory by_size;
    rocksdb::BlockBasedTableOptions wide = table;
    wide.block_size = kObjectBlockBytes;
    return new Policy(by_size.NewFlushBlockPolicy(table, block),
                      by_size.NewFlushBlockPolicy(wide, block));
  }

 private:
  class Policy final : public rocksdb::FlushBlockPolicy {
   public:
    Policy(rocksdb::FlushBlockPolicy* by_size, rocksdb::FlushBlockPolicy* wide)
        : by_size_(by_size), wide_(wide) {}
    bool Update(const rocksdb::Slice& key, const rocksdb::Slice& value) override {
      const bool first = std::exchange(first_, false);
      const bool objects =
          key.size() >= kKeyspaceBytes && HasRevisions(KeyspaceOf(key.ToStringView()));
      return (objects ? wide_ : by_size_)->Update(key, value) ||
             (!first && value.size() >= kBlobBytesMin);
    }

   private:
    const std::unique_ptr<rocksdb::FlushBlockPolicy> by_size_;
    const std::unique_ptr<rocksdb::FlushBlockPolicy> wide_;
    bool first_ = true;
  };
};

// Index and filter blocks are cached like data, so that memory does not grow with the tables. They
// come in partitions, of which a read needs one. Only the list of the partitions is pinned.
rocksdb::BlockBasedTableOptions TableOptions(const StoreResources& resources) {
  rocksdb::BlockBasedTableOptions table;
  table.format_version = kTableFormatVersion;
  table.block_cache = resources.block_cache;
  table.cache_index_and_filter_blocks = true;
  table.index_type = rocksdb::BlockBasedTableOptions::kTwoLevelIndexSearch;
  table.metadata_cache_options.top_level_index_pinning = rocksdb::PinningTier::kAll;
  table.metadata_cache_options.partition_pinning = rocksdb::PinningTier::kNone;
  table.metadata_cache_options.unpartitioned_pinning = rocksdb::PinningTier::kNone;
  return table;
}

rocksdb::ColumnFamilyOptions CommonOptions(const StoreOptions& options,
                                           const rocksdb::BlockBasedTableOptions& table) {
  rocksdb::ColumnFamilyOptions family;
  // Each family of each idle group holds one such block, and a node has thousands.
  family.arena_block_size = 32 << 10;
  family.table_factory.reset(rocksdb::NewBlockBasedTableFactory(table));
  family.memtable_factory = std::make_shared<MemtableFactory>();
  if (options.inline_background_work) {
    // RocksDB's measure of a memtable is not deterministic, so Engine::NoteWritten() flushes first.
    // It also checks for room, so no single write may reach RocksDB's limit.
    family.write_buffer_size = std::max<std::size_t>(64 * options.memtable_bytes, 256 << 20);
    family.max_write_buffer_number = kWriteBuffers;
  } else {
    family.write_buffer_size = options.memtable_bytes;
    // While RocksDB's own limit stops writes, a failed flush cannot be requested again. So that
    // limit is out of reach, and Database::Write() waits instead.
    family.max_write_buffer_number = 1024;
  }
  return family;
}

}  // namespace

std::uint64_t TableBytesMax(const StoreOptions& options) {
  return std::max<std::uint64_t>(2 * options.memtable_bytes, 256 << 10);
}

rocksdb::ColumnFamilyOptions SmallFamily(const StoreOptions& options,
                                         const StoreResources& resources) {
  rocksdb::ColumnFamilyOptions family = CommonOptions(options, TableOptions(resources));
  family.compression = rocksdb::kNoCompression;
  return family;
}

rocksdb::ColumnFamilyOptions VersionsFamily(const StoreOptions& options,
                                            const StoreResources& resources,
                                            std::shared_ptr<CollectorState> collector) {
  rocksdb::BlockBasedTableOptions table = TableOptions(resources);
  table.filter_policy.reset(rocksdb::NewBloomFilterPolicy(10));
  table.partition_filters = true;
  table.whole_key_filtering = false;
  table.block_size = 4 << 10;
  table.flush_block_policy_factory = std::make_shared<LargeRowsBeginBlocks>();
  rocksdb::ColumnFamilyOptions family = CommonOptions(options, table);
  family.prefix_extractor = std::make_shared<KeyWithoutTimestamp>();
  family.level_compaction_dynamic_level_bytes = true;
  // Writes are amplified by few, large compactions rather than many small ones.
  family.level0_file_num_compaction_trigger = 8;
  family.level0_slowdown_writes_trigger = 20;
  family.level0_stop_writes_trigger = 64;
  family.max_bytes_for_level_base = 8 * options.memtable_bytes;
  family.target_file_size_base = TableBytesMax(options);
  family.compression_per_level = {rocksdb::kNoCompression,  rocksdb::kNoCompression,
                                  rocksdb::kLZ4Compression, rocksdb::kLZ4Compression,
                                  rocksdb::kLZ4Compression, rocksdb::kLZ4Compression,
                                  rocksdb::kLZ4Compression};
  family.enable_blob_files = true;
  family.min_blob_size = kBlobBytesMin;
  family.blob_cache = resources.block_cache;
  family.enable_blob_garbage_collection = true;
  family.blob_garbage_collection_age_cutoff = kBlobFilesEmptied;
  family.table_properties_collector_factories.push_back(std::make_shared<VersionCounterFactory>());
  family.table_properties_collector_factories.push_back(std::make_shared<TableProfilerFactory>());
  // RocksDB would have every file compacted once a month: vacuums do that where there is something
  // to drop.
  family.periodic_compaction_seconds = 0;
  family.ttl = 0;
  family.compaction_filter_factory = std::make_shared<CollectorFactory>(std::move(collector));
  return family;
}

rocksdb::ColumnFamilyOptions IndexFamily(const StoreOptions& options,
                                         const StoreResources& resources,
                                         std::shared_ptr<CollectorState> collector) {
  rocksdb::ColumnFamilyOptions family = CommonOptions(options, TableOptions(resources));
  family.compression = rocksdb::kLZ4Compression;
  // Its flushes are small and span all keys, so leveled compaction would rewrite it far more often.
  family.compaction_style = rocksdb::kCompactionStyleUniversal;
  family.compaction_options_universal.size_ratio = 50;
  family.compaction_options_universal.max_size_amplification_percent = 100;
  family.level0_file_num_compaction_trigger = 6;
  family.level0_slowdown_writes_trigger = 32;
  family.level0_stop_writes_trigger = 64;
  family.periodic_compaction_seconds = 0;
  family.ttl = 0;
  family.compaction_filter_factory =
      std::make_shared<CollectorFactory>(std::move(collector), /*of_index=*/true);
  return family;
}

}  // namespace flotilla::kv
