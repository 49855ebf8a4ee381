#include "kv/store/vacuum.h"

#include <optional>
#include <vector>

#include "base/planted.h"
#include "kv/format/key_codec.h"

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

// The index is rewritten whole, so only after a pass of a comparable cost.
Status VacuumIndex(Engine& engine, Database& database, const VacuumPass& pass) {
  const VacuumSlice index = database.IndexTables();
  if (index.tables.empty() || (!pass.thorough && 4 * pass.bytes_read < index.bytes))
    return absl::OkStatus();
  if (!CheckRoom(engine.env(), engine.path(), index.bytes + kRoomBytes).ok())
    return absl::OkStatus();
  return engine.LocateCorruption(database.CompactIndex(index));
}

// What one step of a pass has done.
struct SliceOutcome {
  std::optional<VacuumSlice> slice;  // nothing if the pass is over
  Status room;                       // an error if the slice was skipped for lack of disk space
  Status compacted;
};

Status CompactNextSlice(Engine& engine, Database& database, const VacuumPass& pass,
                        SliceOutcome& outcome) {
  CollectorState& collector = engine.collector();
  ASSIGN_OR_RETURN(const VersionFiles files, database.Files());
  const VacuumRules rules{.safe_point = Timestamp(collector.safe_point.load()),
                          .tombstone_point = Timestamp(collector.tombstone_point.load()),
                          .fraction_min = pass.fraction_min,
                          .thorough = pass.thorough,
                          .range_deletions = files.removal_pending(),
                          .base_level = database.base_level(),
                          .last_level = database.last_level()};
  // A table that entered level 0 during the pass is ignored if it is newer than all collectable
  // tombstones. Otherwise a busy group would never drop a tombstone.
  std::vector<VersionTable> tables = files.tables;
  std::erase_if(tables, [&](const VersionTable& table) {
    return pass.cursor.level0_done && table.level == 0 &&
           table.profile.oldest > rules.tombstone_point;
  });
  std::optional<VacuumSlice>& slice = outcome.slice;
  slice = PlanSlice(tables, pass.cursor, rules);
  const bool blobs = !slice && pass.cursor.from != kKeysEnd;
  if (blobs) slice = PlanBlobs(files, pass, rules.last_level);
  if (!slice) return VacuumIndex(engine, database, pass);
  outcome.room =
      CheckRoom(engine.env(), engine.path(), slice->bytes - slice->deleted_bytes + kRoomBytes);
  if (!outcome.room.ok()) return absl::OkStatus();
  const bool complete = slice->complete || Planted(Plant::kSliceTakenForAll);
  collector.slice_tombstone_point.store(complete ? rules.tombstone_point.value() : 0);
  outcome.compacted = engine.LocateCorruption(database.Compact(*slice, blobs));
  collector.slice_tombstone_point.store(0);
  return absl::OkStatus();
}

}  // namespace

StatusOr<bool> VacuumNextSlice(Engine& engine, VacuumPass& pass) {
  SliceOutcome outcome;
  RETURN_IF_ERROR(engine.WithPinnedDatabase(
      [&](Database& database) { return CompactNextSlice(engine, database, pass, outcome); }));
  engine.RunBackgroundWork();
  RETURN_IF_ERROR(outcome.compacted);
  if (!outcome.slice) return pass.no_room.ok() ? StatusOr<bool>(false) : pass.no_room;
  pass.cursor = outcome.slice->after;
  if (!outcome.room.ok()) {
    // Smaller slices may free enough space for this one in the next pass.
    pass.no_room = outcome.room;
    return true;
  }
  ++pass.slices;
  pass.bytes_read += outcome.slice->bytes;
  return true;
}

}  // namespace flotilla::kv
