// status.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <map>

#include "cmd/kvctl/cli/app.h"
#include "cmd/kvctl/cli/interrupt.h"
#include "cmd/kvctl/cluster/asking.h"
#include "cmd/kvctl/cluster/diagnosis.h"
#include "cmd/kvctl/cluster/health.h"
#include "cmd/kvctl/cluster/names.h"
#include "cmd/kvctl/cluster/replication.h"
#include "cmd/kvctl/cluster/shards.h"
#include "cmd/kvctl/output/json.h"
#include "cmd/kvctl/output/table.h"
#include "cmd/kvctl/output/text.h"

namespace flotilla::kvctl {
namespace {

std::string StateName(v1::NodeState state) {
  return Lower(v1::NodeState_Name(state), "NODE_STATE_");
}

std::string ToJson(const ClusterView& view) {
  JsonArray nodes;
  for (const StatusLine& line : view.lines) {
    JsonObject json;
    json.Number64("node_id", line.node_id)
        .Text("address", line.address)
        .Bool("reachable", line.reachable);
    if (!line.reachable) {
      nodes.Add(json.Text("error", line.error).str());
      continue;
    }
    json.Text("state", StateName(line.node.state()))
        .Text("version", line.node.version())
        .Text("http_address", line.node.http_address())
        .Number64("uptime_seconds", static_cast<std::uint64_t>(line.node.uptime().seconds()))
        .Number64("memory_bytes", line.node.memory_bytes())
        .Number64("log_live_bytes", line.node.log().live_bytes())
        .Number64("group_id", line.group.group_id())
        .Number64("leader_id", line.group.leader_id());
    AddPart(line, json);
    nodes.Add(json.str());
  }
  JsonArray problems;
  for (const std::string& problem : view.problems) problems.Add(JsonString(problem));
  JsonArray notes;
  for (const std::string& note : view.notes) notes.Add(JsonString(note));
  JsonArray backups;
  for (const auto& [keyspace, age] : view.backup_ages) {
    backups.Add(JsonObject().Text("keyspace", keyspace).Number64("age_seconds", age).str());
  }
  return JsonObject()
      .Bool("healthy", view.problems.empty())
      .Raw("problems", problems.str())
      .Number64("cluster_id", view.cluster_id)
      .Number64("leader_id", view.leader_id)
      .Number64("lost_writes", view.lost_writes)
      .Raw("notes", notes.str())
      .Raw("nodes", nodes.str())
      .Number("cluster_version", view.cluster_version)
      .Raw("backups", backups.str())
      .str();
}

std::string Painted(const Session& session, const char* code, const std::string& text) {
  return session.Color() ? fmt::format("\033[{}m{}\033[0m", code, text) : text;
}

std::string RoleIn(const Session& session, const StatusLine* part) {
  if (part == nullptr) return "-";
  const std::string role = RoleName(part->group.role());
  return part->group.role() == v1::ROLE_LEADER ? Painted(session, "32", role) : role;
}

std::string ToTable(const Session& session, const ClusterView& view) {
  Table table({"node", "address", "state", "directory", ">shards", ">leads", ">lag", "behind",
               ">keys", ">disk", ">log", "uptime"});
  for (const NodeSummary& node : NodesOf(view)) {
    const StatusLine& line = *node.first;
    const std::string name = line.node_id != 0 ? fmt::format("n{}", line.node_id) : "?";
    if (!line.reachable) {
      table.Add({name, line.address, Painted(session, "31", "unreachable"), "-", "-", "-", "-", "-",
                 "-", "-", "-", "-"});
      continue;
    }
    table.Add({name, line.address, StateName(line.node.state()), RoleIn(session, node.directory),
               fmt::format("{}", node.shards), fmt::format("{}", node.leads),
               node.slowest != nullptr ? fmt::format("{}", *node.slowest->lag) : "-",
               node.slowest != nullptr ? LagText(node.slowest->behind) : "-",
               fmt::format("~{}", node.keys_estimate), HumanBytes(node.disk_bytes),
               HumanBytes(line.node.log().live_bytes()),
               HumanSeconds(static_cast<std::uint64_t>(line.node.uptime().seconds()))});
  }
  return table.Render(session.Color());
}

std::string VersionsLine(const ClusterView& view) {
  std::map<std::string, std::vector<std::string>> nodes_by_binary;
  for (const NodeSummary& node : NodesOf(view)) {
    if (!node.first->reachable || node.first->node_id == 0) continue;
    nodes_by_binary[node.first->node.version()].push_back(fmt::format("n{}", node.first->node_id));
  }
  std::string line = fmt::format("cluster version {}", view.cluster_version);
  for (const auto& [binary, nodes] : nodes_by_binary) {
    line += fmt::format("; {} on {}", binary, fmt::join(nodes, ", "));
  }
  return line;
}

// The nodes' own reports leave out some faults that the doctor finds, such as a full disk.
Status AskTheDoctor(Session& session, ClusterView& view) {
  if (!view.problems.empty()) return absl::OkStatus();
  const auto diagnosis = FetchDiagnosis(session, RespondingMembers(view), {});
  // Releases before 0.9.0 have no doctor.
  if (ReasonOf(diagnosis.status()) == Reason::kVersionMismatch) return absl::OkStatus();
  RETURN_IF_ERROR(diagnosis.status());
  const auto now_ms = static_cast<std::uint64_t>(diagnosis->snapshot().cluster_time_ms());
  for (const v1::Keyspace& keyspace : diagnosis->snapshot().keyspaces()) {
    const std::uint64_t taken_ms = MillisecondsOf(Timestamp(keyspace.last_backup_timestamp()));
    if (taken_ms != 0)
      view.backup_ages[keyspace.name()] = (now_ms - std::min(now_ms, taken_ms)) / 1000;
  }
  for (const v1::Finding& finding : diagnosis->findings()) {
    if (finding.severity() != v1::Finding::SEVERITY_CRITICAL) continue;
    view.problems.push_back(finding.summary() + "; see `kvctl doctor`");
  }
  return absl::OkStatus();
}

// By the directory, which may not answer while something else is wrong.
Status AskForReplicas(Session& session, ClusterView& view) {
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  ASSIGN_OR_RETURN(const v1::ListKeyspacesResponse keyspaces,
                   admin->Directory(&v1::Directory::Stub::ListKeyspaces, {}));
  ASSIGN_OR_RETURN(const std::vector<v1::Shard> shards, FetchShards(session, {}));
  ASSIGN_OR_RETURN(const v1::ListNodesResponse nodes, admin->ListNodes());
  CountReplicas({keyspaces.keyspaces().begin(), keyspaces.keyspaces().end()}, shards, nodes, view,
                session.ForPeople());
  NoteRemovals(nodes, view);
  return absl::OkStatus();
}

// In an unhealthy cluster the request may fail, which adds nothing to the problems already found.
void AskForRemovals(Session& session, Duration timeout_max, ClusterView& view) {
  const StatusOr<client::Admin*> admin = session.Admin();
  const StatusOr<Duration> timeout = session.Timeout();
  if (!admin.ok() || !timeout.ok() || view.leader_id == 0) return;
  const auto nodes =
      (*admin)->With(RespondingMembers(view), std::min(*timeout, timeout_max)).ListNodes();
  if (nodes.ok()) NoteRemovals(*nodes, view);
}

Status Show(Session& session) {
  const Duration timeout_max = session.flags.timeout_given ? Duration::max() : kStatusTimeoutMax;
  ASSIGN_OR_RETURN(ClusterView view, AskEveryNode(session, timeout_max));
  if (const Status asked = AskTheDoctor(session, view); !asked.ok()) {
    session.Warn(fmt::format("could not ask the doctor: {}", MessageOf(asked)));
  }
  if (!view.problems.empty()) {
    AskForRemovals(session, timeout_max, view);
  } else if (const Status asked = AskForReplicas(session, view); !asked.ok()) {
    session.Warn(fmt::format("could not check for under-replicated shards: {}", MessageOf(asked)));
  }
  if (session.FormatFor(true) == Format::kJson) {
    session.PrintLine(ToJson(view));
  } else {
    session.Print(ToTable(session, view));
    session.Print("\n");
    if (view.cluster_version != 0) session.PrintLine(VersionsLine(view));
    if (view.lost_writes > 0) {
      session.PrintLine(fmt::format(
          "{} {}: `kvctl lost-writes list`", view.lost_writes,
          session.ForPeople() ? "asynchronous writes were lost in a failover and saved for recovery"
                              : "writes were lost with asynchronous leaders, and are kept"));
    }
    for (const auto& [keyspace, age] : view.backup_ages) {
      session.PrintLine(
          fmt::format("the newest backup of keyspace {} is {} old", keyspace, HumanSeconds(age)));
    }
    for (const std::string& note : view.notes) session.PrintLine(note);
    if (view.problems.empty()) {
      session.PrintLine(Painted(session, "32", "healthy"));
    } else {
      for (const std::string& problem : view.problems) {
        session.PrintLine(Painted(session, "31", "unhealthy: ") + problem);
      }
    }
  }
  if (!view.problems.empty()) session.exit_code = kUnhealthy;
  return absl::OkStatus();
}

void Watch(Session& session) {
  Interrupt interrupt;
  do {
    session.exit_code = kDone;
    // Clears the screen and goes to its top.
    if (session.IsTerminal()) session.Print("\033[H\033[2J");
    const Status status = Show(session);
    if (!status.ok()) session.Fail(status);
    std::fflush(stdout);
  } while (!interrupt.WaitFor(std::chrono::seconds(1)));
}

}  // namespace

void AddStatusCommand(CLI::App& app, Session& session) {
  auto watch = std::make_shared<bool>(false);
  CLI::App* command =
      AddCommand(app, "status",
                 "Show the state of every node and check the cluster's health.\n\n"
                 "For each node, DIRECTORY is its role in the Raft group that stores the cluster's "
                 "metadata, SHARDS is the number of shards with a replica on it, LEADS is how many "
                 "of those it leads, and LAG is its largest replication lag in log entries. DISK "
                 "and LOG are the space that its replicas and its write-ahead log use.\n\n"
                 "The exit code is 9 if there is a problem, such as an unreachable node, a full "
                 "disk or a group without a leader. A node has 0.9 s to respond, unless you give "
                 "--timeout.",
                 {{"", "kvctl status"},
                  {"Get one record per replica, for a script.", "kvctl status -o json"}});
  command->add_flag("--watch", *watch, "Refresh every second until Ctrl-C.");
  command->callback([=, &session] {
    if (*watch) return Watch(session);
    const Status status = Show(session);
    if (!status.ok()) session.Fail(status);
  });
}

}  // namespace flotilla::kvctl
