#include "archive/prune.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <ranges>
#include <set>
#include <utility>

#include "archive/catalog_reader.h"
#include "archive/file_checker.h"
#include "archive/run_merger.h"
#include "archive/run_writer.h"
#include "base/stable_hash.h"
#include "base/task_status.h"
#include "base/timestamp.h"

namespace flotilla::archive {
namespace {

struct PrunePlan {
  // This backup and all later ones stay.
  Timestamp first;
  // The keyspaces that stay of the backups up to `first`, by id. They become full backups.
  std::map<Timestamp, std::set<std::uint32_t>> bases = {};
  std::vector<std::string> notices = {};

  bool Keeps(Timestamp backup) const { return backup >= first || bases.contains(backup); }
  // Returns false if the backup was already kept.
  bool KeepWhole(const Catalog& catalog, Timestamp backup) {
    if (backup > first || bases.contains(backup)) return false;
    std::set<std::uint32_t>& ids = bases[backup];
    for (const ManifestKeyspace& entry : catalog.backups.at(backup)->keyspaces()) {
      ids.insert(entry.keyspace().id());
    }
    return true;
  }
};

void KeepLastCopies(const Catalog& catalog, const std::vector<Timestamp>& losses, PrunePlan& plan) {
  for (const Timestamp loss : losses) {
    for (const auto& [name, backup] : catalog.NewestOfEachKeyspace(loss)) {
      if (!plan.KeepWhole(catalog, backup)) continue;
      plan.notices.push_back(
          fmt::format("the backup at {} stays for `kvctl restore --lost`", DescribeTime(backup)));
    }
  }
  // A cluster that was rolled back can give an id to another name.
  std::set<std::pair<std::uint32_t, std::string>> seen;
  for (const auto& [backup, manifest] : std::views::reverse(catalog.backups)) {
    if (!manifest.ok()) continue;
    for (const ManifestKeyspace& entry : manifest->keyspaces()) {
      const auto& keyspace = entry.keyspace();
      if (HoldsLeases(entry)) continue;
      if (!seen.emplace(keyspace.id(), keyspace.name()).second || backup >= plan.first) continue;
      if (!plan.bases[backup].insert(keyspace.id()).second) continue;
      if (const ManifestKeyspace* const leases = FindEntry(*manifest, kLeasesEntry)) {
        plan.bases[backup].insert(leases->keyspace().id());
      }
      plan.notices.push_back(
          fmt::format("the backup at {} stays as the last of the dropped keyspace {}",
                      DescribeTime(backup), keyspace.name()));
    }
  }
}

StatusOr<PrunePlan> PlanPrune(const Catalog& catalog, Timestamp keep_from) {
  auto first = catalog.backups.upper_bound(keep_from);
  if (first != catalog.backups.begin()) --first;
  PrunePlan plan{.first = first->first};
  Timestamp last_with_users;
  for (const auto& [backup, manifest] : catalog.backups) {
    if (!manifest.ok()) {
      if (backup < plan.first && ReasonOf(manifest.status()) == Reason::kBackupDamaged) continue;
      // Its files are unknown, so any that seems unused might be one of them.
      return manifest.status();
    }
    if (!manifest->selective() && manifest->has_access()) last_with_users = backup;
    if (backup < plan.first) continue;
    for (const ManifestKeyspace& entry : manifest->keyspaces()) {
      const Timestamp parent(entry.parent());
      if (!parent || (parent >= plan.first && catalog.backups.contains(parent))) continue;
      RETURN_IF_ERROR(catalog.ChainOf(entry).status());
      if (backup > plan.first) plan.KeepWhole(catalog, parent);
    }
  }
  plan.KeepWhole(catalog, plan.first);
  if (last_with_users) plan.KeepWhole(catalog, last_with_users);
  for (const auto& [name, backup] : catalog.NewestOfEachKeyspace()) plan.KeepWhole(catalog, backup);
  return plan;
}

// For each older keyspace that the backup `first` lacks, the chunks of its next backup.
std::vector<const Chunk*> ChunksOfSuccessors(const Catalog& catalog, Timestamp first) {
  std::vector<const Chunk*> chunks;
  std::set<std::pair<std::uint32_t, std::string>> older;
  for (const auto& [backup, manifest] : catalog.backups) {
    if (!manifest.ok()) continue;
    for (const ManifestKeyspace& entry : manifest->keyspaces()) {
      const std::pair keyspace(entry.keyspace().id(), entry.keyspace().name());
      if (backup < first) {
        older.insert(keyspace);
      } else if (older.erase(keyspace) > 0 && backup > first) {
        AppendChunks(entry, chunks);
      }
    }
  }
  return chunks;
}

// Reads all that takes the place of the removed backups.
Task<Status> VerifyBases(ObjectStore* store, const Catalog* catalog, const PrunePlan* plan) {
  std::vector<const Chunk*> chunks = ChunksOfSuccessors(*catalog, plan->first);
  for (const auto& [backup, ids] : plan->bases) {
    for (const std::uint32_t id : ids) {
      CO_ASSIGN_OR_RETURN(const auto chain,
                          catalog->ChainOf(*FindEntry(*catalog->backups.at(backup), id)));
      for (const ManifestKeyspace* link : chain) AppendChunks(*link, chunks);
    }
  }
  CO_ASSIGN_OR_RETURN(const auto problems, co_await VerifyChunks(store, std::move(chunks)));
  co_return problems.empty() ? Status() : problems.begin()->second;
}

// Merges runs (newest first) into one that has only the keys that exist at `as_of`.
Task<StatusOr<Run>> MergeIntoBase(ObjectStore* store, std::vector<const Run*> runs, Timestamp as_of,
                                  ChunkNamer next_name) {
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

// Makes these keyspaces of a backup independent of earlier ones, in the location and in `catalog`.
Task<Status> MakeFull(ObjectStore* store, Catalog* catalog, Timestamp backup,
                      std::set<std::uint32_t> ids) {
  Manifest manifest = *catalog->backups.at(backup);
  // Two prunes of one backup thus write the same files, and neither deletes the other's as unused.
  const auto next_name = [backup](std::string_view contents) {
    return ChunkName(backup, StableHash(contents), Crc32c(contents));
  };
  for (ManifestKeyspace& entry : *manifest.mutable_keyspaces()) {
    if (entry.parent() == 0 || !ids.contains(entry.keyspace().id())) continue;
    CO_ASSIGN_OR_RETURN(const auto runs, catalog->RunsOf(entry));
    CO_ASSIGN_OR_RETURN(Run base, co_await MergeIntoBase(store, runs, backup, next_name));
    entry.clear_runs();
    *entry.add_runs() = std::move(base);
    entry.set_parent(0);
    entry.set_restorable_from(backup.value());
  }
  CO_RETURN_IF_ERROR(co_await PutObject(store, ManifestName(backup), EncodeManifest(manifest)));
  catalog->backups.at(backup) = std::move(manifest);
  co_return absl::OkStatus();
}

// Removes the other keyspaces from a backup.
Task<Status> ReduceTo(ObjectStore* store, std::set<std::uint32_t> ids, Manifest* manifest) {
  if (std::ssize(ids) == manifest->keyspaces_size()) co_return absl::OkStatus();
  const Manifest whole = *manifest;
  manifest->clear_keyspaces();
  manifest->clear_access();
  manifest->set_selective(true);
  if (whole.access().enabled()) manifest->mutable_access()->set_enabled(true);
  for (const std::uint32_t id : ids) *manifest->add_keyspaces() = *FindEntry(whole, id);
  const Status written = co_await PutObject(store, ManifestName(Timestamp(whole.timestamp())),
                                            EncodeManifest(*manifest));
  co_return written;
}

// Newest first and one at a time, so that no backup is ever without its parent.
Task<Status> RemoveOldBackups(ObjectStore* store, Catalog* catalog, const PrunePlan* plan) {
  for (auto backup = catalog->backups.find(plan->first); backup != catalog->backups.begin();) {
    if (plan->Keeps((--backup)->first)) {
      CO_RETURN_IF_ERROR(co_await ReduceTo(store, plan->bases.at(backup->first), &*backup->second));
      continue;
    }
    std::vector<std::string> name = {ManifestName(backup->first)};
    CO_RETURN_IF_ERROR(co_await DeleteObjects(store, std::move(name)));
    backup = catalog->backups.erase(backup);
  }
  co_return absl::OkStatus();
}

// Files from after `first` stay, because a backup or another prune may be writing them.
Task<StatusOr<std::uint64_t>> DeleteUnusedFiles(ObjectStore* store, const Catalog* catalog,
                                                Timestamp first) {
  std::set<std::string_view> used;
  for (const Chunk* chunk : catalog->Chunks()) used.insert(chunk->name());
  std::vector<std::string> unused;
  std::uint64_t bytes = 0;
  for (const char* folder : {kProgressFolder, kDataFolder}) {
    CO_ASSIGN_OR_RETURN(auto objects, co_await ListObjects(store, folder));
    for (ObjectInfo& object : objects) {
      const std::optional<Timestamp> attempt = TimestampInName(object.name);
      if (!attempt || *attempt > first || used.contains(object.name)) continue;
      bytes += object.bytes;
      unused.push_back(std::move(object.name));
    }
  }
  CO_RETURN_IF_ERROR(co_await DeleteObjects(store, std::move(unused)));
  co_return bytes;
}

}  // namespace

Task<StatusOr<PruneReport>> PruneArchive(ObjectStore* store, PruneOptions options) {
  CO_ASSIGN_OR_RETURN(Catalog catalog, co_await ReadCatalog(store));
  CO_RETURN_IF_ERROR(catalog.CheckNotEmpty());
  CO_ASSIGN_OR_RETURN(PrunePlan plan, PlanPrune(catalog, options.keep_from));
  if (!options.discard_last_copies) {
    CO_ASSIGN_OR_RETURN(const auto losses, co_await ListTimestamps(store, kLossFolder));
    KeepLastCopies(catalog, losses, plan);
  }
  if (plan.first != catalog.backups.begin()->first) {
    const Status intact = co_await VerifyBases(store, &catalog, &plan);
    if (!intact.ok()) co_return Annotate(intact, "nothing was removed");
  }
  PruneReport report{.notices = plan.notices};
  for (const auto& [backup, manifest] : catalog.backups) {
    ++(plan.Keeps(backup) ? report.kept_backups : report.removed_backups);
  }
  for (const auto& [backup, ids] : std::views::reverse(plan.bases)) {
    const Manifest& manifest = *catalog.backups.at(backup);
    const auto is_full = [&](std::uint32_t id) { return FindEntry(manifest, id)->parent() == 0; };
    if (std::ranges::all_of(ids, is_full)) continue;
    ++report.merged_backups;
    if (!options.dry_run) CO_RETURN_IF_ERROR(co_await MakeFull(store, &catalog, backup, ids));
  }
  if (options.dry_run) co_return report;
  CO_RETURN_IF_ERROR(co_await RemoveOldBackups(store, &catalog, &plan));
  CO_ASSIGN_OR_RETURN(report.deleted_bytes,
                      co_await DeleteUnusedFiles(store, &catalog, plan.first));
  co_return report;
}

}  // namespace flotilla::archive
