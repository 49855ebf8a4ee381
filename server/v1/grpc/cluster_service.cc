#include "server/v1/grpc/cluster_service.h"

#include <fmt/format.h>

#include <utility>

#include "base/cluster_header.h"
#include "kv/types/limits.h"
#include "raft/transport/grpc_transport.h"
#include "server/metrics/metrics.h"
#include "server/v1/codec/directory_codec.h"
#include "server/v1/codec/recovery_codec.h"
#include "server/v1/codec/redact.h"
#include "server/v1/codec/replication_codec.h"
#include "server/v1/codec/status_codec.h"
#include "server/v1/codec/vacuum_codec.h"
#include "server/v1/grpc/client_addresses.h"
#include "server/v1/grpc/paging.h"
#include "server/v1/grpc/rpc.h"

namespace flotilla {
namespace {

v1::Role EncodeRole(const GroupInfo& group, NodeId self) {
  if (group.core.configuration.learners.contains(self)) return v1::ROLE_LEARNER;
  switch (group.core.role) {
    case raft::Role::kLeader:
      return v1::ROLE_LEADER;
    case raft::Role::kCandidate:
    case raft::Role::kPreCandidate:
      return v1::ROLE_CANDIDATE;
    case raft::Role::kFollower:
      break;
  }
  return v1::ROLE_FOLLOWER;
}

void EncodeMember(const MemberInfo& member, v1::MemberStatus& out) {
  out.set_node_id(member.node.value());
  out.set_address(member.address);
  out.set_voter(member.voter);
  out.set_match_index(member.match.value());
  out.set_active(member.active);
  out.set_in_snapshot(member.in_snapshot);
  if (member.lag) Encode(*member.lag, *out.mutable_lag());
}

void EncodeGroup(const GroupInfo& group, NodeId self, v1::GroupStatus& out) {
  out.set_group_id(group.group.value());
  out.set_role(EncodeRole(group, self));
  out.set_term(group.core.term.value());
  out.set_leader_id(group.core.leader.value());
  out.set_leader_address(group.leader_address);
  out.set_commit_index(group.core.commit.value());
  out.set_applied_index(group.applied.value());
  out.set_last_index(group.core.last.value());
  out.set_snapshot_index(group.core.snapshot.index.value());
  for (const MemberInfo& member : group.members) EncodeMember(member, *out.add_members());
  out.set_joint(group.core.configuration.joint());
  out.set_keys_estimate(group.sizes.keys_estimate);
  out.set_disk_bytes(group.sizes.disk_bytes);
  out.set_sessions(group.counts.sessions);
  out.set_quiescent(group.core.quiescent);
  if (group.replication) Encode(*group.replication, *out.mutable_replication());
}

void EncodeUpgrade(const UpgradeStatus& status, v1::UpgradeStatus& out) {
  out.set_cluster_version(status.active.value());
  out.set_target_version(status.target.value());
  for (const std::string& blocker : status.blockers) out.add_blockers(blocker);
  for (const NodeVersions& node : status.nodes) {
    v1::NodeVersions& added = *out.add_nodes();
    added.set_node_id(node.node.value());
    added.set_address(node.address);
    added.set_error(node.error);
    added.set_binary_version(node.binary);
    added.set_min_cluster_version(node.oldest.value());
    added.set_max_cluster_version(node.newest.value());
    added.set_data_version(node.data.value());
  }
}

}  // namespace

ClusterService::ClusterService(const Options& options, Node* node, const Clock* clock,
                               CallGate gate)
    : options_(options),
      node_(node),
      clock_(clock),
      started_(clock->Now()),
      gate_(std::move(gate)) {}

grpc::ServerUnaryReactor* ClusterService::Status(grpc::CallbackServerContext* context,
                                                 const v1::StatusRequest* request,
                                                 v1::StatusResponse* response) {
  GuardedCall* const reactor = gate_.Begin(context, request);
  if (reactor->refused()) return reactor;
  node_->Info([this, request, response, reactor](const NodeInfo& info) {
    v1::NodeStatus& node = *response->mutable_node();
    node.set_node_id(info.node.value());
    node.set_cluster_id(info.cluster.value());
    node.set_version(options_.version);
    node.set_address(info.address);
    node.set_http_address(options_.http_address);
    node.set_state(EncodeState(info.state));
    EncodeDuration(clock_->Now() - started_, *node.mutable_uptime());
    node.mutable_log()->set_segments(info.log.segments);
    node.mutable_log()->set_live_bytes(info.log.live_bytes);
    node.mutable_log()->set_appended_bytes(info.log.appended_bytes);
    node.mutable_log()->set_syncs(info.log.syncs);
    const MetricsPage::Process process = MetricsPage::ReadProcess();
    EncodeDuration(Duration(static_cast<std::int64_t>(process.cpu_seconds * 1e9)),
                   *node.mutable_cpu());
    node.set_memory_bytes(process.resident_bytes);
    node.set_lost_writes(info.lost_writes.writes);
    node.set_cluster_version(info.cluster_version.value());
    node.set_incarnation(info.incarnation.value());
    for (const Problem& problem : info.health.problems) {
      EncodeProblem(problem, *node.add_problems());
    }
    for (const GroupInfo& group : info.groups) {
      EncodeGroup(group, info.node, *response->add_groups());
    }
    v1::Limits& limits = *response->mutable_limits();
    limits.set_key_bytes_max(kv::kKeyBytesMax);
    limits.set_value_bytes_max(kv::kValueBytesMax);
    limits.set_batch_bytes_max(kv::kBatchBytesMax);
    limits.set_message_bytes_max(raft::kPeerMessageBytesMax);
    reactor->End(KeepPage(WholeListing::kGroups, *request, *response, *response->mutable_groups(),
                          &v1::GroupStatus::group_id));
  });
  return reactor;
}

grpc::ServerUnaryReactor* ClusterService::GetUpgradeStatus(
    grpc::CallbackServerContext* context, const v1::GetUpgradeStatusRequest* request,
    v1::UpgradeStatus* response) {
  return Upgrade(gate_.Begin(context, request), context, /*finalize=*/false, response);
}

grpc::ServerUnaryReactor* ClusterService::FinalizeUpgrade(grpc::CallbackServerContext* context,
                                                          const v1::FinalizeUpgradeRequest* request,
                                                          v1::UpgradeStatus* response) {
  return Upgrade(gate_.Begin(context, request), context, /*finalize=*/true, response);
}

grpc::ServerUnaryReactor* ClusterService::Upgrade(GuardedCall* reactor,
                                                  grpc::CallbackServerContext* context,
                                                  bool finalize, v1::UpgradeStatus* response) {
  if (reactor->refused()) return reactor;
  node_->Upgrade(finalize, DeadlineOf(*context, *clock_, options_.default_timeout),
                 [response, reactor](const StatusOr<UpgradeStatus>& status) {
                   if (status.ok()) EncodeUpgrade(*status, *response);
                   reactor->End(status.status());
                 });
  return reactor;
}

grpc::ServerUnaryReactor* ClusterService::Recover(grpc::CallbackServerContext* context,
                                                  const v1::RecoverRequest* request,
                                                  v1::RecoverResponse* response) {
  constexpr Duration kRecoveryTimeout = std::chrono::minutes(2);
  GuardedCall* const reactor = gate_.Begin(context, request);
  if (reactor->refused()) return reactor;
  node_->Recover(DecodeRecover(*request), DeadlineOf(*context, *clock_, kRecoveryTimeout),
                 [response, reactor](const flotilla::Status& status,
                                     const internal::RecoveryReport& report, bool repeated) {
                   if (status.ok()) EncodeRecovery(report, *response);
                   response->set_already_done(repeated);
                   reactor->End(status);
                 });
  return reactor;
}

// 0 is the first data group, 1 the directory.
bool ClusterService::Knows(std::uint64_t group, GuardedCall* reactor) const {
  const GroupId id(group);
  if (!id || id == kDirectoryGroup || id == kFirstDataGroup) return true;
  if (node_->DirectoryView()->Find(id) != nullptr) return true;
  reactor->End(
      Error(Reason::kGroupNotFound,
            fmt::format("there is no group {}: run `kvctl group list` to see the groups", group)));
  return false;
}

grpc::ServerUnaryReactor* ClusterService::ListNodes(grpc::CallbackServerContext* context,
                                                    const v1::ListNodesRequest* request,
                                                    v1::ListNodesResponse* response) {
  GuardedCall* const reactor = gate_.Begin(context, request);
  if (reactor->refused()) return reactor;
  context->AddInitialMetadata(kClusterIdHeader, std::to_string(node_->cluster_id().value()));
  node_->ListMembers(DeadlineOf(*context, *clock_, options_.default_timeout),
                     [this, response, reactor](const StatusOr<std::vector<MemberInfo>>& members) {
                       if (members.ok()) {
                         // Both remember those that have left, too.
                         const auto image = node_->DirectoryView();
                         const auto gossip = node_->GossipView();
                         for (const MemberInfo& member : *members) {
                           EncodeMember(member, *response->add_nodes());
                           const NodeRecord* node = image->Find(member.node);
                           if (node != nullptr) Encode(*node, *response->add_descriptors());
                           const gossip::Member* heard = gossip->Find(member.node);
                           if (heard != nullptr) Encode(*heard, *response->add_reports());
                         }
                         UseClientAddresses(*node_, *response->mutable_nodes());
                         UseClientAddresses(*node_, *response->mutable_descriptors());
                       }
                       reactor->End(members.status());
                     });
  return reactor;
}

grpc::ServerUnaryReactor* ClusterService::AddReplica(grpc::CallbackServerContext* context,
                                                     const v1::AddReplicaRequest* request,
                                                     v1::AddReplicaResponse* response) {
  GuardedCall* const reactor = gate_.Begin(context, request);
  if (reactor->refused()) return reactor;
  if (!Knows(request->group_id(), reactor)) return reactor;
  if (request->address().empty()) {
    reactor->End(
        Error(Reason::kBadRequest, "the address is empty: give the HOST:PORT of the node to add"));
    return reactor;
  }
  node_->AddReplica(GroupId(request->group_id()), request->address(), request->promote(),
                    DeadlineOf(*context, *clock_, options_.default_timeout),
                    [response, reactor](const StatusOr<NodeId>& node) {
                      if (node.ok()) response->set_node_id(node->value());
                      reactor->End(node.status());
                    });
  return reactor;
}

grpc::ServerUnaryReactor* ClusterService::RemoveReplica(grpc::CallbackServerContext* context,
                                                        const v1::RemoveReplicaRequest* request,
                                                        v1::RemoveReplicaResponse*) {
  GuardedCall* const reactor = gate_.Begin(context, request);
  if (reactor->refused()) return reactor;
  if (!Knows(request->group_id(), reactor)) return reactor;
  // The caller must still be waiting when the node reports that a removal goes on.
  MonoTime deadline = DeadlineOf(*context, *clock_, options_.default_timeout);
  deadline -= std::min<Duration>(std::chrono::seconds(1), (deadline - clock_->Now()) / 10);
  node_->RemoveReplica(GroupId(request->group_id()), NodeId(request->node_id()), deadline,
                       [reactor](const flotilla::Status& status) { reactor->End(status); });
  return reactor;
}

grpc::ServerUnaryReactor* ClusterService::PromoteReplica(grpc::CallbackServerContext* context,
                                                         const v1::PromoteReplicaRequest* request,
                                                         v1::PromoteReplicaResponse*) {
  GuardedCall* const reactor = gate_.Begin(context, request);
  if (reactor->refused()) return reactor;
  if (!Knows(request->group_id(), reactor)) return reactor;
  node_->PromoteReplica(GroupId(request->group_id()), NodeId(request->node_id()),
                        DeadlineOf(*context, *clock_, options_.default_timeout),
                        [reactor](const flotilla::Status& status) { reactor->End(status); });
  return reactor;
}

grpc::ServerUnaryReactor* ClusterService::TransferLeadership(
    grpc::CallbackServerContext* context, const v1::TransferLeadershipRequest* request,
    v1::TransferLeadershipResponse* response) {
  GuardedCall* const reactor = gate_.Begin(context, request);
  if (reactor->refused()) return reactor;
  if (!Knows(request->group_id(), reactor)) return reactor;
  node_->TransferLeadership(GroupId(request->group_id()), NodeId(request->node_id()),
                            DeadlineOf(*context, *clock_, options_.default_timeout),
                            [response, reactor](const StatusOr<NodeId>& leader) {
                              if (leader.ok()) response->set_leader_id(leader->value());
                              reactor->End(leader.status());
                            });
  return reactor;
}

grpc::ServerUnaryReactor* ClusterService::TriggerSnapshot(grpc::CallbackServerContext* context,
                                                          const v1::TriggerSnapshotRequest* request,
                                                          v1::TriggerSnapshotResponse* response) {
  GuardedCall* const reactor = gate_.Begin(context, request);
  if (reactor->refused()) return reactor;
  if (!Knows(request->group_id(), reactor)) return reactor;
  node_->TriggerSnapshot(GroupId(request->group_id()), NodeId(request->node_id()),
                         DeadlineOf(*context, *clock_, options_.default_timeout),
                         [response, reactor](const StatusOr<Node::SnapshotTaken>& taken) {
                           if (taken.ok()) {
                             response->set_index(taken->index.value());
                             response->set_bytes(taken->bytes);
                           }
                           reactor->End(taken.status());
                         });
  return reactor;
}

grpc::ServerUnaryReactor* ClusterService::VacuumStatus(grpc::CallbackServerContext* context,
                                                       const v1::VacuumStatusRequest* request,
                                                       v1::VacuumStatusResponse* response) {
  GuardedCall* const reactor = gate_.Begin(context, request);
  if (reactor->refused()) return reactor;
  node_->Info([this, request, response, reactor](const NodeInfo& info) {
    EncodeVacuums(info, *node_->DirectoryView(), *response);
    reactor->End(KeepPage(WholeListing::kVacuums, *request, *response, *response->mutable_groups(),
                          &v1::GroupVacuum::group_id));
  });
  return reactor;
}

grpc::ServerUnaryReactor* ClusterService::VacuumRun(grpc::CallbackServerContext* context,
                                                    const v1::VacuumRunRequest* request,
                                                    v1::VacuumRunResponse* response) {
  GuardedCall* const reactor = gate_.Begin(context, request);
  if (reactor->refused()) return reactor;
  if (!Knows(request->group_id(), reactor)) return reactor;
  node_->RunVacuum(GroupId(request->group_id()),
                   DeadlineOf(*context, *clock_, options_.default_timeout),
                   [response, reactor](const StatusOr<VacuumReport>& done) {
                     if (done.ok()) EncodeVacuum(*done, *response->mutable_run());
                     reactor->End(done.status());
                   });
  return reactor;
}

grpc::ServerUnaryReactor* ClusterService::SetReplication(grpc::CallbackServerContext* context,
                                                         const v1::SetReplicationRequest* request,
                                                         v1::SetReplicationResponse* response) {
  GuardedCall* const reactor = gate_.Begin(context, request);
  if (reactor->refused()) return reactor;
  SetReplicationCall call{.group = GroupId(request->group_id())};
  if (request->has_replication()) {
    StatusOr<ReplicationChange> change = Decode(request->replication());
    if (!change.ok()) {
      reactor->End(change.status());
      return reactor;
    }
    call.change = *std::move(change);
  }
  node_->ChangeDirectory(std::move(call), DeadlineOf(*context, *clock_, options_.default_timeout),
                         [response, reactor](const DirectoryAnswer& answer) {
                           Encode(answer.unsettled, *response->mutable_unsettled());
                           reactor->End(answer.status);
                         });
  return reactor;
}

grpc::ServerUnaryReactor* ClusterService::ListLostWrites(grpc::CallbackServerContext* context,
                                                         const v1::ListLostWritesRequest* request,
                                                         v1::ListLostWritesResponse* response) {
  GuardedCall* const reactor = gate_.Begin(context, request);
  if (reactor->refused()) return reactor;
  node_->ListLostWrites(DeadlineOf(*context, *clock_, options_.default_timeout),
                        [response, reactor](const LostListing& listing) {
                          Encode(listing, *response);
                          reactor->End(absl::OkStatus());
                        });
  return reactor;
}

template <class Request>
grpc::ServerUnaryReactor* ClusterService::AskLostWrites(
    grpc::CallbackServerContext* context, const Request& request,
    std::function<flotilla::Status(const LostAnswer&, const auth::Permit&)> take) {
  GuardedCall* const reactor = gate_.Begin(context, &request);
  if (reactor->refused()) return reactor;
  StatusOr<LostRequest> asked = Decode(request);
  if (!asked.ok()) {
    reactor->End(asked.status());
    return reactor;
  }
  node_->AskLostWrites(
      NodeId(request.node_id()), *std::move(asked),
      DeadlineOf(*context, *clock_, options_.default_timeout),
      [reactor, take = std::move(take)](const LostAnswer& answer) {
        reactor->End(answer.status.ok() ? take(answer, reactor->permit()) : answer.status);
      });
  return reactor;
}

grpc::ServerUnaryReactor* ClusterService::ReadLostWrites(grpc::CallbackServerContext* context,
                                                         const v1::ReadLostWritesRequest* request,
                                                         v1::ReadLostWritesResponse* response) {
  return AskLostWrites(context, *request,
                       [this, response](const LostAnswer& answer, const auth::Permit& permit) {
                         Encode(answer.page, *node_->DirectoryView(), *response);
                         if (Administers(permit.rights(), *response)) return permit.CheckCurrent();
                         return permit.Deny("read lost writes of keys that it does not administer");
                       });
}

grpc::ServerUnaryReactor* ClusterService::DiscardLostWrites(
    grpc::CallbackServerContext* context, const v1::DiscardLostWritesRequest* request,
    v1::DiscardLostWritesResponse*) {
  return AskLostWrites(context, *request,
                       [](const LostAnswer&, const auth::Permit&) { return absl::OkStatus(); });
}

template <class Request, class Response>
grpc::ServerUnaryReactor* ClusterService::SetRole(grpc::CallbackServerContext* context,
                                                  const Request* request, NodeRole role,
                                                  Response* response) {
  GuardedCall* const reactor = gate_.Begin(context, request);
  if (reactor->refused()) return reactor;
  const NodeId node(request->node_id());
  DirectoryCall call = SetNodeRoleCall{.node = node, .role = role};
  if (request->dry_run()) call = PlanCall{.node = node};
  node_->ChangeDirectory(std::move(call), DeadlineOf(*context, *clock_, options_.default_timeout),
                         [response, reactor](const DirectoryAnswer& answer) {
                           response->set_job_id(answer.job.value());
                           response->set_plan(answer.text);
                           reactor->End(answer.status);
                         });
  return reactor;
}

grpc::ServerUnaryReactor* ClusterService::DrainNode(grpc::CallbackServerContext* context,
                                                    const v1::DrainNodeRequest* request,
                                                    v1::DrainNodeResponse* response) {
  return SetRole(context, request, request->undo() ? NodeRole::kActive : NodeRole::kDraining,
                 response);
}

grpc::ServerUnaryReactor* ClusterService::DecommissionNode(
    grpc::CallbackServerContext* context, const v1::DecommissionNodeRequest* request,
    v1::DecommissionNodeResponse* response) {
  return SetRole(context, request, NodeRole::kDecommissioned, response);
}

}  // namespace flotilla
