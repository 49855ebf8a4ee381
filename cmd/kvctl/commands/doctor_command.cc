// doctor.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <memory>
#include <optional>

#include "cmd/kvctl/cli/app.h"
#include "cmd/kvctl/cluster/asking.h"
#include "cmd/kvctl/cluster/diagnosis.h"
#include "cmd/kvctl/cluster/names.h"
#include "cmd/kvctl/output/json.h"
#include "cmd/kvctl/output/text.h"

namespace flotilla::kvctl {
namespace {

std::string SeverityOf(const v1::Finding& finding) {
  return Lower(v1::Finding::Severity_Name(finding.severity()), "SEVERITY_");
}

std::string DiagnosisJson(const v1::DiagnoseResponse& diagnosis) {
  JsonArray findings;
  for (const v1::Finding& finding : diagnosis.findings()) {
    JsonArray evidence;
    for (const std::string& line : finding.evidence()) evidence.Add(JsonString(line));
    findings.Add(JsonObject()
                     .Text("rule", finding.rule())
                     .Text("severity", SeverityOf(finding))
                     .Text("summary", finding.summary())
                     .Raw("evidence", evidence.str())
                     .Text("advice", finding.advice())
                     .Text("command", finding.command())
                     .str());
  }
  JsonArray notes;
  for (const std::string& note : diagnosis.notes()) notes.Add(JsonString(note));
  return JsonObject()
      .Bool("healthy", diagnosis.findings().empty())
      .Number("tolerated_failures", diagnosis.tolerated_failures())
      .Raw("findings", findings.str())
      .Raw("notes", notes.str())
      .str();
}

// The node has escaped the keys, but the error of a job may quote any text.
std::string OnOneLine(const std::string& text) {
  return IsPrintable(text) && !text.contains('\n') ? text : Escape(text);
}

void PrintFinding(Session& session, const v1::Finding& finding) {
  std::string severity = SeverityOf(finding);
  if (session.Color())
    severity =
        fmt::format("\033[1;{}m{}\033[0m",
                    finding.severity() == v1::Finding::SEVERITY_CRITICAL ? 31 : 33, severity);
  session.PrintLine(
      fmt::format("{}: {} [{}]", severity, OnOneLine(finding.summary()), finding.rule()));
  for (const std::string& line : finding.evidence()) session.PrintLine("  - " + OnOneLine(line));
  session.PrintLine(fmt::format("  {}\n  next: {}\n", finding.advice(), finding.command()));
}

std::string VerdictLine(const v1::DiagnoseResponse& diagnosis) {
  const int count = diagnosis.findings_size();
  const int spare = diagnosis.tolerated_failures();
  const std::string found =
      count == 0 ? "healthy" : fmt::format("{} finding{}", count, count == 1 ? "" : "s");
  if (spare < 0) return found + "; a quorum is lost";
  if (spare == 0) return found + "; the next failure of a node can cause an outage";
  return fmt::format("{}; {} more node{} may fail", found, spare, spare == 1 ? "" : "s");
}

// A node diagnoses only its own cluster, so it cannot see this fault.
void CheckEndpoints(Session& session, v1::DiagnoseResponse& diagnosis) {
  if (session.flags.endpoints.size() < 2) return;
  const StatusOr<ClusterView> view = AskEveryNode(session);
  if (!view.ok() || view->clusters.size() < 2) return;
  v1::Finding& finding = *diagnosis.add_findings();
  finding.set_rule("different_clusters");
  finding.set_severity(v1::Finding::SEVERITY_CRITICAL);
  finding.set_summary("the endpoints belong to different clusters");
  for (const auto& [cluster, addresses] : view->clusters) {
    finding.add_evidence(fmt::format("cluster {}: {}", cluster, fmt::join(addresses, ", ")));
  }
  finding.set_advice(
      "Clients with these endpoints may use either cluster, and this report covers only one. "
      "Correct the endpoints, or stop the node that has started a cluster of its own.");
  finding.set_command("kvctl status");
  auto& findings = *diagnosis.mutable_findings();
  std::rotate(findings.begin(), findings.end() - 1, findings.end());
}

Status RunDoctor(Session& session, const std::optional<std::string>& backup_age) {
  if (session.flags.keyspace_given) session.Warn("the doctor checks all keyspaces, not only one");
  v1::DiagnoseRequest request;
  if (backup_age) {
    ASSIGN_OR_RETURN(const Duration age, DurationOption("--backup-age", *backup_age));
    if (age < std::chrono::seconds(1))
      return Error(Reason::kBadRequest, "--backup-age must be at least 1s");
    request.set_backup_age_max_seconds(static_cast<std::uint64_t>(age / std::chrono::seconds(1)));
  }
  ASSIGN_OR_RETURN(v1::DiagnoseResponse diagnosis,
                   FetchDiagnosis(session, session.flags.endpoints, request));
  CheckEndpoints(session, diagnosis);
  if (session.FormatFor(true) == Format::kJson) {
    session.PrintLine(DiagnosisJson(diagnosis));
  } else {
    for (const v1::Finding& finding : diagnosis.findings()) PrintFinding(session, finding);
    for (const std::string& note : diagnosis.notes()) session.PrintLine("note: " + OnOneLine(note));
    session.PrintLine(VerdictLine(diagnosis));
  }
  if (!diagnosis.findings().empty()) session.exit_code = kUnhealthy;
  return absl::OkStatus();
}

}  // namespace

void AddDoctorCommand(CLI::App& app, Session& session) {
  const auto backup_age = std::make_shared<std::optional<std::string>>();
  CLI::App* const command = AddCommand(
      app, "doctor",
      "Find out what is wrong with the cluster, and what to do next.\n\n"
      "It checks nodes, links, quorums, disks, clocks, certificates, hot keys, locks, "
      "transactions, jobs, backups and upgrades. Each finding comes with its evidence and a "
      "command, worst first. It changes nothing and needs no quorum.\n\n"
      "The exit code is 9 if there is a finding.",
      {{"", "kvctl doctor"}, {"Get the findings for a script.", "kvctl doctor -o json"}});
  AddOptionalText(*command, "--backup-age", *backup_age,
                  "Also expect a complete backup that is younger than this, such as 24h.")
      ->option_text("DURATION");
  command->callback([backup_age, &session] {
    if (const Status status = RunDoctor(session, *backup_age); !status.ok()) session.Fail(status);
  });
}

}  // namespace flotilla::kvctl
