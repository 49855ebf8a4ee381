// backup list|verify|prune, which work on a location without a cluster.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "archive/catalog_reader.h"
#include "archive/prune.h"
#include "archive/verify.h"
#include "base/timestamp.h"
#include "base/units.h"
#include "cmd/kvctl/backup/location.h"
#include "cmd/kvctl/cli/app.h"
#include "cmd/kvctl/output/json.h"
#include "cmd/kvctl/output/table.h"
#include "cmd/kvctl/output/text.h"

namespace flotilla::kvctl {
namespace {

struct ArchiveFlags {
  std::string location;
  std::optional<std::string> key_file;
  std::string keep;
  bool dry_run = false;
  bool discard_last_copies = false;
};

struct BackupSummary {
  std::string kind = "full";
  // All of its keyspaces can be restored to any time from this one to the backup's.
  Timestamp restorable_from;
  std::uint64_t rows = 0;
  std::uint64_t bytes = 0;
  std::vector<std::string> keyspaces;
};

BackupSummary SummaryOf(const archive::Catalog& catalog, Timestamp timestamp) {
  BackupSummary summary;
  const StatusOr<archive::Manifest>& manifest = catalog.backups.at(timestamp);
  if (!manifest.ok()) return {.restorable_from = timestamp, .keyspaces = {}};
  for (const archive::ManifestKeyspace& entry : manifest->keyspaces()) {
    if (archive::HoldsLeases(entry)) continue;
    if (entry.parent() != 0) summary.kind = "incremental";
    summary.restorable_from =
        std::max({summary.restorable_from, catalog.CoveredFrom(timestamp, entry),
                  Timestamp(entry.keyspace().created_timestamp())});
    summary.keyspaces.push_back(entry.keyspace().name());
    std::vector<const archive::Chunk*> chunks;
    archive::AppendChunks(entry, chunks);
    for (const archive::Chunk* chunk : chunks) {
      summary.rows += chunk->rows();
      summary.bytes += chunk->bytes();
    }
  }
  return summary;
}

Status ListBackups(Session& session, Location& location, const ArchiveFlags&) {
  ASSIGN_OR_RETURN(const archive::Catalog catalog,
                   location.Run(archive::ReadCatalog(location.store())));
  ASSIGN_OR_RETURN(const auto damaged,
                   location.Run(archive::FindDamagedBackups(location.store(), &catalog)));
  std::set<std::string> causes;
  const Format format = session.FormatFor(true);
  Table table({"timestamp", "time", "kind", "restorable from", "rows", "size", "keyspaces"});
  JsonArray backups;
  for (const auto& [timestamp, manifest] : catalog.backups) {
    BackupSummary one = SummaryOf(catalog, timestamp);
    if (const auto cause = damaged.find(timestamp); cause != damaged.end()) {
      one.kind = "damaged";
      causes.emplace(MessageOf(cause->second));
    }
    const std::string names = fmt::format("{}", fmt::join(one.keyspaces, ","));
    if (format == Format::kPlain) {
      session.PrintLine(fmt::format("{}\t{}\t{}\t{}\t{}\t{}", timestamp.value(), one.kind,
                                    one.restorable_from.value(), one.rows, one.bytes, names));
    }
    table.Add({std::to_string(timestamp.value()), UtcTime(MillisecondsOf(timestamp)), one.kind,
               UtcTime(MillisecondsOf(one.restorable_from)), std::to_string(one.rows),
               HumanBytes(one.bytes), names});
    JsonArray keyspaces;
    for (const std::string& name : one.keyspaces) keyspaces.Add(JsonString(name));
    backups.Add(JsonObject()
                    .Number64("timestamp", timestamp.value())
                    .Text("time", UtcTime(MillisecondsOf(timestamp)))
                    .Text("kind", one.kind)
                    .Number64("restorable_from", one.restorable_from.value())
                    .Number64("rows", one.rows)
                    .Number64("bytes", one.bytes)
                    .Raw("keyspaces", keyspaces.str())
                    .str());
  }
  if (format == Format::kJson) session.PrintLine(JsonObject().Raw("backups", backups.str()).str());
  if (format == Format::kTable) session.PrintLine(table.Render(session.Color()));
  for (const std::string& cause : causes) session.Warn(cause);
  if (catalog.backups.empty()) session.Note("the location holds no complete backup");
  return absl::OkStatus();
}

Status VerifyBackups(Session& session, Location& location, const ArchiveFlags&) {
  const auto on_progress = [&](const archive::VerifyReport& so_far) {
    session.Progress(fmt::format("{} files, {}", so_far.files, HumanBytes(so_far.bytes)));
  };
  const StatusOr<archive::VerifyReport> report =
      location.Run(archive::VerifyArchive(location.store(), on_progress));
  session.Progress("");
  RETURN_IF_ERROR(report.status());
  const bool json = session.FormatFor(false) == Format::kJson;
  JsonArray problems;
  for (const Status& problem : report->problems) {
    problems.Add(JsonString(MessageOf(problem)));
    if (!json) session.PrintLine(MessageOf(problem));
  }
  if (json) {
    session.PrintLine(JsonObject()
                          .Number64("backups", report->backups)
                          .Number64("files", report->files)
                          .Number64("bytes", report->bytes)
                          .Number64("rows", report->rows)
                          .Raw("problems", problems.str())
                          .str());
  } else if (report->problems.empty()) {
    session.PrintLine(fmt::format("intact: {} backups, {} files, {} bytes", report->backups,
                                  report->files, report->bytes));
  }
  if (report->problems.empty()) return absl::OkStatus();
  return Error(Reason::kBackupDamaged,
               fmt::format("files with problems: {}", report->problems.size()));
}

Status PruneBackups(Session& session, Location& location, const ArchiveFlags& flags) {
  const StatusOr<Duration> keep = ParseDuration(flags.keep);
  if (!keep.ok()) return Annotate(keep.status(), "--keep");
  const auto keep_from =
      RealClock().WallNow() - std::chrono::duration_cast<std::chrono::microseconds>(*keep);
  const archive::PruneOptions options{.keep_from = TimestampAt(keep_from),
                                      .dry_run = flags.dry_run,
                                      .discard_last_copies = flags.discard_last_copies};
  ASSIGN_OR_RETURN(const archive::PruneReport report,
                   location.Run(archive::PruneArchive(location.store(), options)));
  for (const std::string& notice : report.notices) {
    session.Note(notice + "; --discard-last-copies removes it");
  }
  if (session.FormatFor(false) == Format::kJson) {
    session.PrintLine(JsonObject()
                          .Bool("dry_run", flags.dry_run)
                          .Number64("removed", report.removed_backups)
                          .Number64("kept", report.kept_backups)
                          .Number64("merged", report.merged_backups)
                          .Number64("deleted_bytes", report.deleted_bytes)
                          .str());
  } else {
    session.PrintLine(fmt::format("{} {} of {} backups", flags.dry_run ? "would remove" : "removed",
                                  report.removed_backups,
                                  report.removed_backups + report.kept_backups));
  }
  return absl::OkStatus();
}

}  // namespace

void AddArchiveCommands(CLI::App& backup, Session& session) {
  auto flags = std::make_shared<ArchiveFlags>();
  const auto add = [&](const std::string& name, const std::string& description,
                       const std::string& options,
                       Status (*run)(Session&, Location&, const ArchiveFlags&)) {
    CLI::App* command = AddCommand(
        backup, name, description,
        {{"",
          fmt::format("kvctl backup create backups\nkvctl backup {} backups{}", name, options)}});
    command->add_option("DEST", flags->location, "A directory, or s3://BUCKET/PREFIX.")->required();
    AddOption(*command, "--key-file PATH", flags->key_file, kKeyFileHelp)
        ->check(CLI::ExistingFile.description(""));
    command->callback([flags, run, &session] {
      const auto location = Location::Open(flags->location, flags->key_file, /*for_nodes=*/false);
      const Status done = location.ok() ? run(session, **location, *flags) : location.status();
      if (!done.ok()) session.Fail(done);
    });
    return command;
  };
  add("list", "List the complete backups in a location, and the times that they cover.",
      " -o table", ListBackups);
  add("verify", "Read every file of every backup, and name those that are damaged.", "",
      VerifyBackups);
  CLI::App* prune = add(
      "prune",
      "Remove the backups that are older than --keep.\n\nThey are first merged into the newest one "
      "that is at least that old, which stays and must be intact. Do not run it during a restore.",
      " --keep 7d", PruneBackups);
  AddOption(*prune, "--keep DURATION", flags->keep, "Keep this much of the past restorable.")
      ->required();
  prune->add_flag("--discard-last-copies", flags->discard_last_copies,
                  "Also remove the last backups of dropped keyspaces and of lost ranges.");
  prune->add_flag("--dry-run", flags->dry_run, "Count the backups and change nothing.");
}

}  // namespace flotilla::kvctl
