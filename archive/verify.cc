#include "archive/verify.h"

#include <set>
#include <string>
#include <utility>

#include "archive/catalog_reader.h"
#include "archive/file_checker.h"
#include "base/task_status.h"

namespace flotilla::archive {
namespace {

constexpr std::uint64_t kListCheckBytes = 64 << 20;

// Damage to a backup spoils its descendants too.
std::map<Timestamp, Status> DamagedBackups(const Catalog& catalog, const FileProblems& problems) {
  std::map<Timestamp, Status> damaged;
  std::map<std::pair<std::uint64_t, std::uint32_t>, Status> by_entry;
  for (const auto& [backup, manifest] : catalog.backups) {
    if (!manifest.ok()) {
      damaged.emplace(backup, manifest.status());
      continue;
    }
    for (const ManifestKeyspace& entry : manifest->keyspaces()) {
      const auto parent = by_entry.find({entry.parent(), entry.keyspace().id()});
      Status status = parent != by_entry.end() ? parent->second : catalog.ChainOf(entry).status();
      std::vector<const Chunk*> chunks;
      AppendChunks(entry, chunks);
      for (const Chunk* chunk : chunks) {
        if (problems.contains(chunk->name())) status.Update(problems.at(chunk->name()));
      }
      if (!status.ok()) damaged.emplace(backup, status);
      by_entry[{backup.value(), entry.keyspace().id()}] = std::move(status);
    }
  }
  return damaged;
}

}  // namespace

Task<StatusOr<VerifyReport>> VerifyArchive(ObjectStore* store,
                                           std::function<void(const VerifyReport&)> on_progress) {
  CO_ASSIGN_OR_RETURN(const Catalog catalog, co_await ReadCatalog(store));
  CO_RETURN_IF_ERROR(catalog.CheckNotEmpty());
  VerifyReport report;
  report.files = report.backups = catalog.backups.size();
  std::set<std::string> causes;
  for (const auto& [backup, cause] : DamagedBackups(catalog, {})) {
    if (causes.emplace(MessageOf(cause)).second) report.problems.push_back(cause);
  }
  const auto on_read = [&](const Chunk& chunk) {
    ++report.files;
    report.bytes += chunk.bytes();
    report.rows += chunk.rows();
    on_progress(report);
  };
  CO_ASSIGN_OR_RETURN(const auto problems, co_await VerifyChunks(store, catalog.Chunks(), on_read));
  for (const auto& [name, problem] : problems) report.problems.push_back(problem);
  co_return report;
}

Task<StatusOr<std::map<Timestamp, Status>>> FindDamagedBackups(ObjectStore* store,
                                                               const Catalog* catalog) {
  FileChecker checker(store, catalog->marker, catalog->newest.value());
  const std::vector<Timestamp> no_manifests;
  CO_ASSIGN_OR_RETURN(const auto problems,
                      co_await checker.Check(catalog->Chunks(), no_manifests, kListCheckBytes));
  co_return DamagedBackups(*catalog, problems);
}

}  // namespace flotilla::archive
