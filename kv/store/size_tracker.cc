#include "kv/store/size_tracker.h"

#include <algorithm>
#include <cmath>
#include <utility>

namespace flotilla::kv {
namespace {

VersionStats SumVersionCounts(const VersionFiles& files, const CollectorState& collector) {
  const Timestamp safe_point(collector.safe_point.load());
  const Timestamp tombstone_point(collector.tombstone_point.load());
  VersionStats stats;
  Spread dead;
  for (const VersionTable& table : files.tables) {
    const VersionCounts& counts = table.counts;
    stats.versions += counts.versions;
    stats.dead_bytes += counts.dead_bytes;
    stats.due += DueVersions(counts, safe_point, tombstone_point);
    stats.due_bytes += counts.dead.Part(safe_point, counts.dead_bytes);
    stats.tombstones.Add(counts.tombstones);
    dead.Add(counts.dead);
  }
  stats.dead = dead.count;
  stats.dead_first = Timestamp(dead.first);
  stats.dead_last = Timestamp(dead.last);
  stats.file_bytes = files.table_bytes() + files.blob_bytes;
  return stats;
}

}  // namespace

StoreSizes SizeTracker::sizes() const {
  const MutexLock lock(mutex_);
  return sizes_;
}

VersionStats SizeTracker::versions() const {
  const MutexLock lock(mutex_);
  return versions_;
}

bool SizeTracker::TakeNeedsFlush() {
  const MutexLock lock(mutex_);
  return std::exchange(versions_.reclaimable.needs_flush, false);
}

void SizeTracker::Measure() {
  const ReaderMutexLock lock(engine_.mutex());
  if (engine_.is_open()) Measure(engine_.database(), engine_.range());
}

void SizeTracker::Measure(const Database& database, const ShardRange& range) {
  const raft::Index measured_at = applied_.index();
  const raft::Index flushed = engine_.flushes().flushed();
  const auto property = [&database](const char* name) {
    std::uint64_t value = 0;
    database.db().GetIntProperty(database.versions(), name, &value);
    return value;
  };
  // Memtables first, so that what a concurrent flush moves is counted twice rather than missed.
  const std::uint64_t in_memtables = property("rocksdb.num-entries-active-mem-table") +
                                     property("rocksdb.num-entries-imm-mem-tables");
  const StatusOr<VersionFiles> files = database.Files();
  if (!files.ok()) return;
  const RangeShare share = ShareOf(*files, range, database.TableShare(range));
  StoreSizes sizes;
  std::uint64_t rows = property("rocksdb.estimate-num-keys");
  for (const VersionTable& table : files->tables) rows -= std::min(rows, table.part_rows);
  sizes.keys_estimate =
      static_cast<std::uint64_t>(std::llround(share.rows * static_cast<double>(rows)));
  sizes.disk_bytes = share.bytes + database.IndexBytes(range);
  // RocksDB's figure is not deterministic: see MemtableBytes() in kv/engine/database.cc.
  sizes.memtable_bytes = engine_.inline_background_work()
                             ? engine_.unflushed_bytes()
                             : property("rocksdb.cur-size-all-mem-tables");
  const MutexLock lock(mutex_);
  sizes_ = sizes;
  const Spread unflushed =
      unflushed_versions_.Sample(in_memtables, flushed.value(), applied_.last_timestamp());
  versions_ = SumVersionCounts(*files, engine_.collector());
  versions_.reclaimable = FindReclaimable(*files, range, unflushed, engine_.unflushed_bytes());
  versions_.measured_at = measured_at;
}

}  // namespace flotilla::kv
