// ClusterService: flotilla.v1.Cluster over gRPC's callback API. Thin: everything is the node's.
#pragma once

#include <grpcpp/grpcpp.h>

#include <functional>
#include <string>

#include "base/clock.h"
#include "flotilla/v1/cluster.grpc.pb.h"
#include "node/node.h"
#include "server/v1/grpc/call_gate.h"

namespace flotilla {

class ClusterService final : public v1::Cluster::CallbackService {
 public:
  struct Options {
    std::string version;
    std::string http_address;
    Duration default_timeout = std::chrono::seconds(10);
  };
  // All outlive the service.
  ClusterService(const Options& options, Node* node, const Clock* clock, CallGate gate = {});

  grpc::ServerUnaryReactor* Status(grpc::CallbackServerContext* context,
                                   const v1::StatusRequest* request,
                                   v1::StatusResponse* response) override;
  grpc::ServerUnaryReactor* ListNodes(grpc::CallbackServerContext* context,
                                      const v1::ListNodesRequest* request,
                                      v1::ListNodesResponse* response) override;
  grpc::ServerUnaryReactor* AddReplica(grpc::CallbackServerContext* context,
                                       const v1::AddReplicaRequest* request,
                                       v1::AddReplicaResponse* response) override;
  grpc::ServerUnaryReactor* RemoveReplica(grpc::CallbackServerContext* context,
                                          const v1::RemoveReplicaRequest* request,
                                          v1::RemoveReplicaResponse* response) override;
  grpc::ServerUnaryReactor* PromoteReplica(grpc::CallbackServerContext* context,
                                           const v1::PromoteReplicaRequest* request,
                                           v1::PromoteReplicaResponse* response) override;
  grpc::ServerUnaryReactor* TransferLeadership(grpc::CallbackServerContext* context,
                                               const v1::TransferLeadershipRequest* request,
                                               v1::TransferLeadershipResponse* response) override;
  grpc::ServerUnaryReactor* TriggerSnapshot(grpc::CallbackServerContext* context,
                                            const v1::TriggerSnapshotRequest* request,
                                            v1::TriggerSnapshotResponse* response) override;
  grpc::ServerUnaryReactor* VacuumStatus(grpc::CallbackServerContext* context,
                                         const v1::VacuumStatusRequest* request,
                                         v1::VacuumStatusResponse* response) override;
  grpc::ServerUnaryReactor* VacuumRun(grpc::CallbackServerContext* context,
                                      const v1::VacuumRunRequest* request,
                                      v1::VacuumRunResponse* response) override;
  grpc::ServerUnaryReactor* SetReplication(grpc::CallbackServerContext* context,
                                           const v1::SetReplicationRequest* request,
                                           v1::SetReplicationResponse* response) override;
  grpc::ServerUnaryReactor* ListLostWrites(grpc::CallbackServerContext* context,
                                           const v1::ListLostWritesRequest* request,
                                           v1::ListLostWritesResponse* response) override;
  grpc::ServerUnaryReactor* ReadLostWrites(grpc::CallbackServerContext* context,
                                           const v1::ReadLostWritesRequest* request,
                                           v1::ReadLostWritesResponse* response) override;
  grpc::ServerUnaryReactor* DiscardLostWrites(grpc::CallbackServerContext* context,
                                              const v1::DiscardLostWritesRequest* request,
                                              v1::DiscardLostWritesResponse* response) override;
  grpc::ServerUnaryReactor* DrainNode(grpc::CallbackServerContext* context,
                                      const v1::DrainNodeRequest* request,
                                      v1::DrainNodeResponse* response) override;
  grpc::ServerUnaryReactor* DecommissionNode(grpc::CallbackServerContext* context,
                                             const v1::DecommissionNodeRequest* request,
                                             v1::DecommissionNodeResponse* response) override;
  grpc::ServerUnaryReactor* GetUpgradeStatus(grpc::CallbackServerContext* context,
                                             const v1::GetUpgradeStatusRequest* request,
                                             v1::UpgradeStatus* response) override;
  grpc::ServerUnaryReactor* FinalizeUpgrade(grpc::CallbackServerContext* context,
                                            const v1::FinalizeUpgradeRequest* request,
                                            v1::UpgradeStatus* response) override;
  grpc::ServerUnaryReactor* Recover(grpc::CallbackServerContext* context,
                                    const v1::RecoverRequest* request,
                                    v1::RecoverResponse* response) override;

 private:
  grpc::ServerUnaryReactor* Upgrade(GuardedCall* reactor, grpc::CallbackServerContext* context,
                                    bool finalize, v1::UpgradeStatus* response);
  // Says what a drain would do, or gives the node its role.
  template <class Request, class Response>
  grpc::ServerUnaryReactor* SetRole(grpc::CallbackServerContext* context, const Request* request,
                                    NodeRole role, Response* response);
  // `take` gets a successful result, and returns the status of the call.
  template <class Request>
  grpc::ServerUnaryReactor* AskLostWrites(
      grpc::CallbackServerContext* context, const Request& request,
      std::function<flotilla::Status(const LostAnswer&, const auth::Permit&)> take);
  // False when the group is none of the cluster's; the call has then been answered.
  bool Knows(std::uint64_t group, GuardedCall* reactor) const;

  const Options options_;
  Node* const node_;
  const Clock* const clock_;
  const MonoTime started_;
  const CallGate gate_;
};

}  // namespace flotilla
