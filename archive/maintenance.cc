#include "archive/maintenance.h"

#include <algorithm>
#include <deque>
#include <iterator>
#include <ranges>
#include <set>
#include <utility>

#include "archive/run_merger.h"
#include "archive/run_writer.h"
#include "base/timestamp.h"

namespace flotilla::archive {
namespace {

constexpr std::size_t kVerifyReadsInFlight = 4;

std::vector<const Chunk*> ChunksOf(const Catalog& catalog) {
  std::vector<const Chunk*> chunks;
  for (const auto& [timestamp, manifest] : catalog.backups) {
    if (!manifest.ok()) continue;
    for (const ManifestKeyspace& entry : manifest->keyspaces()) {
      for (const Run& run : entry.runs()) {
        for (const Chunk& chunk : run.chunks()) chunks.push_back(&chunk);
      }
    }
  }
  return chunks;
}

Task<StatusOr<Catalog>> ReadNonEmptyCatalog(ObjectStore* store) {
  StatusOr<Catalog> catalog = co_await ReadCatalog(store);
  if (catalog.ok() && catalog->backups.empty()) {
    co_return Error(Reason::kBackupNotFound, "the location holds no complete backup");
  }
  co_return catalog;
}

// Merges runs (newest first) into one that has only the keys that exist at `as_of`.
Task<StatusOr<Run>> MergeIntoBase(ObjectStore* store, std::vector<const Run*> runs, Timestamp as_of,
                                  std::function<std::string()> next_name) {
  Run base;
  std::vector<std::vector<const Run*>> passes = DivideIntoPasses(runs);
  for (std::vector<const Run*>& pass : std::views::reverse(passes)) {
    pass.push_back(&base);
    RunMerger merger(store, pass, as_of);
    RunWriter writer(store, next_name);
    Status status;
    while (status.ok() && !merger.done()) {
      status = co_await merger.Load();
      for (kv::BlockRow row; status.ok() && merger.Next(row);) {
        if (row.ExistsAt(MillisecondsOf(as_of))) writer.Add(row);
        if (writer.full()) status = co_await writer.Flush();
      }
    }
    if (status.ok()) status = co_await writer.Flush();
    if (!status.ok()) co_return status;
    base = writer.TakeRun();
  }
  co_return base;
}

// Replaces the backup at `timestamp` with a full one, in the location and in `catalog`.
Task<Status> MakeFull(ObjectStore* store, Catalog* catalog, Timestamp timestamp,
                      std::uint64_t writer) {
  Manifest manifest = *catalog->backups.at(timestamp);
  std::uint64_t number = 0;
  const auto next_name = [&] { return ChunkName(timestamp, writer, number++); };
  for (ManifestKeyspace& entry : *manifest.mutable_keyspaces()) {
    if (entry.parent() == 0) continue;
    const StatusOr<std::vector<const Run*>> runs = catalog->RunsOf(entry);
    if (!runs.ok()) co_return runs.status();
    StatusOr<Run> base = co_await MergeIntoBase(store, *runs, timestamp, next_name);
    if (!base.ok()) co_return base.status();
    entry.clear_runs();
    *entry.add_runs() = *std::move(base);
    entry.set_parent(0);
    entry.set_restorable_from(timestamp.value());
  }
  const Status written =
      co_await PutObject(store, ManifestName(timestamp), EncodeManifest(manifest));
  catalog->backups.at(timestamp) = std::move(manifest);
  co_return written;
}

// The backups to keep: those from the newest at or before `keep_from` on, their parents, and the
// newest of each keyspace. `bases` gets those of them that must become full backups.
StatusOr<std::set<Timestamp>> BackupsToKeep(const Catalog& catalog, Timestamp keep_from,
                                            std::set<Timestamp>& bases) {
  auto first = catalog.backups.upper_bound(keep_from);
  const bool all = first == catalog.backups.begin();
  if (!all) --first;
  std::set<Timestamp> kept;
  const auto keep_as_base = [&](Timestamp base) {
    kept.insert(base);
    const auto& entries = catalog.backups.at(base)->keyspaces();
    if (std::ranges::any_of(entries, &ManifestKeyspace::parent)) bases.insert(base);
  };
  for (const auto& [keyspace, newest] : catalog.NewestOfEachKeyspace()) {
    if (newest < first->first) keep_as_base(newest);
  }
  for (auto backup = first; backup != catalog.backups.end(); ++backup) {
    // Its files are unknown, so any that seems unused might be one of them.
    if (!backup->second.ok()) return backup->second.status();
    kept.insert(backup->first);
    for (const ManifestKeyspace& entry : backup->second->keyspaces()) {
      const Timestamp parent(entry.parent());
      if (all || !parent || parent >= first->first) continue;
      RETURN_IF_ERROR(catalog.RunsOf(entry).status());
      keep_as_base(backup == first ? first->first : parent);
    }
  }
  return kept;
}

// Files of attempts after the newest backup stay, because a backup may be running or be resumed.
Task<StatusOr<std::uint64_t>> DeleteUnusedFiles(ObjectStore* store, const Catalog* catalog) {
  std::set<std::string_view> used;
  for (const Chunk* chunk : ChunksOf(*catalog)) used.insert(chunk->name());
  std::vector<std::string> unused;
  std::uint64_t bytes = 0;
  for (const char* folder : {kProgressFolder, kDataFolder}) {
    StatusOr<std::vector<ObjectInfo>> objects = co_await ListObjects(store, folder);
    if (!objects.ok()) co_return objects.status();
    for (ObjectInfo& object : *objects) {
      const std::optional<Timestamp> attempt = TimestampInName(object.name);
      if (!attempt || *attempt > catalog->backups.rbegin()->first || used.contains(object.name))
        continue;
      bytes += object.bytes;
      unused.push_back(std::move(object.name));
    }
  }
  const Status deleted = co_await DeleteObjects(store, std::move(unused));
  if (!deleted.ok()) co_return deleted;
  co_return bytes;
}

}  // namespace

Task<StatusOr<VerifyReport>> VerifyArchive(ObjectStore* store,
                                           std::function<void(const VerifyReport&)> on_progress) {
  const StatusOr<Catalog> catalog = co_await ReadNonEmptyCatalog(store);
  if (!catalog.ok()) co_return catalog.status();
  VerifyReport report;
  std::set<Timestamp> missing;
  for (const auto& [timestamp, manifest] : catalog->backups) {
    ++report.backups;
    ++report.files;
    if (!manifest.ok()) {
      report.problems.push_back(manifest.status());
      continue;
    }
    for (const ManifestKeyspace& entry : manifest->keyspaces()) {
      const Timestamp parent(entry.parent());
      if (parent && !catalog->backups.contains(parent) && missing.insert(parent).second) {
        report.problems.push_back(DamagedFile(ManifestName(parent), "is missing"));
      }
    }
  }
  const std::vector<const Chunk*> chunks = ChunksOf(*catalog);
  std::deque<Pending<StatusOr<Bytes>>> reads;
  std::size_t next = 0;
  for (const Chunk* chunk : chunks) {
    for (; next < chunks.size() && reads.size() < kVerifyReadsInFlight; ++next) {
      reads.push_back(StartGet(*store, chunks[next]->name()));
    }
    const StatusOr<Bytes> object = co_await reads.front().Get();
    reads.pop_front();
    const StatusOr<std::string> block = DecodeChunk(*chunk, object);
    const Status checked = block.ok() ? CheckRows(*chunk, *block) : block.status();
    if (!checked.ok() && ReasonOf(checked) != Reason::kBackupDamaged) co_return checked;
    if (!checked.ok()) report.problems.push_back(checked);
    ++report.files;
    report.bytes += chunk->bytes();
    report.rows += chunk->rows();
    on_progress(report);
  }
  co_return report;
}

Task<StatusOr<PruneReport>> PruneArchive(ObjectStore* store, PruneOptions options) {
  StatusOr<Catalog> catalog = co_await ReadNonEmptyCatalog(store);
  if (!catalog.ok()) co_return catalog.status();
  std::set<Timestamp> bases;
  const StatusOr<std::set<Timestamp>> kept = BackupsToKeep(*catalog, options.keep_from, bases);
  if (!kept.ok()) co_return kept.status();
  PruneReport report{.removed_backups = catalog->backups.size() - kept->size(),
                     .kept_backups = kept->size(),
                     .merged_backups = bases.size()};
  if (options.dry_run) co_return report;
  for (const Timestamp base : bases) {
    const Status merged = co_await MakeFull(store, &*catalog, base, options.writer);
    if (!merged.ok()) co_return merged;
  }
  // Newest first and one at a time, so that no backup is ever without its parent.
  for (auto backup = catalog->backups.end(); backup != catalog->backups.begin();) {
    if (kept->contains((--backup)->first)) continue;
    std::vector<std::string> name = {ManifestName(backup->first)};
    const Status deleted = co_await DeleteObjects(store, std::move(name));
    if (!deleted.ok()) co_return deleted;
    backup = catalog->backups.erase(backup);
  }
  const StatusOr<std::uint64_t> deleted = co_await DeleteUnusedFiles(store, &*catalog);
  if (!deleted.ok()) co_return deleted.status();
  report.deleted_bytes = *deleted;
  co_return report;
}

}  // namespace flotilla::archive
