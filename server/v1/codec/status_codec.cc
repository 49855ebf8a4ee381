#include "server/v1/codec/status_codec.h"

namespace flotilla {
namespace {

v1::ProblemKind EncodeProblemKind(ProblemKind kind) {
  switch (kind) {
    case ProblemKind::kShardUnavailable:
      return v1::PROBLEM_KIND_SHARD_UNAVAILABLE;
    case ProblemKind::kReplicaStalled:
      return v1::PROBLEM_KIND_REPLICA_STALLED;
    case ProblemKind::kLinkBroken:
      return v1::PROBLEM_KIND_LINK_BROKEN;
    case ProblemKind::kPeerUnreachable:
      return v1::PROBLEM_KIND_PEER_UNREACHABLE;
    case ProblemKind::kDuplicateIdentity:
      return v1::PROBLEM_KIND_DUPLICATE_IDENTITY;
    case ProblemKind::kReplicaDiffers:
      return v1::PROBLEM_KIND_REPLICA_DIFFERS;
  }
  return v1::PROBLEM_KIND_UNSPECIFIED;
}

}  // namespace

v1::NodeState EncodeState(NodeState state) {
  switch (state) {
    case NodeState::kForming:
      return v1::NODE_STATE_FORMING;
    case NodeState::kJoining:
      return v1::NODE_STATE_JOINING;
    case NodeState::kServing:
      return v1::NODE_STATE_SERVING;
    case NodeState::kStopping:
      return v1::NODE_STATE_STOPPING;
    case NodeState::kSlowDisk:
      return v1::NODE_STATE_SLOW_DISK;
    case NodeState::kLeft:
      return v1::NODE_STATE_LEFT;
  }
  return v1::NODE_STATE_UNSPECIFIED;
}

void EncodeProblem(const Problem& problem, v1::Problem& out) {
  out.set_kind(EncodeProblemKind(problem.kind));
  out.set_group_id(problem.group.value());
  out.set_node_id(problem.node.value());
  out.set_message(problem.message);
}

}  // namespace flotilla
