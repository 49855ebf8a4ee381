#include "node/recovery/recovery_peers.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <iterator>

#include "archive/pending.h"
#include "raft/peer_calls.h"

namespace flotilla {
namespace {

constexpr Duration kCensusTimeout = std::chrono::seconds(3);
constexpr Duration kRecoveryCallTimeout = std::chrono::seconds(10);
// A node counts as dead only if no survivor has heard it for this long.
constexpr Duration kDeadSilence = std::chrono::seconds(2);
constexpr int kCensusesMax = 3;

// Whether the error shows that the node is not at its address. Any other comes from the node.
bool IsAbsence(const Status& status) {
  const Reason reason = ReasonOf(status);
  return reason == Reason::kUnreachable || reason == Reason::kDeadlineExceeded ||
         reason == Reason::kWrongCluster;
}

Status NodeIsAlive(NodeId node, std::string_view evidence) {
  return Error(Reason::kMembershipRefused,
               fmt::format("node {} is alive: {}. Leave it out of --dead, or stop it for good",
                           node.value(), evidence));
}

// How much longer the dead nodes must stay silent, and why.
std::pair<Duration, Status> MissingSilence(const SurveyResponses& responses,
                                           const std::set<NodeId>& dead) {
  std::pair<Duration, Status> most;
  for (const auto& [node, response] : responses) {
    int place = 0;
    for (const NodeId suspect : dead) {
      if (place == response.silent_ms_size()) break;
      const Duration missing =
          kDeadSilence - std::chrono::milliseconds(response.silent_ms(place++));
      if (missing <= most.first) continue;
      most = {missing, NodeIsAlive(suspect, fmt::format("node {} still hears it", node.value()))};
    }
  }
  return most;
}

}  // namespace

Task<std::vector<RecoveryPeers::Call>> RecoveryPeers::CallAll(std::vector<Call> calls,
                                                              Duration timeout) {
  const std::vector<archive::Pending<StatusOr<Bytes>>> pending(calls.size());
  for (std::size_t i = 0; i < calls.size(); ++i) {
    internal::RecoveryRequest& request = calls[i].request;
    request.set_cluster_id(world_.cluster.value());
    request.set_node_id(calls[i].node.value());
    request.set_sender_id(world_.self.value());
    request.set_run(run_);
    Bytes body(request.SerializeAsString());
    if (calls[i].node == world_.self) {
      world_.local(body, pending[i].Callback());
    } else {
      world_.transport->CallAddress(calls[i].address,
                                    static_cast<std::uint32_t>(raft::PeerMethod::kRecovery),
                                    std::move(body), timeout, pending[i].Callback());
    }
  }
  for (std::size_t i = 0; i < calls.size(); ++i) {
    const StatusOr<Bytes> body = co_await pending[i].Get();
    internal::RecoveryResponse response;
    if (!body.ok()) {
      calls[i].response = body.status();
    } else if (response.ParseFromString(std::string(body->view()))) {
      calls[i].response = std::move(response);
    } else {
      calls[i].response = Error(Reason::kInternal, "its response is malformed");
    }
  }
  co_return calls;
}

Task<StatusOr<SurveyResponses>> RecoveryPeers::Ask(
    std::map<NodeId, internal::RecoveryRequest> requests) {
  std::vector<Call> calls;
  for (auto& [node, request] : requests) {
    calls.push_back({.node = node, .address = addresses_.at(node), .request = std::move(request)});
  }
  calls = co_await CallAll(std::move(calls), kRecoveryCallTimeout);
  SurveyResponses responses;
  for (Call& call : calls) {
    if (!call.response.ok()) {
      co_return Annotate(call.response.status(),
                         fmt::format("node {} at {}", call.node.value(), call.address));
    }
    responses.emplace(call.node, *std::move(call.response));
  }
  co_return responses;
}

Task<StatusOr<SurveyResponses>> RecoveryPeers::AskAll(internal::RecoveryRequest request) {
  std::map<NodeId, internal::RecoveryRequest> requests;
  for (const auto& [node, address] : addresses_) requests.emplace(node, request);
  StatusOr<SurveyResponses> responses = co_await Ask(std::move(requests));
  co_return responses;
}

Task<RecoveryPeers::Census> RecoveryPeers::TakeCensus(std::map<NodeId, std::string> members,
                                                      std::set<NodeId> dead) {
  internal::RecoveryRequest request;
  internal::RecoveryRequest::Survey& survey = *request.mutable_survey();
  for (const NodeId node : dead) survey.add_suspects(node.value());
  Census census;
  addresses_.clear();
  members.try_emplace(world_.self);
  // Nodes may know different addresses of one member.
  std::set<std::pair<NodeId, std::string>> known(members.begin(), members.end());
  for (std::set<std::pair<NodeId, std::string>> tried; tried.size() < known.size();) {
    std::vector<Call> calls;
    for (const auto& [node, address] : known) {
      if (!tried.emplace(node, address).second || addresses_.contains(node)) continue;
      calls.push_back({.node = node, .address = address, .request = request});
    }
    calls = co_await CallAll(std::move(calls), kCensusTimeout);
    for (Call& call : calls) {
      if (!call.response.ok()) {
        const auto [failure, first] = census.failures.try_emplace(call.node, call);
        if (!first && !IsAbsence(call.response.status())) failure->second = std::move(call);
        continue;
      }
      for (const internal::RecoveryNode& member : call.response->members()) {
        known.emplace(NodeId(member.id()), member.address());
      }
      addresses_[call.node] = call.address;
      census.responses[call.node] = *std::move(call.response);
    }
  }
  std::erase_if(census.failures, [&](const auto& one) { return addresses_.contains(one.first); });
  co_return census;
}

Status RecoveryPeers::CheckCensus(Census& census, const std::set<NodeId>& dead) {
  fenced_.clear();
  for (const auto& [node, response] : census.responses) {
    for (const std::uint64_t id : response.file().fenced_nodes()) fenced_.emplace(id);
  }
  for (const NodeId node : dead) {
    if (fenced_.contains(node)) continue;
    const auto failure = census.failures.find(node);
    if (census.responses.contains(node)) {
      return NodeIsAlive(node, "it responds at " + addresses_[node]);
    }
    if (failure != census.failures.end() && !IsAbsence(failure->second.response.status())) {
      return NodeIsAlive(node, "a process responds at " + failure->second.address);
    }
  }
  fenced_.insert(dead.begin(), dead.end());
  std::erase_if(census.responses, [&](const auto& one) { return fenced_.contains(one.first); });
  ASSIGN_OR_RETURN(const ReplicaSurvey survey, DecodeReplicaSurvey(census.responses));
  const auto copies = survey.groups.find(kDirectoryGroup);
  if (copies == survey.groups.end() || MostAdvanced(copies->second).range.start.empty()) {
    return Error(Reason::kNotReady,
                 "no node that responds has a copy of the directory: if there is no other "
                 "survivor, restore a backup into a new cluster");
  }
  ASSIGN_OR_RETURN(registry_, DecodeMembers(MostAdvanced(copies->second).configuration.context));
  std::erase_if(census.responses,
                [&](const auto& one) { return registry_.Find(one.first) == nullptr; });
  std::erase_if(addresses_, [&](const auto& one) { return !census.responses.contains(one.first); });
  if (!addresses_.contains(world_.self)) {
    return Error(Reason::kNotReady, "this node is not a member of the cluster: ask another node");
  }
  return CheckMembers(census, dead);
}

Status RecoveryPeers::CheckMembers(const Census& census, const std::set<NodeId>& dead) const {
  // A shard may have a member that joined after the surviving registry was last updated.
  std::set<NodeId> members;
  for (const MemberRecord& record : registry_.records) members.insert(record.node);
  ASSIGN_OR_RETURN(const ReplicaSurvey survey, DecodeReplicaSurvey(census.responses));
  for (const auto& [group, replicas] : survey.groups) {
    const std::set<NodeId>& voters = LongestLog(replicas).configuration.voters;
    members.insert(voters.lower_bound(registry_.next_node), voters.end());
  }
  for (const NodeId node : dead) {
    if (!node || (node >= registry_.next_node && !members.contains(node))) {
      return Error(Reason::kNodeNotFound, fmt::format("there is no node {}", node.value()));
    }
  }
  std::vector<std::string> missing;
  for (const NodeId node : members) {
    if (fenced_.contains(node) || census.responses.contains(node)) continue;
    const auto failure = census.failures.find(node);
    if (failure == census.failures.end()) {
      missing.push_back(fmt::format("node {} (address unknown)", node.value()));
      continue;
    }
    const Call& call = failure->second;
    const std::string name = fmt::format("node {} at {}", node.value(), call.address);
    if (ReasonOf(call.response.status()) == Reason::kUnimplemented) {
      return Error(Reason::kVersionMismatch,
                   name + " runs a release before 0.5.0: restart it with a newer one");
    }
    if (!IsAbsence(call.response.status())) return Annotate(call.response.status(), name);
    missing.push_back(name);
  }
  if (missing.empty()) return absl::OkStatus();
  return Error(Reason::kMembershipRefused,
               fmt::format("no response from {}: every member must be running, or be named in "
                           "--dead",
                           fmt::join(missing, ", ")));
}

Task<StatusOr<SurveyResponses>> RecoveryPeers::Discover(std::map<NodeId, std::string> members,
                                                        std::set<NodeId> dead) {
  for (int round = 1;; ++round) {
    Census census = co_await TakeCensus(members, dead);
    if (const Status checked = CheckCensus(census, dead); !checked.ok()) co_return checked;
    const auto [missing, refusal] = MissingSilence(census.responses, dead);
    if (refusal.ok()) co_return std::move(census.responses);
    if (round == kCensusesMax) co_return refusal;
    const bool go_on = co_await SleepFor(missing + kDeadSilence / 20);
    if (!go_on) co_return refusal;
  }
}

}  // namespace flotilla
