// The rules about nodes, links, quorums and replicas.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <set>
#include <utility>

#include "base/types.h"
#include "server/diagnostics/examination.h"

namespace flotilla::diagnostics {
namespace {

// Returns the groups without a quorum.
std::set<std::uint64_t> CheckQuorums(Examination& exam) {
  std::set<std::uint64_t> lost;
  std::vector<std::string> evidence;
  const auto note = [&](std::uint64_t group, const std::string& name,
                        const Examination::Voters& voters) {
    std::vector<std::uint64_t> down(voters.begin(), voters.end());
    std::erase_if(down, [&](std::uint64_t node) { return exam.IsUp(node); });
    lost.insert(group);
    evidence.push_back(fmt::format("{} has {} of {}; no response from n{}", name,
                                   voters.size() - std::ssize(down),
                                   Counted(voters.size(), "voter"), fmt::join(down, ", n")));
  };
  const v1::ClusterSnapshot& snapshot = exam.snapshot();
  const bool directory = exam.SpareVoters(snapshot.directory_voters()) < 0;
  if (directory) note(kDirectoryGroup.value(), "the directory", snapshot.directory_voters());
  for (const v1::Shard& shard : snapshot.shards()) {
    if (exam.SpareVoters(shard.voters()) >= 0) continue;
    note(shard.group_id(),
         fmt::format("shard {} of keyspace {}", shard.group_id(), shard.keyspace()),
         shard.voters());
  }
  std::vector<std::uint64_t> down;
  for (const v1::MemberSnapshot& member : snapshot.members()) {
    if (!exam.IsUp(member.node().node_id())) down.push_back(member.node().node_id());
  }
  exam.Report(
      {.rule = "quorum_lost",
       .severity = kCritical,
       .summary = fmt::format("no quorum for {}{}", directory ? "the directory and " : "",
                              Counted(std::ssize(lost) - (directory ? 1 : 0), "shard")),
       .evidence = std::move(evidence),
       .advice = fmt::format("Start the missing nodes, or repair their network to n{}. Only if "
                             "they are gone for good, see what a recovery would lose.",
                             snapshot.collector_id()),
       .command = fmt::format("kvctl recover --dead {} --dry-run", fmt::join(down, ","))});
  return lost;
}

void CheckMember(Examination& exam, const v1::MemberSnapshot& member, bool has_directory) {
  const std::uint64_t id = member.node().node_id();
  if (exam.IsUp(id)) return;
  int shards = 0;
  int at_risk = 0;
  for (const v1::Shard& shard : exam.snapshot().shards()) {
    if (std::count(shard.voters().begin(), shard.voters().end(), id) == 0) continue;
    ++shards;
    if (exam.SpareVoters(shard.voters()) == 0) ++at_risk;
  }
  std::vector<std::string> evidence{
      fmt::format("n{} got no report from it: {}", exam.snapshot().collector_id(), member.error())};
  if (member.liveness() == v1::LIVENESS_LEFT) evidence.emplace_back("it announced its shutdown");
  if (member.liveness() == v1::LIVENESS_DEAD) evidence.emplace_back("gossip has declared it dead");
  evidence.push_back(fmt::format("it is a voter of {}", Counted(shards, "shard")));
  if (at_risk > 0) evidence.back() += fmt::format("; another failure can stop {} of them", at_risk);
  exam.Report(
      {.rule = "node_down",
       .summary = fmt::format("node {} does not respond", exam.NameOf(id)),
       .evidence = std::move(evidence),
       .advice =
           has_directory
               ? "Read its log and start it again. If it runs already, `kvctl status` says what is "
                 "wrong with it. If it is gone for good, add a node with `kvd --join` unless there "
                 "is a spare one, and see where its replicas would go."
               : "Read its log and start it again.",
       .command = has_directory ? fmt::format("kvctl node decommission {} --dry-run", id)
                                : "kvctl status"});
}

void CheckLinks(Examination& exam) {
  std::map<std::pair<std::uint64_t, std::uint64_t>, std::vector<std::string>> links;
  for (const v1::MemberSnapshot& member : exam.snapshot().members()) {
    for (const v1::Problem& problem : member.report().problems()) {
      const bool of_link = problem.kind() == v1::PROBLEM_KIND_LINK_BROKEN ||
                           problem.kind() == v1::PROBLEM_KIND_PEER_UNREACHABLE;
      if (!of_link || !exam.IsUp(problem.node_id())) continue;
      links[std::minmax({member.node().node_id(), problem.node_id()})].push_back(
          fmt::format("n{} reports: {}", member.node().node_id(), problem.message()));
    }
  }
  for (auto& [ends, evidence] : links) {
    exam.Report({.rule = "link_broken",
                 .summary = fmt::format("the link between {} and {} is broken",
                                        exam.NameOf(ends.first), exam.NameOf(ends.second)),
                 .evidence = std::move(evidence),
                 .advice = "Both nodes run. Check the firewalls, routes and certificates between "
                           "their addresses, in both directions.",
                 .command = "kvctl status"});
  }
}

// A problem that the nodes detect themselves.
struct ProblemRule {
  v1::ProblemKind kind;
  const char* rule;
  v1::Finding::Severity severity;
  const char* summary;
  const char* advice;
  // It takes the first group concerned.
  const char* command;
};

constexpr ProblemRule kProblemRules[] = {
    {v1::PROBLEM_KIND_SHARD_UNAVAILABLE, "shard_unavailable", kCritical,
     "groups cannot commit, although most of their voters run",
     "Look at the disks, links and logs of their voters.", "kvctl group show {}"},
    {v1::PROBLEM_KIND_REPLICA_DIFFERS, "replica_differs", kCritical,
     "replicas are corrupt, or differ from the others",
     "Compare them again, and replace the bad ones as the report says.", "kvctl verify --shard {}"},
    {v1::PROBLEM_KIND_REPLICA_STALLED, "replica_stalled", kWarning, "replicas make no progress",
     "Read the logs of their nodes.", "kvctl group show {}"},
    {v1::PROBLEM_KIND_DUPLICATE_IDENTITY, "duplicate_identity", kWarning,
     "a copy of a member's data directory tries to take part",
     "Stop the process that runs on the copy.", "kvctl status"},
};

void CheckProblems(Examination& exam, const ProblemRule& rule,
                   const std::set<std::uint64_t>& without_quorum) {
  std::set<std::pair<std::uint64_t, std::uint64_t>> seen;
  std::vector<std::string> evidence;
  for (const v1::MemberSnapshot& member : exam.snapshot().members()) {
    for (const v1::Problem& problem : member.report().problems()) {
      const bool explained = problem.kind() == v1::PROBLEM_KIND_SHARD_UNAVAILABLE &&
                             without_quorum.contains(problem.group_id());
      if (problem.kind() != rule.kind || explained) continue;
      if (seen.emplace(problem.group_id(), problem.node_id()).second)
        evidence.push_back(problem.message());
    }
  }
  if (seen.empty()) return;
  const std::uint64_t group = seen.begin()->first;
  exam.Report({rule.rule, rule.severity, rule.summary, std::move(evidence), rule.advice,
               group == 0 ? "kvctl status" : fmt::format(fmt::runtime(rule.command), group)});
}

void CheckReplication(Examination& exam) {
  std::vector<std::string> evidence;
  for (const health::KeyspaceShortage& found : exam.Shortages()) {
    if (found.verdict != health::Shortage::kAtRisk) continue;
    for (const v1::Shard* shard : found.shards) {
      evidence.push_back(fmt::format("shard {} of keyspace {} has {} of {} voters",
                                     shard->group_id(), found.keyspace->name(),
                                     shard->voters_size(), found.keyspace->replicas()));
    }
  }
  exam.Report(
      {.rule = "under_replicated",
       .summary = fmt::format("too few replicas of {}", Counted(std::ssize(evidence), "shard")),
       .evidence = evidence,
       .advice = "The next failure can stop a shard, and fewer than three nodes can hold it; two "
                 "voters would survive no failure either. Add a node with `kvd --join`, or lower "
                 "the keyspace's --replicas.",
       .command = "kvctl status"});
}

}  // namespace

void CheckAvailability(Examination& exam) {
  const std::set<std::uint64_t> without_quorum = CheckQuorums(exam);
  for (const v1::MemberSnapshot& member : exam.snapshot().members()) {
    CheckMember(exam, member, !without_quorum.contains(kDirectoryGroup.value()));
  }
  CheckLinks(exam);
  for (const ProblemRule& rule : kProblemRules) CheckProblems(exam, rule, without_quorum);
  CheckReplication(exam);
}

}  // namespace flotilla::diagnostics
