// Survey: the state of all surviving replicas, and what follows from it for one group. Plain data
// and pure functions.
#pragma once

#include <map>
#include <set>
#include <string>
#include <vector>

#include "base/status.h"
#include "flotilla/internal/recovery.pb.h"
#include "kv/types/shard_range.h"
#include "raft/core/types.h"

namespace flotilla {

struct SurveyedReplica {
  NodeId node;
  raft::Term term = {};
  raft::LogEnd end = {};
  raft::Index commit = {};
  // The first change of its range that is not applied; zero if there is none.
  raft::Index first_control = {};
  bool leads = false;
  // See raft::CoreStatus.
  bool abstains = false;
  bool yielded = false;
  // The newest configuration in the log, and the one that belongs to `range`.
  raft::Configuration configuration = {};
  raft::Configuration applied_configuration = {};
  // Its start is empty if the replica has no state yet.
  kv::ShardRange range = {};
  // It has every entry of the group up to this timestamp.
  Timestamp complete_through = {};
};

using SurveyedGroup = std::vector<SurveyedReplica>;

struct ReplicaSurvey {
  std::set<NodeId> survivors;
  // No list is empty.
  std::map<GroupId, SurveyedGroup> groups;
};

using SurveyResponses = std::map<NodeId, internal::RecoveryResponse>;

// All nodes of `responses` count as survivors. INTERNAL if a response is malformed.
StatusOr<ReplicaSurvey> DecodeReplicaSurvey(const SurveyResponses& responses);

// The replica that would win an election.
const SurveyedReplica& LongestLog(const SurveyedGroup& group);
// The replica to rebuild the group from. Its log has every entry that any of them knows to be
// committed, and as many more as possible.
const SurveyedReplica& MostAdvanced(const SurveyedGroup& group);
raft::Index HighestCommit(const SurveyedGroup& group);

bool HasMajority(const std::set<NodeId>& voters, const std::set<NodeId>& live);
// Whether the votes of `live` can elect a leader.
bool CanElect(const SurveyedGroup& group, const std::set<NodeId>& live);

}  // namespace flotilla
