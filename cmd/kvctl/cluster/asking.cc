#include "cmd/kvctl/cluster/asking.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "base/clock.h"
#include "client/errors.h"
#include "cmd/kvctl/cli/interrupt.h"
#include "cmd/kvctl/cluster/names.h"
#include "cmd/kvctl/cluster/replication.h"

namespace flotilla::kvctl {

StatusOr<ClusterView> AskEveryNode(Session& session, Duration timeout_max) {
  ASSIGN_OR_RETURN(const Duration timeout, session.Timeout());
  ASSIGN_OR_RETURN(auto* const regular, session.Admin());  // checks the endpoints
  client::Admin admin = regular->With(regular->endpoints(), std::min(timeout, timeout_max));
  std::vector<NodeAnswer> answers;
  const auto ask = [&](const std::vector<std::string>& addresses) {
    auto statuses = admin.StatusOf(addresses);
    for (std::size_t i = 0; i < addresses.size(); ++i) {
      answers.push_back({addresses[i], std::move(statuses[i])});
    }
  };
  ask(session.flags.endpoints);
  ask(UnaskedMembers(answers));
  if (!session.flags.endpoints_given) DropUnreachableNonMembers(answers);
  ClusterView view = ViewOf(answers);
  const bool any = std::any_of(view.lines.begin(), view.lines.end(),
                               [](const StatusLine& line) { return line.reachable; });
  if (!any) {
    for (const NodeAnswer& answer : answers) {
      if (client::IsAccessRefusal(answer.status.status())) return answer.status.status();
    }
    return Error(Reason::kUnreachable, fmt::format("{}", fmt::join(view.problems, "; ")));
  }
  return view;
}

StatusOr<std::set<std::string>> AnsweringNodes(Session& session) {
  const StatusOr<ClusterView> view = AskEveryNode(session);
  std::set<std::string> addresses;
  // A keyspace's administrator may list its locks, but not see the nodes' status.
  if (ReasonOf(view.status()) == Reason::kPermissionDenied) {
    ASSIGN_OR_RETURN(auto* const admin, session.Admin());
    ASSIGN_OR_RETURN(const v1::ListNodesResponse members, admin->ListNodes());
    for (const v1::MemberStatus& node : members.nodes()) addresses.insert(node.address());
    return addresses;
  }
  RETURN_IF_ERROR(view.status());
  for (const StatusLine& line : view->lines) {
    if (line.reachable) {
      addresses.insert(line.address);
    } else {
      session.Warn(fmt::format("skipped an unreachable node: {}", line.error));
    }
  }
  return addresses;
}

bool AwaitCluster(Session& session, Duration time,
                  const std::function<bool(const ClusterView&)>& holds) {
  const RealClock clock;
  Interrupt interrupt;
  for (const MonoTime end = clock.Now() + time;;) {
    const StatusOr<ClusterView> view = AskEveryNode(session);
    if (view.ok() && holds(*view)) return true;
    if (clock.Now() >= end || interrupt.WaitFor(std::chrono::milliseconds(100))) return false;
  }
}

std::string RoleName(v1::Role role) { return Lower(v1::Role_Name(role), "ROLE_"); }

void AddPart(const StatusLine& line, JsonObject& json) {
  json.Text("role", RoleName(line.group.role()))
      .Number64("term", line.group.term())
      .Number64("commit_index", line.group.commit_index())
      .Number64("applied_index", line.group.applied_index())
      .Number64("last_index", line.group.last_index())
      .Number64("snapshot_index", line.group.snapshot_index())
      .Number64("keys_estimate", line.group.keys_estimate())
      .Number64("disk_bytes", line.group.disk_bytes());
  if (line.lag) json.Number64("lag", *line.lag);
  AddLag(line.behind, json);
}

}  // namespace flotilla::kvctl
