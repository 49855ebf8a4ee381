// RecoveryPeers: finds the survivors of a disaster, and sends them the requests of one run.
//
// Requests go by address, so they need neither a quorum nor a current node registry. The methods
// run on the strand of the caller's scope.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "base/clock.h"
#include "base/task.h"
#include "node/recovery/survey.h"
#include "raft/transport/transport.h"
#include "shard/api/members.h"

namespace flotilla {

class RecoveryPeers {
 public:
  struct World {
    // It outlives this object.
    raft::Transport* transport = nullptr;
    ClusterId cluster;
    NodeId self;
    // Handles a request to this node.
    std::function<void(const Bytes&, UniqueFunction<void(StatusOr<Bytes>)>)> local;
  };
  RecoveryPeers(World world, std::uint64_t run) : world_(std::move(world)), run_(run) {}

  // Surveys the `members` and all that they name in turn. The most advanced copy of the registry
  // decides who is a member. Each of those must respond unless it is `dead` or fenced, and none of
  // `dead` may show a sign of life: MEMBERSHIP_REFUSED otherwise, or NODE_NOT_FOUND.
  Task<StatusOr<SurveyResponses>> Discover(std::map<NodeId, std::string> members,
                                           std::set<NodeId> dead);

  // These are valid after Discover().
  const Members& registry() const { return registry_; }
  // The nodes that were named, and those that earlier runs have fenced.
  const std::set<NodeId>& fenced() const { return fenced_; }

  // All requests are sent together. The error names a node that failed.
  Task<StatusOr<SurveyResponses>> Ask(std::map<NodeId, internal::RecoveryRequest> requests);
  Task<StatusOr<SurveyResponses>> AskAll(internal::RecoveryRequest request);

 private:
  struct Call {
    NodeId node;
    std::string address;
    internal::RecoveryRequest request = {};
    StatusOr<internal::RecoveryResponse> response = absl::UnknownError("not sent");
  };
  // What the nodes said, or why they did not.
  struct Census {
    SurveyResponses responses;
    std::map<NodeId, Call> failures;
  };

  Task<std::vector<Call>> CallAll(std::vector<Call> calls, Duration timeout);
  Task<Census> TakeCensus(std::map<NodeId, std::string> members, std::set<NodeId> dead);
  // Leaves only the survivors in `census.responses`.
  Status CheckCensus(Census& census, const std::set<NodeId>& dead);
  Status CheckMembers(const Census& census, const std::set<NodeId>& dead) const;

  const World world_;
  const std::uint64_t run_;
  // The addresses of the nodes that have responded. Discover() leaves only the survivors.
  std::map<NodeId, std::string> addresses_;
  Members registry_;
  std::set<NodeId> fenced_;
};

}  // namespace flotilla
