// recover.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <memory>
#include <string>
#include <vector>

#include "base/address.h"
#include "base/text_input.h"
#include "base/timestamp.h"
#include "base/units.h"
#include "cmd/kvctl/cli/app.h"
#include "cmd/kvctl/cli/interruption_notice.h"
#include "cmd/kvctl/cli/option_values.h"
#include "cmd/kvctl/cluster/asking.h"
#include "cmd/kvctl/cluster/shards.h"
#include "cmd/kvctl/output/json.h"
#include "cmd/kvctl/output/table.h"

namespace flotilla::kvctl {
namespace {

constexpr Duration kRecoverTimeoutMin = std::chrono::minutes(2);

using RecoveredGroup = v1::RecoverResponse::Group;
using CutTransaction = v1::RecoverResponse::Transaction;

struct RecoverFlags {
  std::vector<std::string> dead;
  bool dry_run = false;
  bool yes = false;
};

StatusOr<v1::RecoverRequest> RecoverRequestOf(const RecoverFlags& flags) {
  if (flags.dry_run == flags.yes) {
    return Error(Reason::kBadRequest,
                 "give either --dry-run, to see what may be lost, or --yes, to recover; a recovery "
                 "cannot be undone");
  }
  v1::RecoverRequest request;
  request.set_dry_run(flags.dry_run);
  for (const std::string& list : flags.dead) {
    for (const std::string& name : SplitCommaList(list)) {
      const bool prefixed = name.starts_with('n') || name.starts_with('N');
      if (const auto id = ParseUnsigned(name.substr(prefixed ? 1 : 0)); id.ok()) {
        request.add_dead_node_ids(*id);
      } else if (const auto address = ParseAddress(name); address.ok()) {
        request.add_dead_addresses(*address);
      } else {
        return Error(Reason::kBadRequest,
                     fmt::format("--dead: {} is neither a node ID nor an address", Escape(name)));
      }
    }
  }
  return request;
}

// The endpoints usually include dead nodes, which must not use up the recovery's long timeout.
StatusOr<v1::RecoverResponse> AskSurvivor(Session& session, const v1::RecoverRequest& request) {
  ASSIGN_OR_RETURN(const Duration timeout, session.Timeout());
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  const InterruptionNotice notice(
      request.dry_run() ? "interrupted; nothing has changed\n"
                        : "interrupted; the recovery may be incomplete: run the command again\n");
  const std::vector<StatusOr<v1::StatusResponse>> statuses = admin->StatusOf(admin->endpoints());
  std::vector<std::string> live;
  for (std::size_t i = 0; i < statuses.size(); ++i) {
    if (statuses[i].ok()) live.push_back(admin->endpoints()[i]);
  }
  if (live.empty())
    return Error(Reason::kUnreachable, "no endpoint responds: name a surviving node");
  return admin->With(live, std::max(timeout, kRecoverTimeoutMin))
      .Cluster(&v1::Cluster::Stub::Recover, request);
}

std::string_view OutcomeWords(const CutTransaction& txn) {
  if (txn.outcome() == CutTransaction::OUTCOME_COMMITTED) return "committed";
  return txn.outcome() == CutTransaction::OUTCOME_ROLLED_BACK ? "rolled back" : "in doubt";
}

JsonObject SurvivorJson(const RecoveredGroup& group) {
  JsonObject json;
  json.Number64("id", group.shard().group_id()).Bool("lost", group.survivor_id() == 0);
  if (group.survivor_id() == 0) return json;
  json.Number64("survivor", group.survivor_id())
      .Number64("complete_timestamp", group.complete_timestamp());
  return json;
}

std::string RecoveryJson(const v1::RecoverResponse& report, bool dry_run) {
  JsonArray dead;
  for (const auto& node : report.dead_nodes()) {
    dead.Add(JsonObject().Number64("id", node.node_id()).Text("address", node.address()).str());
  }
  JsonArray shards;
  for (const RecoveredGroup& group : report.shards()) {
    const v1::Shard& shard = group.shard();
    JsonObject json = SurvivorJson(group);
    json.Text("keyspace", shard.keyspace());
    if (Hashed(shard)) {
      json.Number("first_slot", shard.first_slot())
          .Number("past_last_slot", shard.past_last_slot());
    } else {
      json.Bytes("start", shard.start()).Bytes("end", shard.end());
    }
    shards.Add(json.str());
  }
  JsonArray transactions;
  for (const CutTransaction& txn : report.transactions()) {
    JsonArray keys;
    for (const auto& key : txn.keys()) {
      keys.Add(JsonObject().Text("keyspace", key.keyspace()).Bytes("key", key.key()).str());
    }
    transactions.Add(JsonObject()
                         .Number64("id", txn.transaction_id())
                         .Text("outcome", OutcomeWords(txn))
                         .Raw("keys", keys.str())
                         .str());
  }
  JsonArray asynchronous;
  for (const std::string& name : report.async_keyspaces()) asynchronous.Add(JsonString(name));
  return JsonObject()
      .Bool("dry_run", dry_run)
      .Bool("already_done", report.already_done())
      .Raw("dead", dead.str())
      .Raw("directory", report.has_directory() ? SurvivorJson(report.directory()).str() : "null")
      .Raw("shards", shards.str())
      .Raw("transactions", transactions.str())
      .Bool("transactions_truncated", report.transactions_truncated())
      .Raw("async_keyspaces", asynchronous.str())
      .str();
}

std::string LossWords(const RecoveredGroup& group, std::string_view what) {
  if (group.survivor_id() == 0) return "everything";
  const Timestamp complete(group.complete_timestamp());
  // The first rows of a cluster have no real time.
  if (MillisecondsOf(complete) == 0) return fmt::format("all {}", what);
  return fmt::format("{} after {} (timestamp {})", what, UtcTime(MillisecondsOf(complete)),
                     complete.value());
}

void PrintRecoveryRows(Session& session, const std::vector<std::string>& columns,
                       const std::vector<std::vector<std::string>>& rows) {
  const bool plain = session.FormatFor(true) == Format::kPlain;
  Table table(columns);
  for (const std::vector<std::string>& row : rows) {
    if (plain) session.PrintLine(fmt::format("{}", fmt::join(row, "\t")));
    table.Add(row);
  }
  if (!plain && !rows.empty()) session.PrintLine(table.Render(session.Color()));
}

void PrintRecovery(Session& session, const v1::RecoverResponse& report) {
  const auto survivor = [](const RecoveredGroup& group) {
    return group.survivor_id() == 0 ? "none" : fmt::format("n{}", group.survivor_id());
  };
  std::vector<std::vector<std::string>> rows;
  if (report.has_directory()) {
    rows.push_back({"1", "(directory)", "-", "-", survivor(report.directory()),
                    LossWords(report.directory(), "changes")});
  }
  for (const RecoveredGroup& group : report.shards()) {
    const v1::Shard& shard = group.shard();
    rows.push_back({std::to_string(shard.group_id()), shard.keyspace(), From(session, shard),
                    To(session, shard), survivor(group), LossWords(group, "writes")});
  }
  PrintRecoveryRows(session, {"shard", "keyspace", "from", "to", "survivor", "may be lost"}, rows);
  rows.clear();
  for (const CutTransaction& txn : report.transactions()) {
    for (const auto& key : txn.keys()) {
      rows.push_back({fmt::format("txn {}", txn.transaction_id()), std::string(OutcomeWords(txn)),
                      key.keyspace(), session.Show(key.key())});
    }
  }
  PrintRecoveryRows(session, {"transaction", "outcome", "keyspace", "key"}, rows);
}

void ExplainRecovery(Session& session, const v1::RecoverResponse& report, bool dry_run) {
  if (report.transactions_truncated()) session.Warn("more keys are affected than are listed");
  for (const std::string& name : report.async_keyspaces()) {
    session.Warn(fmt::format(
        "keyspace {} is asynchronous: writes that a dead leader had not replicated are lost",
        name));
  }
  if (!report.shards().empty()) {
    session.Warn(
        "a transaction across shards that committed after these times may be half applied, even if "
        "it is not listed: check the invariants of your data");
  }
  if (report.shards().empty() && !report.has_directory()) {
    session.Note("no shard has lost its majority");
  }
  std::vector<std::string> dead;
  for (const auto& node : report.dead_nodes()) {
    dead.push_back(fmt::format("n{} ({})", node.node_id(), node.address()));
  }
  const std::string names = fmt::format("{}", fmt::join(dead, ", "));
  if (report.already_done()) {
    session.Note("nothing to do; this is the report of the last recovery, which removed " + names);
  } else if (dry_run) {
    session.Note("nothing has changed; --yes would remove " + names + " for good");
  } else {
    session.Note("recovered without " + names +
                 "; add empty nodes to restore the replication factor");
  }
  const auto lost = std::ranges::count(report.shards(), 0u, &RecoveredGroup::survivor_id);
  if (lost == 0 || report.already_done()) return;
  session.Warn(
      fmt::format("{} {} no survivor and {} empty: fill {} with `kvctl restore SRC --lost`", lost,
                  lost == 1 ? "range has" : "ranges have",
                  dry_run     ? "would be"
                  : lost == 1 ? "is"
                              : "are",
                  lost == 1 ? "it" : "them"));
}

bool AllShardsAreAvailable(const ClusterView& view) {
  return std::ranges::none_of(NodesOf(view), [](const NodeSummary& node) {
    return std::ranges::any_of(node.first->node.problems(), [](const v1::Problem& problem) {
      return problem.kind() == v1::PROBLEM_KIND_SHARD_UNAVAILABLE ||
             problem.kind() == v1::PROBLEM_KIND_PEER_UNREACHABLE;
    });
  });
}

void RunRecover(Session& session, const RecoverFlags& flags) {
  const StatusOr<v1::RecoverRequest> request = RecoverRequestOf(flags);
  const StatusOr<v1::RecoverResponse> report =
      request.ok() ? AskSurvivor(session, *request) : request.status();
  const Reason reason = ReasonOf(report.status());
  if (reason == Reason::kMembershipRefused || reason == Reason::kNodeNotFound) {
    session.Fail(report.status(), "`kvctl status` shows which nodes respond; nothing has changed");
  } else if (reason == Reason::kOutcomeUnknown || reason == Reason::kDeadlineExceeded) {
    session.Fail(report.status(),
                 "check that all survivors are running, and run the same command again");
  } else if (reason == Reason::kUnimplemented) {
    session.Fail(report.status(), "restart all survivors with release 0.5.0 or later");
  } else if (!report.ok()) {
    session.Fail(report.status());
  } else {
    if (session.FormatFor(true) == Format::kJson) {
      session.PrintLine(RecoveryJson(*report, flags.dry_run));
    } else {
      PrintRecovery(session, *report);
    }
    ExplainRecovery(session, *report, flags.dry_run);
    // Nodes judge their health only about once a second.
    if (!flags.dry_run && session.Flush())
      AwaitCluster(session, std::chrono::seconds(10), AllShardsAreAvailable);
  }
}

}  // namespace

void AddRecoverCommand(CLI::App& app, Session& session) {
  auto flags = std::make_shared<RecoverFlags>();
  CLI::App* recover = AddCommand(
      app, "recover",
      "Bring the cluster back after a majority was lost for good.\n\nIt rebuilds each shard "
      "without "
      "a quorum, and the directory, from the most advanced surviving replica, and prints what may "
      "be lost. The dead nodes can never return. All other members must be running. After an "
      "interruption, the same command continues.",
      {{"See what would be lost without nodes 2 and 3.", "kvctl recover --dead 2,3 --dry-run"}});
  AddOption(*recover, "--dead NODE,...", flags->dead, "The IDs or addresses of the lost nodes.")
      ->required();
  recover->add_flag("--dry-run", flags->dry_run, "Print what may be lost, and change nothing.");
  recover->add_flag("--yes", flags->yes, "Recover. This cannot be undone.");
  recover->callback([flags, &session] { RunRecover(session, *flags); });
}

}  // namespace flotilla::kvctl
