// The rules about work that is left: jobs, backups, lost writes and upgrades.
#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <set>
#include <utility>

#include "base/text_input.h"
#include "node/health/rules.h"
#include "server/diagnostics/examination.h"
#include "shard/api/leases.h"

namespace flotilla::diagnostics {
namespace {

constexpr double kJobStallSeconds = 600;
constexpr double kJobWithoutNodeSeconds = 10;
constexpr double kDrainStallSeconds = 30;

bool IsActive(const v1::Job& job) {
  return job.state() == v1::JOB_STATE_RUNNING || job.state() == v1::JOB_STATE_CANCELLING;
}

std::string JobText(const v1::Job& job) {
  const std::string kind = ToLowerAscii(v1::JobKind_Name(job.kind()));
  std::string text = fmt::format("job {} ({}", job.job_id(),
                                 kind.substr(std::min(kind.size(), sizeof("job_kind"))));
  if (job.group_id() != 0) text += fmt::format(" of shard {}", job.group_id());
  if (job.from_node_id() != 0)
    text += fmt::format(" {} n{}", job.group_id() != 0 ? "from" : "of", job.from_node_id());
  if (job.to_node_id() != 0) text += fmt::format(" to n{}", job.to_node_id());
  return text + ")";
}

// A merge needs every voter, and other jobs need a quorum.
std::set<std::uint64_t> MissingNodes(const Examination& exam, const v1::Job& job) {
  std::set<std::uint64_t> needed{job.to_node_id()};
  for (const v1::Shard& shard : exam.snapshot().shards()) {
    if (shard.group_id() != job.group_id() && shard.group_id() != job.other_group_id()) continue;
    if (job.kind() == v1::JOB_KIND_MERGE || exam.SpareVoters(shard.voters()) < 0)
      needed.insert(shard.voters().begin(), shard.voters().end());
  }
  std::erase_if(needed, [&](std::uint64_t node) { return node == 0 || exam.IsUp(node); });
  return needed;
}

// A drain advances by moves, which are judged by themselves.
void CheckDrain(Examination& exam, const v1::Job& drain) {
  double idle = exam.AgeSeconds(drain.updated());
  for (const v1::Job& move : exam.snapshot().jobs()) {
    if (move.kind() != v1::JOB_KIND_MOVE || move.from_node_id() != drain.from_node_id()) continue;
    if (IsActive(move)) return;
    if (move.state() == v1::JOB_STATE_DONE) idle = std::min(idle, exam.AgeSeconds(move.updated()));
  }
  if (idle < kDrainStallSeconds) return;
  exam.Report({.rule = "job_stuck",
               .summary = JobText(drain) + " is stuck",
               .evidence = {fmt::format("no replica has left {} for {}",
                                        exam.NameOf(drain.from_node_id()), SecondsText(idle)),
                            "its step is: " + drain.step()},
               .advice = "Usually no other node can take the replicas. The plan says why; add a "
                         "node, or undo the drain.",
               .command = fmt::format("kvctl node drain {} --dry-run", drain.from_node_id())});
}

void CheckJob(Examination& exam, const v1::Job& job) {
  const std::set<std::uint64_t> missing = MissingNodes(exam, job);
  // Failed attempts may keep changing the step.
  const double age = exam.AgeSeconds(missing.empty() ? job.updated() : job.created());
  if (age < (missing.empty() ? kJobStallSeconds : kJobWithoutNodeSeconds)) return;
  std::vector<std::string> evidence{
      fmt::format("it {} {} ago", missing.empty() ? "last advanced" : "began", SecondsText(age))};
  if (!job.step().empty()) evidence.push_back("its step is: " + job.step());
  evidence.reserve(evidence.size() + missing.size());
  for (const std::uint64_t node : missing)
    evidence.push_back(fmt::format("it needs {}, which does not respond", exam.NameOf(node)));
  const bool running = job.state() == v1::JOB_STATE_RUNNING;
  exam.Report(
      {.rule = "job_stuck",
       .summary = JobText(job) + " is stuck",
       .evidence = std::move(evidence),
       .advice = running ? "Repair what it waits for, or cancel it, which undoes its work."
                         : "It is being cancelled. Repair what it waits for.",
       .command = running ? fmt::format("kvctl job cancel {}", job.job_id()) : "kvctl job list"});
}

double BackupAge(const Examination& exam, const v1::BackupSummary& backup) {
  return static_cast<double>(exam.snapshot().cluster_time_ms() - backup.time_ms()) / 1000;
}

void CheckContinuousBackup(Examination& exam, const v1::Job& job, const v1::BackupSummary& backup) {
  const double age = BackupAge(exam, backup);
  if (!health::IsBackupStale(age, backup.period_seconds())) return;
  exam.Report({.rule = "backup_stale",
               .summary = fmt::format("the continuous backup of job {} is {} behind", job.job_id(),
                                      SecondsText(age)),
               .evidence = {"it should complete one every " + SecondsText(backup.period_seconds()),
                            "its step is: " + job.step()},
               .advice = "Check that its location is reachable and, for a directory, that its "
                         "kvctl still runs. Repeat `kvctl backup create --every` to resume it.",
               .command = "kvctl job list"});
}

using BackupsByJob = std::map<std::uint64_t, const v1::BackupSummary*>;

void CheckLastBackup(Examination& exam, const BackupsByJob& backups) {
  std::uint64_t last_success = 0;
  const v1::Job* failed = nullptr;
  for (const v1::Job& job : exam.snapshot().jobs()) {
    const auto backup = backups.find(job.job_id());
    if (job.kind() != v1::JOB_KIND_BACKUP || backup == backups.end()) continue;
    if (job.state() == v1::JOB_STATE_FAILED && failed == nullptr) failed = &job;
    const bool has_completed =
        job.state() == v1::JOB_STATE_DONE || backup->second->period_seconds() > 0;
    if (!has_completed || backup->second->time_ms() == 0) continue;
    last_success = std::max(last_success, job.updated());
  }
  if (failed != nullptr && failed->updated() >= last_success) {
    exam.Report(
        {.rule = "backup_failed",
         .summary = "the last backup failed",
         .evidence = {fmt::format("job {} ended {} ago: {}", failed->job_id(),
                                  SecondsText(std::max(exam.AgeSeconds(failed->updated()), 0.0)),
                                  failed->error())},
         .advice = "Repair the cause, and repeat its `kvctl backup create`.",
         .command = "kvctl job list --all"});
  }
}

void CheckBackupAges(Examination& exam, double age_max) {
  if (age_max == 0) return;
  std::vector<std::string> evidence;
  for (const v1::Keyspace& keyspace : exam.snapshot().keyspaces()) {
    if (keyspace.dropping() || keyspace.restoring() || keyspace.name() == kLeaseKeyspaceName)
      continue;
    if (keyspace.last_backup_timestamp() == 0) {
      evidence.push_back(fmt::format("keyspace {} has no complete backup", keyspace.name()));
    } else if (const double age = exam.AgeSeconds(keyspace.last_backup_timestamp());
               age > age_max) {
      evidence.push_back(fmt::format("the newest complete backup of keyspace {} is {} old",
                                     keyspace.name(), SecondsText(age)));
    }
  }
  exam.Report({.rule = "backup_stale",
               .summary = "the cluster knows of no backup from the last " + SecondsText(age_max),
               .evidence = std::move(evidence),
               .advice = "Take one. With --every, it repeats.",
               .command = "kvctl backup create --help"});
}

void CheckLostRanges(Examination& exam) {
  for (const v1::Keyspace& keyspace : exam.snapshot().keyspaces()) {
    if (keyspace.lost_ranges() == 0) continue;
    exam.Report(
        {.rule = "ranges_lost",
         .severity = kCritical,
         .summary = fmt::format("keyspace {} has lost ranges that are not filled", keyspace.name()),
         .evidence = {fmt::format(
             "a recovery found no survivor for {} of its ranges, and reads there find no keys",
             keyspace.lost_ranges())},
         .advice = fmt::format("Fill them with `kvctl restore SRC --lost`. Without a backup, run "
                               "`kvctl keyspace alter {} --accept-loss`.",
                               keyspace.name()),
         .command = "kvctl restore --help"});
  }
}

void CheckLostWrites(Examination& exam) {
  std::vector<std::string> evidence;
  for (const v1::MemberSnapshot& member : exam.snapshot().members()) {
    if (member.report().lost_writes() == 0) continue;
    evidence.push_back(fmt::format("{} has saved {} of them", exam.NameOf(member.node().node_id()),
                                   member.report().lost_writes()));
  }
  exam.Report({.rule = "lost_writes",
               .summary = "asynchronous writes were lost in a failover",
               .evidence = std::move(evidence),
               .advice = "Review them, and then apply or discard them.",
               .command = "kvctl lost-writes list"});
}

void CheckUpgrade(Examination& exam) {
  const std::uint32_t active = exam.snapshot().cluster_version();
  std::uint32_t target = active;
  for (const v1::MemberSnapshot& member : exam.snapshot().members())
    target = std::max(target, member.report().max_cluster_version());
  std::vector<std::string> evidence;
  bool ready = true;
  if (target > active)
    evidence.push_back(fmt::format("the cluster version is {}, and the newest binary supports {}",
                                   active, target));
  for (const v1::MemberSnapshot& member : exam.snapshot().members()) {
    if (member.report().max_cluster_version() == target) continue;
    ready = false;
    if (!exam.IsUp(member.node().node_id())) continue;
    evidence.push_back(fmt::format("{} runs an older release{}",
                                   exam.NameOf(member.node().node_id()),
                                   member.older_release() ? ", and was not examined" : ""));
  }
  exam.Report({.rule = "upgrade_unfinalized",
               .severity = kNotice,
               .summary = "an upgrade is not finalized",
               .evidence = std::move(evidence),
               .advice = ready ? "New features stay off until you finalize. After that, no node "
                                 "can go back to the old release."
                               : "Start all nodes with the new release, and then finalize.",
               .command = ready ? "kvctl upgrade finalize" : "kvctl upgrade status"});
}

}  // namespace

void CheckMaintenance(Examination& exam, std::uint64_t backup_age_max_seconds) {
  BackupsByJob backups;
  for (const v1::BackupSummary& backup : exam.snapshot().backups())
    backups[backup.job_id()] = &backup;
  for (const v1::Job& job : exam.snapshot().jobs()) {
    if (!IsActive(job)) continue;
    const auto backup = backups.find(job.job_id());
    if (backup != backups.end() && backup->second->period_seconds() > 0 &&
        backup->second->time_ms() != 0) {
      CheckContinuousBackup(exam, job, *backup->second);
    } else if (job.kind() == v1::JOB_KIND_DRAIN) {
      CheckDrain(exam, job);
    } else {
      CheckJob(exam, job);
    }
  }
  CheckLastBackup(exam, backups);
  CheckLostRanges(exam);
  CheckBackupAges(exam, static_cast<double>(backup_age_max_seconds));
  CheckLostWrites(exam);
  CheckUpgrade(exam);
}

}  // namespace flotilla::diagnostics
