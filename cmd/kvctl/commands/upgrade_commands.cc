// upgrade status|finalize.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <memory>
#include <string>
#include <vector>

#include "cmd/kvctl/cli/app.h"
#include "cmd/kvctl/output/json.h"
#include "cmd/kvctl/output/table.h"

namespace flotilla::kvctl {
namespace {

// Nodes of release 0.1.0 do not know the upgrade calls, so each endpoint is tried in turn.
template <class Request>
StatusOr<v1::UpgradeStatus> AskUpgradedNode(
    Session& session,
    grpc::Status (v1::Cluster::Stub::*method)(grpc::ClientContext*, const Request&,
                                              v1::UpgradeStatus*)) {
  ASSIGN_OR_RETURN(const Duration timeout, session.Timeout());
  ASSIGN_OR_RETURN(auto* const regular, session.Admin());
  std::vector<std::string> endpoints = regular->endpoints();
  StatusOr<v1::UpgradeStatus> status = regular->Cluster(method, Request());
  if (ReasonOf(status.status()) != Reason::kUnimplemented) return status;
  while (endpoints.size() > 1) {
    endpoints.erase(endpoints.begin());
    status = regular->With(endpoints, timeout).Cluster(method, Request());
    if (ReasonOf(status.status()) == Reason::kUnreachable) break;
    if (ReasonOf(status.status()) != Reason::kUnimplemented) return status;
  }
  return Error(Reason::kUnimplemented,
               "the endpoints that respond run release 0.1.0, so the cluster is at version 1: "
               "upgrade a node first, and name it in --endpoints");
}

bool CanFinalize(const v1::UpgradeStatus& status) {
  return status.blockers().empty() && status.target_version() > status.cluster_version();
}

std::string UpgradeJson(const v1::UpgradeStatus& status) {
  JsonArray nodes;
  for (const v1::NodeVersions& node : status.nodes()) {
    JsonObject json;
    json.Number64("id", node.node_id())
        .Text("address", node.address())
        .Bool("reachable", node.error().empty());
    if (node.error().empty()) {
      json.Text("binary_version", node.binary_version())
          .Number("min_cluster_version", node.min_cluster_version())
          .Number("max_cluster_version", node.max_cluster_version())
          .Number("data_version", node.data_version());
    } else {
      json.Text("error", node.error());
    }
    nodes.Add(json.str());
  }
  JsonArray blockers;
  for (const std::string& blocker : status.blockers()) blockers.Add(JsonString(blocker));
  return JsonObject()
      .Number("cluster_version", status.cluster_version())
      .Number("target_version", status.target_version())
      .Bool("can_finalize", CanFinalize(status))
      .Raw("blockers", blockers.str())
      .Raw("nodes", nodes.str())
      .str();
}

void PrintNodeVersions(Session& session, const v1::UpgradeStatus& status, Format format) {
  Table table({"node", "address", "release", "supports", "data version"});
  for (const v1::NodeVersions& node : status.nodes()) {
    std::vector<std::string> row = {
        fmt::format("{}{}", format == Format::kPlain ? "" : "n", node.node_id()), node.address(),
        "unreachable", "-", "-"};
    if (node.error().empty()) {
      row[2] = node.binary_version();
      row[3] = fmt::format("{}..{}", node.min_cluster_version(), node.max_cluster_version());
      row[4] = fmt::format("{}", node.data_version());
    }
    if (format == Format::kPlain) session.PrintLine(fmt::format("{}", fmt::join(row, "\t")));
    table.Add(row);
  }
  if (format != Format::kPlain) session.PrintLine(table.Render(session.Color()));
}

Status ShowUpgrade(Session& session) {
  ASSIGN_OR_RETURN(const v1::UpgradeStatus status,
                   AskUpgradedNode(session, &v1::Cluster::Stub::GetUpgradeStatus));
  const Format format = session.FormatFor(true);
  if (format == Format::kJson) {
    session.PrintLine(UpgradeJson(status));
    return absl::OkStatus();
  }
  PrintNodeVersions(session, status, format);
  session.PrintLine(fmt::format("cluster version {}", status.cluster_version()));
  for (const std::string& blocker : status.blockers()) session.PrintLine("blocked: " + blocker);
  if (CanFinalize(status)) {
    session.PrintLine(fmt::format("all nodes support version {}: run `kvctl upgrade finalize`",
                                  status.target_version()));
  }
  return absl::OkStatus();
}

Status FinalizeUpgrade(Session& session, bool dry_run) {
  ASSIGN_OR_RETURN(const v1::UpgradeStatus status,
                   dry_run ? AskUpgradedNode(session, &v1::Cluster::Stub::GetUpgradeStatus)
                           : AskUpgradedNode(session, &v1::Cluster::Stub::FinalizeUpgrade));
  if (!status.blockers().empty()) {
    return Error(Reason::kVersionMismatch,
                 fmt::format("the cluster would stay at version {}: {}", status.cluster_version(),
                             fmt::join(status.blockers(), "; ")));
  }
  if (session.FormatFor(false) == Format::kJson) {
    session.PrintLine(UpgradeJson(status));
  } else if (CanFinalize(status)) {
    session.PrintLine(fmt::format("would raise the cluster version from {} to {}",
                                  status.cluster_version(), status.target_version()));
  } else {
    session.PrintLine(fmt::format("cluster version {}", status.cluster_version()));
  }
  return absl::OkStatus();
}

}  // namespace

void AddUpgradeCommands(CLI::App& app, Session& session) {
  CLI::App* upgrade =
      AddCommand(app, "upgrade",
                 "Check or finalize a rolling upgrade.\n\nRestart the nodes with the new release "
                 "one at a time, then finalize the upgrade to raise the cluster version.",
                 {{"", "kvctl upgrade status"}});
  upgrade->require_subcommand(1);
  AddCommand(*upgrade, "status", "Show the cluster version and the release that each node runs.",
             {{"", "kvctl upgrade status -o table"}})
      ->callback([&session] {
        if (const Status shown = ShowUpgrade(session); !shown.ok()) session.Fail(shown);
      });
  auto dry_run = std::make_shared<bool>(false);
  CLI::App* finalize = AddCommand(
      *upgrade, "finalize",
      "Raise the cluster version once every node runs the new release.\n\nThis cannot be undone: "
      "afterwards no node can go back to a release that does not support the new version.",
      {{"Check first, then finalize.",
        "kvctl upgrade finalize --dry-run\nkvctl upgrade finalize"}});
  finalize->add_flag("--dry-run", *dry_run, "Check the nodes and change nothing.");
  finalize->callback([dry_run, &session] {
    if (const Status done = FinalizeUpgrade(session, *dry_run); !done.ok()) session.Fail(done);
  });
}

}  // namespace flotilla::kvctl
