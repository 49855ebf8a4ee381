// What of a group's past may go, how much of that there is, and how it goes slice by slice: see
// kv/store.h and kv/engine/vacuum_plan.h.

#include <algorithm>
#include <utility>

#include "base/planted.h"
#include "base/timestamp.h"
#include "kv/engine/engine_version.h"
#include "kv/format/key_codec.h"
#include "kv/format/txn_command.h"
#include "kv/store/store_impl.h"

namespace flotilla::kv {
namespace {

// Beside what it writes, a compaction has a manifest to write, and tables have ends.
constexpr std::uint64_t kRoomBytes = 1 << 20;

// RocksDB deletes a blob file once all of it is garbage, and its own compactions empty only the
// oldest files. This slice moves all live blobs into new files. It ends the pass.
std::optional<VacuumSlice> PlanBlobs(const VersionFiles& files, const VacuumPass& pass,
                                     int last_level) {
  if (!files.blobs_worth_rewriting(pass.thorough ? pass.fraction_min : kBlobGarbageFraction)) {
    return std::nullopt;
  }
  VacuumSlice slice;
  for (const VersionTable& table : files.tables) {
    if (table.busy) return std::nullopt;
    slice.tables.push_back(table.number);
  }
  slice.bytes = files.table_bytes() + files.live_blob_bytes();
  slice.output_level = last_level;
  slice.complete = true;
  slice.after = {.level0_done = true, .from = std::string(kKeysEnd)};
  return slice;
}

}  // namespace

void StoreImpl::MoveSafePoint() {
  const ReaderHorizon& readers = *resources_.readers;
  const std::uint64_t now_ms = MillisecondsOf(last_timestamp());
  const std::uint64_t kept_ms = std::max(retention_ms(), readers.unheard_ms.load());
  if (now_ms <= kept_ms) return;
  std::uint64_t safe = (now_ms - kept_ms) << kTimestampCounterBits;
  const std::uint64_t past_ms = now_ms - std::min(now_ms, retention_ms());
  const std::uint64_t held_ms = past_ms - std::min(past_ms, readers.hold_ms_max.load());
  safe = std::min(safe, std::max(readers.oldest.load(), held_ms << kTimestampCounterBits));
  // Whoever reads around an intent reads as of a time before it.
  safe = std::min(safe, locks_.CompleteUpTo().value());
  if (safe > safe_point_.load()) safe_point_.store(safe);
}

void StoreImpl::CollectUpTo(std::uint64_t safe_point, std::uint64_t last_timestamp) {
  constexpr std::uint64_t kAgeMax = kTxnAgeMsMax << kTimestampCounterBits;
  const std::uint64_t of_age = last_timestamp > kAgeMax ? last_timestamp - kAgeMax : 0;
  // In this order: see Collector.
  collector_->tombstone_point.store(std::min(safe_point, of_age));
  collector_->safe_point.store(safe_point);
}

VersionStats StoreImpl::StatsOf(const VersionFiles& files, const Spread& unflushed) const {
  const Timestamp safe_point(collector_->safe_point.load());
  const Timestamp tombstone_point(collector_->tombstone_point.load());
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
  stats.reclaimable = FindReclaimable(files, range_, unflushed, unflushed_.load());
  return stats;
}

// Neither write changes anything within the range, so replicas may differ in when they make them.
Status StoreImpl::PrepareReclaim() {
  {
    std::lock_guard lock(sizes_mutex_);
    if (!std::exchange(versions_.reclaimable.needs_flush, false)) return absl::OkStatus();
  }
  {
    // The range deletions of a split are still in a memtable; the flush itself is all it takes.
    std::lock_guard lock(flush_mutex_);
    if (unflushed_birth_ != 0 || ranges_.size() > 1) return absl::OkStatus();
  }
  ASSIGN_OR_RETURN(const VersionFiles files, database_->Files());
  if (kKeepsOrphanedBlobs && files.blobs_orphaned()) {
    RETURN_IF_ERROR(database_->ReleaseOrphanedBlobs([this] {
      if (!options_.inline_background_work) return database_->FlushAndWait();
      const Status requested = RequestFlush();
      RunBackgroundWork();
      return requested;
    }));
  }
  // DropFilesOutside() can delete a table with range deletions before the rows that they cover.
  if (!files.removal_missing(range_)) return absl::OkStatus();
  rocksdb::WriteBatch batch;
  RETURN_IF_ERROR(database_->RemoveOutside(range_, batch));
  if (batch.Count() == 0) return absl::OkStatus();
  RETURN_IF_ERROR(database_->Write(batch));
  std::lock_guard lock(flush_mutex_);
  unflushed_birth_ = database_->db().GetLatestSequenceNumber();
  return absl::OkStatus();
}

VersionStats StoreImpl::Versions() const {
  std::lock_guard lock(sizes_mutex_);
  return versions_;
}

StatusOr<bool> StoreImpl::CollectSlice(VacuumPass& pass) {
  // In this order: CloseDatabase() relies on holding the last reference once it has the lock.
  std::unique_lock<std::mutex> under_way;
  std::shared_ptr<Database> database;
  {
    std::shared_lock lock(database_mutex_);
    RETURN_IF_ERROR(CheckOpen());
    database = database_;
    under_way = std::unique_lock(slice_mutex_);
  }
  ASSIGN_OR_RETURN(const VersionFiles files, database->Files());
  const VacuumRules rules{.safe_point = Timestamp(collector_->safe_point.load()),
                          .tombstone_point = Timestamp(collector_->tombstone_point.load()),
                          .fraction_min = pass.fraction_min,
                          .thorough = pass.thorough,
                          .range_deletions = files.removal_pending(),
                          .base_level = database->base_level(),
                          .last_level = database->last_level()};
  // What has come into level 0 since the pass was there is in nobody's way if it is younger than
  // all that may go: else no deletion would ever go where much is written.
  std::vector<VersionTable> tables = files.tables;
  std::erase_if(tables, [&](const VersionTable& table) {
    return pass.cursor.level0_done && table.level == 0 &&
           table.profile.oldest > rules.tombstone_point;
  });
  std::optional<VacuumSlice> slice = PlanSlice(tables, pass.cursor, rules);
  const bool blobs = !slice && pass.cursor.from != kKeysEnd;
  if (blobs) slice = PlanBlobs(files, pass, rules.last_level);
  Status room;
  Status compacted;
  if (slice) {
    room = CheckRoom(*resources_.env, DbPath(), slice->bytes + kRoomBytes);
    if (room.ok()) {
      const bool complete = slice->complete || Planted(Plant::kSliceTakenForAll);
      collector_->slice_tombstone_point.store(complete ? rules.tombstone_point.value() : 0);
      compacted = Located(database->Compact(*slice, blobs));
      collector_->slice_tombstone_point.store(0);
    }
  }
  database = nullptr;
  under_way.unlock();
  RunBackgroundWork();
  RETURN_IF_ERROR(compacted);
  if (!slice) return pass.no_room.ok() ? StatusOr<bool>(false) : pass.no_room;
  pass.cursor = slice->after;
  if (!room.ok()) {
    // What smaller ones give back may be enough for it next time.
    pass.no_room = room;
    return true;
  }
  ++pass.slices;
  pass.bytes_read += slice->bytes;
  return true;
}

void StoreImpl::CloseDatabase() {
  if (database_) database_->EndCompactions();
  std::lock_guard slice(slice_mutex_);
  database_.reset();
}

}  // namespace flotilla::kv
