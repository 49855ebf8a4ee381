#include "node/recovery/survey.h"

#include <fmt/format.h>

#include <algorithm>
#include <tuple>

namespace flotilla {

StatusOr<ReplicaSurvey> DecodeReplicaSurvey(const SurveyResponses& responses) {
  ReplicaSurvey survey;
  for (const auto& [node, response] : responses) {
    survey.survivors.insert(node);
    for (const internal::RecoveryReplica& in : response.replicas()) {
      SurveyedReplica replica{.node = node,
                              .term = raft::Term(in.term()),
                              .end = {raft::Term(in.last_term()), raft::Index(in.last_index())},
                              .commit = raft::Index(in.commit_index()),
                              .first_control = raft::Index(in.first_control_index()),
                              .leads = in.leads(),
                              .abstains = in.abstains(),
                              .yielded = in.yielded(),
                              .complete_through = Timestamp(in.complete_timestamp())};
      if (!raft::DecodeConfiguration(in.configuration(), replica.configuration) ||
          !raft::DecodeConfiguration(in.applied_configuration(), replica.applied_configuration) ||
          !kv::DecodeShardRange(in.range(), replica.range)) {
        return Error(Reason::kInternal, fmt::format("node {} sent a malformed survey of group {}",
                                                    node.value(), in.group_id()));
      }
      survey.groups[GroupId(in.group_id())].push_back(std::move(replica));
    }
  }
  return survey;
}

const SurveyedReplica& LongestLog(const SurveyedGroup& group) {
  return *std::ranges::max_element(group, {}, &SurveyedReplica::end);
}

const SurveyedReplica& MostAdvanced(const SurveyedGroup& group) {
  // A log that ends in a later term can still lack an entry that another replica has applied.
  const auto committed = [](const SurveyedReplica& one) {
    return std::tuple(one.commit, one.end, one.leads);
  };
  const SurveyedReplica* best = &*std::ranges::max_element(group, {}, committed);
  // Of two logs that end in the same term, the longer contains the shorter.
  for (const SurveyedReplica& other : group) {
    const bool extends = other.end.term == best->end.term && other.end > best->end;
    const bool same_state = other.range == best->range &&
                            (!other.first_control || other.first_control > HighestCommit(group));
    if (extends && same_state) best = &other;
  }
  return *best;
}

raft::Index HighestCommit(const SurveyedGroup& group) {
  return std::ranges::max_element(group, {}, &SurveyedReplica::commit)->commit;
}

bool HasMajority(const std::set<NodeId>& voters, const std::set<NodeId>& live) {
  const auto count = std::ranges::count_if(voters, [&](NodeId one) { return live.contains(one); });
  return 2 * static_cast<std::size_t>(count) > voters.size();
}

bool CanElect(const SurveyedGroup& group, const std::set<NodeId>& live) {
  const SurveyedReplica& candidate = LongestLog(group);
  const raft::Configuration& members = candidate.configuration;
  return !candidate.abstains && HasMajority(members.voters, live) &&
         (!members.joint() || HasMajority(members.outgoing, live));
}

}  // namespace flotilla
