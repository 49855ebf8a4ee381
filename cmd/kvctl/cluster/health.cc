#include "cmd/kvctl/cluster/health.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <set>
#include <tuple>

#include "base/types.h"
#include "server/health/shortages.h"

namespace flotilla::kvctl {
namespace {

// An applied index this far behind the leader's commit is called lagging.
constexpr std::uint64_t kLagEntriesMax = 100'000;

// It was removed from the cluster: whatever it has and knows is old.
bool HasLeft(const v1::NodeStatus& node) { return node.state() == v1::NODE_STATE_LEFT; }

std::map<std::string, std::uint64_t> MembersOf(const std::vector<NodeAnswer>& answers) {
  std::map<std::string, std::uint64_t> members;
  for (const NodeAnswer& answer : answers) {
    if (!answer.status.ok() || HasLeft(answer.status->node())) continue;
    for (const v1::GroupStatus& group : answer.status->groups()) {
      for (const v1::MemberStatus& member : group.members()) {
        if (!member.address().empty()) members[member.address()] = member.node_id();
      }
    }
  }
  return members;
}

// The leader's own line of the highest term; nodes of older terms may still believe in others.
const StatusLine* LeaderOf(const std::vector<StatusLine>& lines, std::uint64_t group) {
  const StatusLine* leader = nullptr;
  for (const StatusLine& line : lines) {
    if (!line.reachable || line.group.group_id() != group || line.group.role() != v1::ROLE_LEADER) {
      continue;
    }
    if (leader == nullptr || line.group.term() > leader->group.term()) leader = &line;
  }
  return leader;
}

// Whether the directory lists the address as a learner that has acknowledged nothing.
bool IsNewLearner(const std::vector<StatusLine>& lines, const std::string& address) {
  const StatusLine* const leader = LeaderOf(lines, kDirectoryGroup.value());
  return leader != nullptr && !HasLeft(leader->node) &&
         std::ranges::any_of(leader->group.members(), [&](const v1::MemberStatus& member) {
           return member.address() == address && !member.voter() && member.match_index() == 0;
         });
}

// Adds what the nodes report, each problem once although several nodes may see it.
void AddReportedProblems(ClusterView& view) {
  const std::vector<NodeSummary> nodes = NodesOf(view);
  std::set<std::uint64_t> silent;
  for (const NodeSummary& node : nodes) {
    if (!node.first->reachable) silent.insert(node.first->node_id);
  }
  std::set<std::tuple<v1::ProblemKind, std::uint64_t, std::uint64_t, std::uint64_t>> seen;
  for (const NodeSummary& node : nodes) {
    for (const v1::Problem& problem : node.first->node.problems()) {
      const bool of_link = problem.kind() == v1::PROBLEM_KIND_LINK_BROKEN ||
                           problem.kind() == v1::PROBLEM_KIND_PEER_UNREACHABLE;
      // A node that kvctl cannot reach either is listed already.
      if (problem.kind() == v1::PROBLEM_KIND_PEER_UNREACHABLE &&
          silent.contains(problem.node_id())) {
        continue;
      }
      const std::uint64_t other_end = of_link ? node.first->node_id : 0;
      if (seen.emplace(problem.kind(), problem.group_id(), std::min(problem.node_id(), other_end),
                       std::max(problem.node_id(), other_end))
              .second) {
        const StatusLine* const leader = LeaderOf(view.lines, problem.group_id());
        const bool disputed = problem.kind() == v1::PROBLEM_KIND_SHARD_UNAVAILABLE &&
                              leader != nullptr && leader->node_id != node.first->node_id;
        view.problems.push_back(
            !disputed ? problem.message()
                      : fmt::format("{} (as node {} sees it; node {} reports that it leads)",
                                    problem.message(), node.first->node_id, leader->node_id));
      }
    }
  }
}

void FindProblems(ClusterView& view, const std::map<std::string, std::uint64_t>& members) {
  for (const NodeSummary& node : NodesOf(view)) {
    const StatusLine& line = *node.first;
    const std::string name =
        line.node_id != 0 ? fmt::format("n{} {}", line.node_id, line.address) : line.address;
    if (!line.reachable) {
      if (members.empty() || members.count(line.address) > 0) view.problems.push_back(line.error);
      continue;
    }
    if (HasLeft(line.node)) {
      if (RespondingMembers(view).empty()) {
        view.problems.push_back(name +
                                " was removed from the cluster, and no member has responded: "
                                "give a member's address in --endpoints");
      }
      continue;
    }
    if (line.node.state() == v1::NODE_STATE_SLOW_DISK) {
      view.problems.push_back(name + ": its disk does not answer; it gives its leaderships away");
    } else if (line.node_id == 0 && IsNewLearner(view.lines, line.address)) {
      view.problems.push_back(
          fmt::format("{0} is not serving: it is joining as node {1}; if that lasts, see its log",
                      name, members.at(line.address)));
    } else if (line.node_id == 0 && members.contains(line.address)) {
      view.problems.push_back(fmt::format(
          "{0} is not serving: it has lost the data of node {1}, and joins as a new node after "
          "`kvctl member remove {1}`",
          name, members.at(line.address)));
    } else if (line.node.state() != v1::NODE_STATE_SERVING) {
      view.problems.push_back(name + " is not serving");
    }
    if (node.slowest != nullptr && node.slowest->lag > kLagEntriesMax) {
      view.problems.push_back(fmt::format("{} is {} entries behind in group {}", name,
                                          *node.slowest->lag, node.slowest->group.group_id()));
    }
  }
  std::set<std::uint64_t> groups;
  for (const StatusLine& line : view.lines) {
    if (line.group.group_id() != 0 && !HasLeft(line.node)) groups.insert(line.group.group_id());
  }
  for (const std::uint64_t group : groups) {
    if (LeaderOf(view.lines, group) == nullptr) {
      view.problems.push_back(fmt::format("group {} has no leader that answers", group));
    }
  }
}

// The parts of a message about under-replicated shards.
struct ShortageWording {
  // Takes the keyspace, the number of shards, the worst shard, its voters and the wanted number.
  const char* summary;
  const char* being_repaired;
  const char* needs_nodes;
  const char* at_risk;
  const char* eligible_nodes;  // takes the required labels
};

constexpr ShortageWording kReleasedShortageWording{
    .summary = "`{}` lacks replicas of {} shard(s): shard {} has {} of {}",
    .being_repaired = "; the balancer adds them",
    .needs_nodes = "; it takes more nodes",
    .at_risk = ", and the next loss stops it: add a node (`kvd --join`)",
    .eligible_nodes = "; only active ones with room{} count"};

constexpr ShortageWording kTerminalShortageWording{
    .summary = "keyspace `{}` has {} under-replicated shard(s): shard {} has {} of {} replicas",
    .being_repaired = "; the balancer is adding the missing ones",
    .needs_nodes = "; full replication needs more nodes",
    .at_risk = " and becomes unavailable if one of them fails: add a node (`kvd --join`)",
    .eligible_nodes = "; only active nodes with free disk space{} are eligible"};

// Which nodes would help; empty: any.
std::string Wanted(const v1::Keyspace& keyspace, bool there_are_others,
                   const ShortageWording& wording) {
  if (keyspace.require().empty() && !there_are_others) return "";
  std::string labels;
  for (const auto& [label, value] :
       std::map<std::string, std::string>(keyspace.require().begin(), keyspace.require().end())) {
    labels += fmt::format(" and {}={}", label, value);
  }
  return fmt::format(fmt::runtime(wording.eligible_nodes), labels);
}

}  // namespace

std::vector<NodeSummary> NodesOf(const ClusterView& view) {
  std::vector<NodeSummary> nodes;
  for (const StatusLine& line : view.lines) {
    if (nodes.empty() || nodes.back().first->address != line.address) {
      nodes.push_back({.first = &line});
    }
    NodeSummary& node = nodes.back();
    if (line.lag && (node.slowest == nullptr || line.lag > node.slowest->lag)) node.slowest = &line;
    node.disk_bytes += line.group.disk_bytes();
    if (GroupId(line.group.group_id()) == kDirectoryGroup) {
      node.directory = &line;
    } else if (line.group.group_id() != 0) {
      ++node.shards;
      if (line.group.role() == v1::ROLE_LEADER) ++node.leads;
      node.keys_estimate += line.group.keys_estimate();
    }
  }
  return nodes;
}

std::vector<std::string> RespondingMembers(const ClusterView& view) {
  std::vector<std::string> addresses;
  for (const NodeSummary& node : NodesOf(view)) {
    if (node.first->reachable && !HasLeft(node.first->node))
      addresses.push_back(node.first->address);
  }
  return addresses;
}

std::vector<std::string> UnaskedMembers(const std::vector<NodeAnswer>& answers) {
  std::vector<std::string> unasked;
  for (const auto& [address, node] : MembersOf(answers)) {
    const bool asked = std::any_of(answers.begin(), answers.end(), [&](const NodeAnswer& answer) {
      return answer.address == address ||
             (answer.status.ok() && answer.status->node().node_id() == node);
    });
    if (!asked) unasked.push_back(address);
  }
  return unasked;
}

void DropUnreachableNonMembers(std::vector<NodeAnswer>& answers) {
  const auto members = MembersOf(answers);
  if (members.empty()) return;
  std::erase_if(answers, [&](const NodeAnswer& answer) {
    return !answer.status.ok() && !members.contains(answer.address);
  });
}

ClusterView ViewOf(const std::vector<NodeAnswer>& answers) {
  ClusterView view;
  const auto members = MembersOf(answers);
  std::map<std::uint64_t, const NodeAnswer*> seen;
  for (const NodeAnswer& answer : answers) {
    StatusLine line;
    line.address = answer.address;
    if (!answer.status.ok()) {
      const auto member = members.find(answer.address);
      if (member != members.end()) line.node_id = member->second;
      line.error = std::string(MessageOf(answer.status.status()));
      view.lines.push_back(std::move(line));
      continue;
    }
    line.reachable = true;
    line.node = answer.status->node();
    line.node_id = line.node.node_id();
    if (line.node.cluster_id() != 0) view.clusters[line.node.cluster_id()].push_back(line.address);
    if (const auto [first, added] = seen.emplace(line.node_id, &answer);
        !added && line.node_id != 0) {
      // One process may be named by two addresses.
      const v1::NodeStatus& other = first->second->status->node();
      if (other.cluster_id() == line.node.cluster_id() &&
          other.incarnation() != line.node.incarnation()) {
        view.problems.push_back(
            fmt::format("two processes run as node {}, at {} and {}: stop the copy", line.node_id,
                        first->second->address, answer.address));
      }
      continue;
    }
    if (line.node.cluster_id() != 0) {
      view.cluster_id = line.node.cluster_id();
      // Release 0.1.0 reports no cluster version.
      view.cluster_version = std::max({view.cluster_version, line.node.cluster_version(), 1U});
    }
    view.lost_writes += line.node.lost_writes();
    if (answer.status->groups().empty()) view.lines.push_back(line);
    for (const v1::GroupStatus& group : answer.status->groups()) {
      line.group = group;
      view.lines.push_back(line);
    }
  }
  for (StatusLine& line : view.lines) {
    const StatusLine* leader = LeaderOf(view.lines, line.group.group_id());
    if (!line.reachable || leader == nullptr) continue;
    view.leader_id = leader->node_id;
    const std::uint64_t commit = leader->group.commit_index();
    line.lag = commit - std::min(commit, line.group.applied_index());
    for (const v1::MemberStatus& member : leader->group.members()) {
      if (member.node_id() == line.node_id) line.behind = member.lag();
    }
  }
  std::sort(view.lines.begin(), view.lines.end(), [](const auto& a, const auto& b) {
    return std::tuple(a.node_id == 0, a.node_id, a.group.group_id(), a.address) <
           std::tuple(b.node_id == 0, b.node_id, b.group.group_id(), b.address);
  });
  FindProblems(view, members);
  if (view.clusters.size() > 1)
    view.problems.push_back("the endpoints belong to different clusters");
  AddReportedProblems(view);
  return view;
}

void CountReplicas(const std::vector<v1::Keyspace>& keyspaces, const std::vector<v1::Shard>& shards,
                   const v1::ListNodesResponse& nodes, ClusterView& view, bool for_people) {
  const ShortageWording& wording = for_people ? kTerminalShortageWording : kReleasedShortageWording;
  std::set<std::uint64_t> answering;
  for (const StatusLine& line : view.lines) {
    if (line.reachable && !HasLeft(line.node)) answering.insert(line.node_id);
  }
  std::vector<health::LiveNode> live;
  for (const std::uint64_t id : answering) {
    health::LiveNode& node = live.emplace_back();
    for (const v1::NodeDescriptor& descriptor : nodes.descriptors()) {
      if (descriptor.node_id() == id) node.descriptor = &descriptor;
    }
    for (const v1::NodeReport& report : nodes.reports()) {
      if (report.node_id() == id) node.stored_bytes = report.bytes_stored();
    }
  }
  for (const health::KeyspaceShortage& found :
       health::FindShortages(health::PointersTo(keyspaces), health::PointersTo(shards), live)) {
    const v1::Keyspace& keyspace = *found.keyspace;
    const std::string what =
        fmt::format(fmt::runtime(wording.summary), keyspace.name(), found.shards.size(),
                    found.worst->group_id(), found.worst->voters_size(), keyspace.replicas());
    const std::string which = Wanted(keyspace, answering.size() >= keyspace.replicas(), wording);
    if (found.verdict == health::Shortage::kBeingRepaired) {
      view.notes.push_back(what + wording.being_repaired);
    } else if (found.verdict == health::Shortage::kNeedsNodes) {
      view.notes.push_back(what + wording.needs_nodes + which);
    } else {
      view.problems.push_back(what + wording.at_risk + which);
    }
  }
}

void NoteRemovals(const v1::ListNodesResponse& nodes, ClusterView& view) {
  for (const v1::NodeDescriptor& node : nodes.descriptors()) {
    if (node.role() == v1::NODE_ROLE_DECOMMISSIONED &&
        std::ranges::contains(nodes.nodes(), node.node_id(), &v1::MemberStatus::node_id)) {
      view.notes.push_back(
          fmt::format("n{} is being removed: see `kvctl job list`", node.node_id()));
    }
  }
}

}  // namespace flotilla::kvctl
