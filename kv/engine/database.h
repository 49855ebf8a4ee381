// Database: one group's RocksDB, opened the way this project uses it.
//
// Its own write-ahead log is off: the Raft log is the log. The column families flush atomically, so
// that the applied index on disk always fits the data on disk. Internal to kv/.
#pragma once

#include <rocksdb/db.h>

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/status.h"
#include "kv/engine/engine_errors.h"
#include "kv/engine/engine_monitor.h"
#include "kv/engine/space.h"
#include "kv/engine/vacuum_plan.h"
#include "kv/engine/version_iterator.h"
#include "kv/types/memory_only_reads.h"
#include "kv/types/store_options.h"

namespace flotilla::kv {

// Shared with the collector, which runs on RocksDB's threads.
struct CollectorState {
  // Versions superseded at or before this timestamp may go.
  std::atomic<std::uint64_t> safe_point{0};
  // Tombstones that nothing lies under may go up to this one.
  std::atomic<std::uint64_t> tombstone_point{0};
  // The same for the slice of a vacuum that is being compacted; zero: something may lie beneath.
  std::atomic<std::uint64_t> slice_tombstone_point{0};
  std::atomic<std::uint64_t> collected{0};
};

// DISK_FULL unless so many bytes are free where `path` is.
Status CheckRoom(rocksdb::Env& env, const std::string& path, std::uint64_t bytes);

// For iterators over the versions of one key at a time: bloom filters tell which files to leave
// out.
rocksdb::ReadOptions PointReads();
// Restricts a read to memory if this thread is within MemoryOnlyReads.
inline rocksdb::ReadOptions WithReadTier(rocksdb::ReadOptions options) {
  if (MemoryOnlyReads::Active()) options.read_tier = rocksdb::kBlockCacheTier;
  return options;
}
// Puts such an iterator on the version of a key that is visible as of a timestamp; zero: on the
// newest. False: there is none, or the iterator's status says what went wrong.
bool SeekVersion(rocksdb::Iterator& rows, std::string_view encoded_key, Timestamp as_of = {});

class Database {
 public:
  using Callbacks = EngineMonitor::Callbacks;

  static StatusOr<std::unique_ptr<Database>> Open(const std::string& path,
                                                  const StoreOptions& options,
                                                  const StoreResources& resources,
                                                  std::shared_ptr<CollectorState> collector,
                                                  Callbacks callbacks);
  ~Database();
  Database(const Database&) = delete;
  Database& operator=(const Database&) = delete;

  rocksdb::DB& db() const { return *db_; }
  // The way to go through rows. Rows of ranges that were removed are still seen, until compactions
  // have dropped them: see RemoveOutside().
  std::unique_ptr<rocksdb::Iterator> Iterate(rocksdb::ReadOptions options,
                                             rocksdb::ColumnFamilyHandle* family) const;
  std::unique_ptr<VersionIterator> IterateVersions(const rocksdb::ReadOptions& options) const {
    return std::make_unique<VersionIterator>(Iterate(options, versions_));
  }
  // The same versions, from the heads of the index. It reads the versions themselves unless
  // indexed_since(). It looks up each value that is read, which fails if the version has been
  // collected in the meantime.
  std::unique_ptr<VersionIterator> IterateHeads(const rocksdb::ReadOptions& options) const;
  // Nothing unless the version index is complete. It has all count rows after this timestamp.
  std::optional<Timestamp> indexed_since() const {
    const Timestamp since = indexed_since_.load();
    return since != kNotIndexed ? std::optional(since) : std::nullopt;
  }
  void set_indexed_since(std::optional<Timestamp> since) {
    indexed_since_ = since.value_or(kNotIndexed);
  }
  std::size_t index_chunk_rows() const { return index_chunk_rows_; }
  // Whether a new version with this value is written as a large one (kv/format/large_version.h).
  bool IsLarge(std::string_view value) const {
    return value.size() >= large_value_bytes_ && separate_values_->load();
  }
  rocksdb::ColumnFamilyHandle* versions() const { return versions_; }
  rocksdb::ColumnFamilyHandle* locks() const { return locks_; }
  rocksdb::ColumnFamilyHandle* meta() const { return meta_; }
  rocksdb::ColumnFamilyHandle* index() const { return index_; }

  // The row of `meta` with this key, or nothing if there is none. An error names `path`.
  StatusOr<std::optional<std::string>> ReadMeta(const char* key, const std::string& path) const;
  // Calls `visit(key, value)` for the rows of `meta` in [start, end), until that returns false.
  template <class Visit>
  rocksdb::Status ScanMeta(rocksdb::ReadOptions options, std::string_view start,
                           std::string_view end, Visit visit) const {
    const rocksdb::Slice bound(end);
    options.total_order_seek = true;
    options.iterate_upper_bound = &bound;
    const std::unique_ptr<rocksdb::Iterator> rows = Iterate(std::move(options), meta_);
    for (rows->Seek(start); rows->Valid(); rows->Next()) {
      if (!visit(rows->key().ToStringView(), rows->value().ToStringView())) break;
    }
    return rows->status();
  }
  // Whether it can be told without a look at the disk what this row is, or that there is none.
  bool IsInMemory(rocksdb::ColumnFamilyHandle* family, std::string_view key) const;

