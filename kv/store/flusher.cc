#include "kv/store/flusher.h"

#include <fmt/format.h>

#include <memory>
#include <utility>

#include "kv/engine/engine_version.h"
#include "kv/engine/full_disk.h"

namespace flotilla::kv {

void Flusher::Flush(FlushTracker::Waiter done) {
  const ReaderMutexLock lock(engine_.mutex());
  if (const Status open = engine_.CheckOpen(); !open.ok()) {
    done(open);
    return;
  }
  // A flush that fails blocks the group's writes, and in the directory those of the oracle.
  if (!engine_.flushes().IsFlushed(applied_.index())) {
    const Status room = CheckRoom(engine_.env(), engine_.path(), kManifestRoomBytes);
    if (!room.ok()) return done(room);
  }
  if (const Status prepared = PrepareReclaim(); !prepared.ok()) {
    engine_.Warn(fmt::format("could not reclaim disk space: {}", MessageOf(prepared)));
  }
  if (!engine_.flushes().AddWaiter(applied_.index(), std::move(done))) return;
  if (const Status requested = engine_.RequestFlush(); !requested.ok()) {
    engine_.flushes().FailWaiters(requested);
  }
  engine_.RunBackgroundWork();
}

Status Flusher::FlushAndWait() {
  FlushTracker& flushes = engine_.flushes();
  if (flushes.IsFlushed(applied_.index())) return absl::OkStatus();
  if (engine_.inline_background_work()) {
    // The flush runs, or fails, inside this call.
    const auto outcome = std::make_shared<Status>();
    Flush([outcome](const StatusOr<raft::Index>& flushed) { *outcome = flushed.status(); });
    RETURN_IF_ERROR(*outcome);
  } else {
    Database& database = engine_.strand_database();
    const rocksdb::SequenceNumber latest = database.db().GetLatestSequenceNumber();
    RETURN_IF_ERROR(database.FlushAndWait());
    // RocksDB may not have called its listeners yet.
    flushes.OnFlushed(latest);
  }
  if (flushes.IsFlushed(applied_.index())) return absl::OkStatus();
  return Error(Reason::kInternal,
               fmt::format("{}: the flush before a checkpoint did not complete", engine_.path()));
}

// Neither write changes anything within the range, so replicas may differ in when they make them.
Status Flusher::PrepareReclaim() {
  if (!sizes_.TakeNeedsFlush()) return absl::OkStatus();
  // The range deletions of a split are still in a memtable, so the flush itself is enough.
  if (engine_.flushes().HasUnflushedRangeChange()) return absl::OkStatus();
  Database& database = engine_.database();
  ASSIGN_OR_RETURN(const VersionFiles files, database.Files());
  if (kKeepsOrphanedBlobs && files.blobs_orphaned()) {
    RETURN_IF_ERROR(database.ReleaseOrphanedBlobs([&] {
      if (!engine_.inline_background_work()) return database.FlushAndWait();
      Status requested = engine_.RequestFlush();
      engine_.RunBackgroundWork();
      return requested;
    }));
  }
  // DropFilesOutside() can delete a table with range deletions before the rows that they cover.
  if (!files.removal_missing(engine_.range())) return absl::OkStatus();
  rocksdb::WriteBatch batch;
  RETURN_IF_ERROR(database.RemoveOutside(engine_.range(), batch));
  if (batch.Count() == 0) return absl::OkStatus();
  RETURN_IF_ERROR(database.Write(batch));
  engine_.flushes().NoteUnloggedWrite(database.db().GetLatestSequenceNumber());
  return absl::OkStatus();
}

}  // namespace flotilla::kv
