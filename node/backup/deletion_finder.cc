#include "node/backup/deletion_finder.h"

#include <optional>
#include <utility>

#include "archive/run_merger.h"
#include "archive/run_writer.h"
#include "base/timestamp.h"
#include "kv/format/key_codec.h"

namespace flotilla {

DeletionFinder::DeletionFinder(ClusterAccess* cluster, BackupOperation* operation,
                               const archive::ManifestKeyspace& entry, Timestamp as_of)
    : cluster_(cluster),
      operation_(operation),
      next_page_{.start = kv::KeyspaceStart(kv::KeyspaceId(entry.keyspace().id())),
                 .end = kv::KeyspaceEnd(kv::KeyspaceId(entry.keyspace().id())),
                 .as_of = as_of,
                 .keys_only = true,
                 .throttled = true,
                 .key_metadata = entry.key_metadata()} {}

bool DeletionFinder::SeekLive(std::string_view key) {
  while (live_.key < key) {
    if (!kv::ReadBlockRow(reader_, live_)) return next_page_.start >= next_page_.end;
  }
  return true;
}

Task<Status> DeletionFinder::LoadKeys() {
  const StatusOr<kv::ExportPage> page = co_await cluster_->Export(operation_, next_page_);
  if (!page.ok()) co_return page.status();
  std::optional<std::string> block = page->rows > 0 ? kv::DecompressBlock(page->block) : "";
  if (!block) co_return Error(Reason::kInternal, "an exported page is corrupt");
  block_ = *std::move(block);
  reader_ = Reader(block_);
  next_page_.start = page->resume;
  co_return absl::OkStatus();
}

Task<StatusOr<archive::Run>> DeletionFinder::Run(std::vector<const archive::Run*> runs,
                                                 archive::ChunkNamer next_name) {
  const Timestamp as_of = next_page_.as_of;
  archive::RunMerger saved(operation_->store(), runs, as_of);
  archive::RunWriter deletions(operation_->store(), std::move(next_name));
  Status status;
  while (status.ok() && !saved.done()) {
    status = co_await saved.Load();
    for (kv::BlockRow row; status.ok() && saved.Next(row);) {
      if (!row.ExistsAt(MillisecondsOf(as_of))) continue;
      while (status.ok() && !SeekLive(row.key)) status = co_await LoadKeys();
      if (!status.ok() || live_.key == row.key) continue;
      deletions.Add({.key = row.key, .timestamp = as_of, .deleted = true});
      if (deletions.full()) status = co_await deletions.Flush();
    }
  }
  if (status.ok()) status = co_await deletions.Flush();
  if (!status.ok()) co_return status;
  co_return deletions.TakeRun();
}

}  // namespace flotilla
