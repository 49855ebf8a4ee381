// The rules about the nodes' disks, clocks and certificates.
#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <utility>

#include "node/health/rules.h"
#include "server/diagnostics/examination.h"

namespace flotilla::diagnostics {
namespace {

constexpr std::uint32_t kJudgedSyncsMin = 3;
constexpr double kClockSkewSecondsMax = 1;
constexpr double kCertificateWarningSeconds = health::kCertificateWarningDays * 86'400;

std::string DrainCommand(const Examination& exam, std::uint64_t node) {
  return exam.snapshot().members_size() == 1 ? "kvctl status"
                                             : fmt::format("kvctl node drain {} --dry-run", node);
}

void CheckDiskSpace(Examination& exam, std::uint64_t id, const v1::NodeSnapshot& node) {
  if (node.disk_total_bytes() == 0 ||
      !health::IsDiskLow(node.disk_free_bytes(), node.disk_reserve_bytes()))
    return;
  const bool full = health::IsDiskFull(node.disk_free_bytes(), node.disk_reserve_bytes());
  exam.Report(
      {.rule = full ? "disk_full" : "disk_low",
       .severity = full ? kCritical : kWarning,
       .summary =
           fmt::format("the disk of {} is {}", exam.NameOf(id), full ? "full" : "nearly full"),
       .evidence = {fmt::format(
                        "{} is free; below {}, the node gives up its leaderships or refuses writes",
                        BytesText(node.disk_free_bytes()), BytesText(node.disk_reserve_bytes())),
                    fmt::format("its replicas take {}", BytesText(node.stored_bytes()))},
       .advice =
           "Free space on that disk, enlarge it, or add nodes. See how much old versions take.",
       .command = "kvctl vacuum status"});
}

void CheckDiskSpeed(Examination& exam, std::uint64_t id, const v1::NodeSnapshot& node) {
  std::vector<std::string> evidence;
  if (node.state() == v1::NODE_STATE_SLOW_DISK) {
    evidence.emplace_back(
        "a write of its log has exceeded --slow-disk-after, so it gives up its leaderships");
  }
  if (node.syncs() >= kJudgedSyncsMin && node.sync_seconds() > health::kSlowSyncSeconds) {
    evidence.push_back(fmt::format("its {} log syncs of the last 10 s took {} on average",
                                   node.syncs(), SecondsText(node.sync_seconds())));
  }
  exam.Report(
      {.rule = "disk_slow",
       .summary = fmt::format("the disk of {} is slow", exam.NameOf(id)),
       .evidence = std::move(evidence),
       .advice = "Check the device and what else uses it. If it is failing, drain the node.",
       .command = DrainCommand(exam, id)});
  if (node.write_stalled_replicas() == 0) return;
  exam.Report(
      {.rule = "write_stall",
       .summary = fmt::format("compaction on {} does not keep up with the writes", exam.NameOf(id)),
       .evidence = {fmt::format("RocksDB delays the writes of {}",
                                Counted(node.write_stalled_replicas(), "replica"))},
       .advice = "Write more slowly, raise --compaction-rate, or add nodes. See which shards get "
                 "the writes.",
       .command = "kvctl shard list"});
}

double MedianClockOffset(const v1::ClusterSnapshot& snapshot) {
  std::vector<double> offsets;
  for (const v1::MemberSnapshot& member : snapshot.members()) {
    if (member.has_report()) offsets.push_back(member.clock_offset_seconds());
  }
  std::ranges::sort(offsets);
  return offsets.empty() ? 0 : offsets[(offsets.size() - 1) / 2];
}

void CheckClocks(Examination& exam) {
  const double median = MedianClockOffset(exam.snapshot());
  double median_error = 0;
  for (const v1::MemberSnapshot& member : exam.snapshot().members()) {
    if (member.clock_offset_seconds() == median)
      median_error = std::max(median_error, member.round_trip_seconds() / 2);
  }
  for (const v1::MemberSnapshot& member : exam.snapshot().members()) {
    const double skew = member.clock_offset_seconds() - median;
    const double error = median_error + member.round_trip_seconds() / 2;
    if (!member.has_report() || std::abs(skew) - error <= kClockSkewSecondsMax) continue;
    std::vector<std::string> evidence{fmt::format(
        "it differs from the median of the nodes' clocks by {:+.3f} s, give or take {:.3f} s", skew,
        error)};
    const double lead =
        static_cast<double>(exam.snapshot().cluster_time_ms() - exam.snapshot().time_ms()) / 1000 -
        median;
    if (lead > kClockSkewSecondsMax)
      evidence.push_back(fmt::format("cluster time is {} ahead of that median", SecondsText(lead)));
    exam.Report(
        {.rule = "clock_skew",
         .summary = fmt::format("the clock of {} is {} {}", exam.NameOf(member.node().node_id()),
                                SecondsText(std::abs(skew)), skew > 0 ? "ahead" : "behind"),
         .evidence = std::move(evidence),
         .advice = "Data stays consistent, but keys may expire early or late. Repair NTP on that "
                   "host, which needs no restart of kvd, and check again.",
         .command = "kvctl doctor"});
  }
}

void CheckCertificates(Examination& exam) {
  const double now =
      static_cast<double>(exam.snapshot().time_ms()) / 1000 + MedianClockOffset(exam.snapshot());
  double least = kCertificateWarningSeconds;
  std::vector<std::string> evidence;
  for (const v1::MemberSnapshot& member : exam.snapshot().members()) {
    const std::int64_t expiry = member.report().certificate_expiry_seconds();
    const double left = static_cast<double>(expiry) - now;
    if (expiry == 0 || left >= kCertificateWarningSeconds) continue;
    least = std::min(least, left);
    evidence.push_back(fmt::format(
        "the certificate of {}, or its authority, {}", exam.NameOf(member.node().node_id()),
        left > 0 ? "expires in " + SecondsText(left) : "expired " + SecondsText(-left) + " ago"));
  }
  exam.Report({.rule = "certificate_expiring",
               .severity = least > 0 ? kWarning : kCritical,
               .summary = least > 0 ? "a TLS certificate expires in " + SecondsText(least)
                                    : "a TLS certificate has expired",
               .evidence = std::move(evidence),
               .advice = "New connections fail from then on. Replace the files; the nodes read "
                         "them without a restart.",
               .command = "kvctl cert create --help"});
}

void CheckAnonymousTls(Examination& exam) {
  std::vector<std::string> evidence;
  for (const v1::MemberSnapshot& member : exam.snapshot().members()) {
    if (!member.report().admits_anonymous_tls()) continue;
    evidence.push_back(exam.NameOf(member.node().node_id()) +
                       " admits clients without a certificate");
  }
  exam.Report({.rule = "anonymous_access",
               .summary = "TLS is on, but any client has full access",
               .evidence = std::move(evidence),
               .advice = "Restart the nodes with --tls-client-auth require, or create users and "
                         "turn authentication on.",
               .command = "kvctl auth enable --help"});
}

}  // namespace

void CheckHosts(Examination& exam) {
  for (const v1::MemberSnapshot& member : exam.snapshot().members()) {
    CheckDiskSpace(exam, member.node().node_id(), member.report());
    CheckDiskSpeed(exam, member.node().node_id(), member.report());
  }
  CheckClocks(exam);
  CheckCertificates(exam);
  CheckAnonymousTls(exam);
}

}  // namespace flotilla::diagnostics
