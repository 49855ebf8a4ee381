// Space accounting: how much of a store's files belongs to its range, and how much a vacuum could
// free. Pure functions of table metadata; no row is read. docs/storage.md gives the rules.
#pragma once

#include <cstdint>
#include <vector>

#include "base/types.h"
#include "kv/engine/vacuum_plan.h"
#include "kv/types/shard_range.h"

namespace flotilla::kv {

// Less space than this is not worth a flush or a compaction.
inline constexpr std::uint64_t kReclaimBytesMin = 1 << 20;

// The files of `versions` at one moment.
struct VersionFiles {
  // By level; within level 0 the newest first.
  std::vector<VersionTable> tables;
  // The records in all blob files, and those that RocksDB knows to be garbage.
  std::uint64_t blob_bytes = 0;
  std::uint64_t blob_garbage_bytes = 0;

  std::uint64_t table_bytes() const;
  // Blob records that some table refers to. An upper bound while tables without a profile exist.
  std::uint64_t live_blob_bytes() const;
  // Blob files exist, but no table refers to any. RocksDB 7.8 does not delete them by itself.
  bool blobs_orphaned() const;
  // The files hold range deletions, and are large enough to be compacted for that alone.
  bool removal_pending() const;
  // Rows outside the range exist, and no table holds a range deletion that would remove them.
  bool removal_missing(const ShardRange& range) const;
  // Blob garbage exceeds this fraction of what has to be rewritten to get rid of it.
  bool blobs_worth_rewriting(double fraction) const;
};

// Automatic vacuums rewrite blob files at this fraction: two bytes written for each byte freed.
inline constexpr double kBlobGarbageFraction = 0.5;

// The part of the files that lies within a range. `table_share` is RocksDB's estimate of that part
// for the tables alone, from 0 to 1.
struct RangeShare {
  std::uint64_t bytes = 0;  // of tables and live blobs
  std::uint64_t blob_bytes = 0;
  double rows = 1;  // from 0 to 1
};
RangeShare ShareOf(const VersionFiles& files, const ShardRange& range, double table_share);

// Sets `hidden` of every table.
void EstimateHidden(std::vector<VersionTable>& tables);
// An upper estimate of the bytes that so many newer versions supersede in these tables.
std::uint64_t HiddenBy(std::uint64_t versions, const std::vector<const VersionTable*>& older);

// What a vacuum could free, in bytes. A Spread says at which timestamps its bytes were superseded.
struct Reclaimable {
  // All keys and values before compression, in files and memtables.
  std::uint64_t stored_bytes = 0;
  // Superseded within their own table; exact.
  std::vector<Spread> dead;
  // Possibly superseded from another table or from a memtable; an upper estimate.
  std::vector<Spread> hidden;
  // Nonzero if files should be rewritten regardless of the safe point: for rows outside the range,
  // blob garbage, or tables without a profile. Changes when those files change.
  std::uint64_t excess_bytes = 0;
  // Some space can be freed only after a flush.
  bool needs_flush = false;
};

// `unflushed` counts the versions in memtables, which take `unflushed_bytes`.
Reclaimable FindReclaimable(const VersionFiles& files, const ShardRange& range,
                            const Spread& unflushed, std::uint64_t unflushed_bytes);

// The sum of what was superseded at or before the timestamp.
std::uint64_t BytesDue(const std::vector<Spread>& spreads, Timestamp safe_point);

// Dates the versions in memtables from periodic samples of their number, so that writes need not
// track it. It errs towards later timestamps. Not thread-safe.
class UnflushedVersions {
 public:
  // `durable` is the flushed log index and `now` the group's time.
  Spread Sample(std::uint64_t versions, std::uint64_t durable, Timestamp now);

 private:
  Spread spread_;
  std::uint64_t durable_ = 0;
};

}  // namespace flotilla::kv
