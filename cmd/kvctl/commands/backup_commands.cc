// backup create, and restore.
#include <fmt/format.h>

#include <memory>
#include <string>

#include "archive/catalog.h"
#include "base/text_input.h"
#include "base/timestamp.h"
#include "cmd/kvctl/backup/backup_call.h"
#include "cmd/kvctl/cli/app.h"
#include "cmd/kvctl/cli/option_values.h"
#include "cmd/kvctl/output/json.h"
#include "cmd/kvctl/output/text.h"

namespace flotilla::kvctl {
namespace {

struct BackupFlags {
  std::string location;
  std::optional<std::string> key_file;
  bool full = false;
  bool quick = false;
  bool replace = false;
  std::uint64_t rate = 128 << 20;
  std::string every;
  std::string into;
  bool ignore_placement = false;
  bool lost = false;
  bool users = false;
};

void PrintBackupResult(Session& session, const v1::BackupProgress& result, bool restore) {
  if (session.FormatFor(false) == Format::kJson) {
    JsonObject json;
    json.Number64("job", result.job_id())
        .Number64("timestamp", result.timestamp())
        .Number64("rows", result.rows())
        .Number64("bytes", result.bytes());
    if (!restore)
      json.Number64("stored_bytes", result.stored_bytes())
          .Bool("incremental", result.incremental());
    session.PrintLine(json.str());
  } else if (session.ForPeople()) {
    session.PrintLine(fmt::format("{} {}: {} rows, {}",
                                  restore                ? "restored to"
                                  : result.incremental() ? "incremental backup at"
                                                         : "full backup at",
                                  archive::DescribeTime(Timestamp(result.timestamp())),
                                  result.rows(),
                                  HumanBytes(restore ? result.bytes() : result.stored_bytes())));
  } else {
    session.PrintLine(std::to_string(result.timestamp()));
  }
  std::fflush(nullptr);
}

void RunBackupJob(Session& session, const BackupFlags& flags,
                  const v1::BackupClientMessage& request) {
  const bool restore = request.has_restore();
  const StatusOr<std::unique_ptr<Location>> location =
      Location::Open(flags.location, flags.key_file, /*for_nodes=*/true);
  if (!location.ok()) {
    session.Fail(location.status());
    return;
  }
  std::uint64_t job = 0;
  const Status ended =
      RunBackupCall(session, **location, request, [&](const v1::BackupProgress& progress) {
        if (progress.job_id() != 0) job = progress.job_id();
        if (progress.complete() || !progress.notice().empty()) session.Progress("");
        if (!progress.notice().empty()) session.Note(Escape(progress.notice()));
        if (progress.complete() && flags.users && session.ForPeople()) {
          return session.PrintLine("restored the users and roles of " +
                                   archive::DescribeTime(Timestamp(progress.timestamp())));
        }
        if (progress.complete()) return PrintBackupResult(session, progress, restore);
        session.Progress(fmt::format(
            "{} rows, {}; {}", progress.rows(), HumanBytes(progress.bytes()),
            restore ? fmt::format("{} %", 100 * progress.done() /
                                              std::max<std::uint64_t>(progress.total(), 1))
                    : fmt::format("{} of {} shards", progress.done(), progress.total())));
      });
  session.Progress("");
  const Reason reason = ReasonOf(ended);
  if (ended.ok()) {
    if (request.create().has_every()) {
      session.Note(fmt::format(
          "the cluster continues this backup as job {0}; `kvctl job cancel {0}` ends it", job));
    }
  } else if (restore && job != 0 && reason != Reason::kCancelled &&
             reason != Reason::kKeyspaceExists) {
    session.Fail(ended,
                 fmt::format("the keyspaces stay hidden: run the command again to resume, or "
                             "undo the restore with `kvctl job cancel {}`",
                             job));
  } else if (reason == Reason::kKeyspaceExists) {
    session.Fail(ended, "see `kvctl restore --help`");
  } else {
    session.Fail(ended);
  }
}

Status CreateBackup(Session& session, const BackupFlags& flags) {
  if (session.flags.at != 0) {
    return Error(Reason::kBadRequest, "a backup is taken at the present time: leave out --at");
  }
  v1::BackupClientMessage request;
  v1::CreateBackup& create = *request.mutable_create();
  for (const std::string& name : SplitCommaList(session.flags.keyspace)) create.add_keyspaces(name);
  create.set_full(flags.full);
  create.set_quick(flags.quick);
  create.set_bytes_per_second(flags.rate);
  if (!flags.every.empty()) {
    ASSIGN_OR_RETURN(const Duration every, DurationOption("--every", flags.every));
    create.mutable_every()->set_seconds(every / std::chrono::seconds(1));
    create.mutable_every()->set_nanos(
        static_cast<std::int32_t>((every % std::chrono::seconds(1)).count()));
  }
  RunBackupJob(session, flags, request);
  return absl::OkStatus();
}

}  // namespace

void AddBackupCommands(CLI::App& app, Session& session) {
  CLI::App* backup = AddCommand(
      app, "backup",
      "Create, list, verify and prune backups.\n\nA location is a directory on this machine, or "
      "s3://BUCKET/PREFIX. S3 takes its endpoint, region and credentials from the usual AWS_* "
      "variables. Only `create` needs a cluster.",
      {{"", "kvctl backup create backups"}});
  backup->require_subcommand(1);
  auto flags = std::make_shared<BackupFlags>();
  CLI::App* create = AddCommand(
      *backup, "create",
      "Back up the cluster at one timestamp, and print that.\n\nThe first backup in a location is "
      "full, and later ones store only the changes. --keyspace takes a comma-separated list; the "
      "default is all keyspaces. After an interruption, the same command resumes.",
      {{"", "kvctl backup create backups"},
       {"Back up one keyspace, without throttling.",
        "kvctl backup create some --keyspace default --rate 0"}});
  create->add_option("DEST", flags->location, "A directory, or s3://BUCKET/PREFIX.")->required();
  create->add_flag("--full", flags->full, "Store everything, not only the changes.");
  create->add_flag(
      "--quick", flags->quick,
      "Read only a sample of the earlier backups that this one builds on, instead of every byte.");
  AddOption(*create, "--rate SIZE", flags->rate,
            "Maximum bytes per second for the whole cluster, before compression. Busy nodes slow "
            "the backup further. 0 turns both off.")
      ->type_name("SIZE")
      ->default_str("128MiB")
      ->transform(SizeValue);
  AddOption(*create, "--every DURATION", flags->every,
            "Repeat with this period. With S3 the cluster goes on by itself; with a directory, "
            "kvctl keeps running.");
  AddOption(*create, "--key-file PATH", flags->key_file, kKeyFileHelp)
      ->check(CLI::ExistingFile.description(""));
  create->callback([flags, &session] {
    if (const Status done = CreateBackup(session, *flags); !done.ok()) session.Fail(done);
  });
  AddArchiveCommands(*backup, session);

  CLI::App* restore = AddCommand(
      app, "restore",
      "Restore keyspaces from a backup, and print the restored timestamp.\n\nIt restores all "
      "keyspaces, or the one of --keyspace, to the newest backup or to the time of --at. Without "
      "--replace they must "
      "not exist, except for an empty `default`, and stay hidden until all are complete. After an "
      "interruption, the same command resumes.",
      {{"Restore a keyspace beside the live one.",
        "kvctl backup create backups\nkvctl restore backups --keyspace default --into before"}});
  restore->add_option("SRC", flags->location, "A directory, or s3://BUCKET/PREFIX.")->required();
  AddOption(*restore, "--into NAME", flags->into,
            "Restore the keyspace of --keyspace under this name.");
  restore->add_flag("--ignore-placement", flags->ignore_placement,
                    "Drop the node labels that the keyspaces require.");
  restore->add_flag(
      "--lost", flags->lost,
      "Fill only the ranges that `kvctl recover` found without a survivor, in the live keyspaces.");
  restore->add_flag("--replace", flags->replace,
                    "Swap each keyspace for the live one of its name, while clients run. `kvctl "
                    "keyspace undrop --replace` undoes that.");
  restore->add_flag("--users", flags->users,
                    "Restore no keyspace, but the users and roles that the cluster lacks.");
  AddOption(*restore, "--key-file PATH", flags->key_file, kKeyFileHelp)
      ->check(CLI::ExistingFile.description(""));
  restore->callback([flags, &session] {
    v1::BackupClientMessage request;
    v1::RestoreBackup& message = *request.mutable_restore();
    message.set_keyspace(session.flags.keyspace);
    message.set_into(flags->into);
    message.set_timestamp(session.flags.at);
    message.set_ignore_placement(flags->ignore_placement);
    message.set_replace(flags->replace);
    message.set_lost(flags->lost);
    message.set_users(flags->users);
    RunBackupJob(session, *flags, request);
  });
}

}  // namespace flotilla::kvctl
