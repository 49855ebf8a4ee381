#include "server/diagnostics/examination.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "absl/strings/escaping.h"
#include "base/timestamp.h"
#include "node/health/rules.h"

namespace flotilla::diagnostics {

Examination::Examination(const v1::ClusterSnapshot& snapshot) : snapshot_(snapshot) {
  for (const v1::MemberSnapshot& member : snapshot.members())
    members_[member.node().node_id()] = &member;
}

bool Examination::IsUp(std::uint64_t node) const {
  const auto member = members_.find(node);
  return member != members_.end() &&
         (member->second->has_report() || member->second->older_release());
}

int Examination::SpareVoters(const Voters& voters) const {
  const auto up = std::count_if(voters.begin(), voters.end(),
                                [this](std::uint64_t node) { return IsUp(node); });
  return health::SpareVoters(voters.size(), up);
}

std::vector<health::KeyspaceShortage> Examination::Shortages() const {
  std::vector<health::LiveNode> live;
  for (const auto& [id, member] : members_) {
    if (IsUp(id)) live.push_back({&member->node(), member->report().stored_bytes()});
  }
  return health::FindShortages(health::PointersTo(snapshot_.keyspaces()),
                               health::PointersTo(snapshot_.shards()), live);
}

std::string Examination::NameOf(std::uint64_t node) const {
  const auto member = members_.find(node);
  if (member == members_.end() || member->second->node().address().empty())
    return fmt::format("n{}", node);
  return fmt::format("n{} ({})", node, member->second->node().address());
}

double Examination::AgeSeconds(std::uint64_t timestamp) const {
  const auto ms = static_cast<std::int64_t>(MillisecondsOf(Timestamp(timestamp)));
  return static_cast<double>(snapshot_.cluster_time_ms() - ms) / 1000;
}

void Examination::Report(Draft draft) {
  constexpr std::size_t kEvidenceMax = 8;
  if (draft.evidence.empty()) return;
  if (const std::size_t lines = draft.evidence.size(); lines > kEvidenceMax) {
    draft.evidence.resize(kEvidenceMax);
    draft.evidence.back() = fmt::format("and {} more", lines - kEvidenceMax + 1);
  }
  v1::Finding& finding = findings_.emplace(draft.severity, v1::Finding())->second;
  finding.set_rule(draft.rule);
  finding.set_severity(draft.severity);
  finding.set_summary(std::move(draft.summary));
  for (std::string& line : draft.evidence) finding.add_evidence(std::move(line));
  finding.set_advice(std::move(draft.advice));
  finding.set_command(std::move(draft.command));
}

std::vector<v1::Finding> Examination::TakeFindings() {
  std::vector<v1::Finding> all;
  all.reserve(findings_.size());
  for (auto& [severity, finding] : std::exchange(findings_, {})) all.push_back(std::move(finding));
  return all;
}

std::string BytesText(std::uint64_t bytes) {
  const double mebibytes = static_cast<double>(bytes) / (1 << 20);
  return mebibytes < 1024 ? fmt::format("{:.1f} MiB", mebibytes)
                          : fmt::format("{:.1f} GiB", mebibytes / 1024);
}

std::string SecondsText(double seconds) {
  if (seconds < 1) return fmt::format("{:.0f} ms", seconds * 1000);
  if (seconds < 10) return fmt::format("{:.2g} s", seconds);
  if (seconds < 120) return fmt::format("{:.0f} s", seconds);
  if (seconds < 2 * 3600) return fmt::format("{:.0f} minutes", seconds / 60);
  if (seconds < 2 * 86'400) return fmt::format("{:.0f} hours", seconds / 3600);
  return fmt::format("{:.0f} days", seconds / 86'400);
}

std::string Counted(std::int64_t count, std::string_view noun) {
  return fmt::format("{} {}{}", count, noun, count == 1 ? "" : "s");
}

std::string KeyText(std::string_view keyspace, const std::string& key) {
  constexpr std::size_t kQuotedBytesMax = 80;
  if (key.empty()) return fmt::format("a key in keyspace {}", keyspace);
  return fmt::format("key \"{}\"{} in keyspace {}",
                     absl::CHexEscape(key.substr(0, kQuotedBytesMax)),
                     key.size() > kQuotedBytesMax ? "..." : "", keyspace);
}

}  // namespace flotilla::diagnostics