  // Slows down, and at last waits, while flushes are behind. From a flush that found no space until
  // one has succeeded, it writes nothing and returns DISK_FULL; OVERLOADED likewise, for file
  // descriptors.
  Status Write(rocksdb::WriteBatch& batch);
  // With inline_background_work: flushes what could not be flushed for want of space.
  Status Resume();
  // Asks for a flush of everything and does not wait for it. Fails like Write().
  Status RequestFlush();
  // Flushes everything and waits for it. For the thread that writes; not with
  // inline_background_work.
  Status FlushAndWait();
  // Adds the removal of all versions of keys outside the range to the batch: compactions will drop
  // them. Iterators see them until then, and keep to the range.
  Status RemoveOutside(const ShardRange& range, rocksdb::WriteBatch& batch) const;
  // Deletes files that hold versions outside the range only, which must have been removed, or be
  // about to be. Best effort. Does nothing if there are blob files: RocksDB would not notice that
  // the blobs of the deleted tables are garbage.
  void DropFilesOutside(const ShardRange& range);
  // RocksDB's estimate of how much of the tables lies within the range, from 0 to 1.
  double TableShare(const ShardRange& range) const { return TableShare(versions_, range); }
  // The range's part of the tables of the version index, estimated from that of the heads.
  std::uint64_t IndexBytes(const ShardRange& range) const;
  // The files of `versions`. SHARD_BUSY if compactions replace them faster than they can be listed.
  StatusOr<VersionFiles> Files() const;
  // Makes RocksDB delete blob files if VersionFiles::blobs_orphaned(). Calls `flush`, which must
  // flush everything before it returns. For the thread that writes.
  Status ReleaseOrphanedBlobs(const std::function<Status()>& flush);
  int base_level() const;
  int last_level() const;
  // Compacts these in the calling thread. `blobs`: and moves all blobs that they refer to into new
  // files. SHARD_BUSY: another compaction has some of them.
  Status Compact(const VacuumSlice& slice, bool blobs);
  // All tables of the version index, for CompactIndex(), which is like Compact().
  VacuumSlice IndexTables() const;
  Status CompactIndex(const VacuumSlice& slice) { return CompactTables(index_, slice); }
  // Compactions under way end soon; there are none from here on.
  void EndCompactions();
  // A write may have to wait for the disk now. Any thread.
  bool MayWait() const { return monitor_->MayWait(); }
  // Much is written from here on: further memtables get a bloom filter, which costs memory.
  // `reads`: and read as well, so that the blocks of a flush go into the block cache; the page
  // cache does not have them. With `compress`, the upper levels are compressed too, and level 0
  // may hold more files. Waits for the disk. Best effort.
  void PrepareForLoad(bool reads, bool compress);

 private:
  double TableShare(rocksdb::ColumnFamilyHandle* family, const ShardRange& range) const;

  static constexpr Timestamp kNotIndexed{UINT64_MAX};

  Database() = default;
  Status CompactTables(rocksdb::ColumnFamilyHandle* family, const VacuumSlice& slice);
  Status ScheduleFlush();
  // OK unless the last flush has failed for a shortage. Then it requests another, if none is
  // pending, and waits briefly for its result.
  Status RetryFailedFlush();
  Status WaitForMemtableRoom();
  // An error if the flushes that are pending will not, or may not, succeed.
  Status CheckFlushesProceed();
  std::uint64_t SealedMemtables() const;
  bool MemtablesAreEmpty() const;
  StatusOr<bool> HasRows(rocksdb::ColumnFamilyHandle* family) const;

  std::unique_ptr<rocksdb::Env> env_;
  std::uint64_t table_bytes_max_ = 0;
  std::size_t large_value_bytes_ = 0;
  std::size_t index_chunk_rows_ = 0;
  std::atomic<Timestamp> indexed_since_ = kNotIndexed;
  std::shared_ptr<const std::atomic<bool>> separate_values_;
  std::shared_ptr<EngineMonitor> monitor_;
  std::shared_ptr<EngineLog> log_;
  GroupId group_;
  // With inline_background_work, a writer that is stopped until memtables are flushed would wait
  // for itself.
  bool waits_for_space_ = true;
  std::unique_ptr<rocksdb::DB> db_;
  rocksdb::ColumnFamilyHandle* versions_ = nullptr;
  rocksdb::ColumnFamilyHandle* locks_ = nullptr;
  rocksdb::ColumnFamilyHandle* meta_ = nullptr;
  rocksdb::ColumnFamilyHandle* index_ = nullptr;
  std::vector<rocksdb::ColumnFamilyHandle*> handles_;
};

}  // namespace flotilla::kv
