// Admin: the calls of the services Cluster and Directory, for tools: status, members, leadership,
// snapshots; keyspaces, shards, jobs; open transactions; vacuums; KV.History and KV.Aggregate.
//
// Thin on purpose: requests and answers are the API's own messages. Blocking; any thread.
#pragma once

#include <functional>
#include <list>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <vector>

#include "base/clock.h"
#include "base/status.h"
#include "base/tls.h"
#include "client/login.h"
#include "flotilla/v1/auth.grpc.pb.h"
#include "flotilla/v1/cluster.grpc.pb.h"
#include "flotilla/v1/directory.grpc.pb.h"
#include "flotilla/v1/kv.grpc.pb.h"
#include "flotilla/v1/transactions.grpc.pb.h"

namespace flotilla::client {

// Of OUTCOME_UNKNOWN: the name of the request.
inline constexpr std::string_view kRequestMetadata = "request";

class Admin {
 public:
  // `timeout`: of each call. What is watched may take longer, but a node that shows no sign of life
  // for about twice as long, or a minute, is given up.
  Admin(std::vector<std::string> endpoints, Duration timeout);
  // The same over TLS, unless `tls` is null, and with the tokens of `login`, which needs TLS.
  Admin(std::vector<std::string> endpoints, Duration timeout, std::shared_ptr<Tls> tls,
        std::shared_ptr<Login> login = nullptr);
  ~Admin();

  const std::vector<std::string>& endpoints() const { return endpoints_; }
  const std::shared_ptr<Tls>& tls() const { return tls_; }
  const std::shared_ptr<Login>& login() const { return login_; }
  // Another Admin, and a channel (see NewChannel()), with the same TLS and login.
  Admin With(std::vector<std::string> endpoints, Duration timeout) const {
    return {std::move(endpoints), timeout, tls_, login_};
  }
  std::shared_ptr<grpc::Channel> ChannelTo(const std::string& address, Duration watch) const;

  // Asks these nodes at the same time; an answer or an error for each, in their order.
  std::vector<StatusOr<v1::StatusResponse>> StatusOf(const std::vector<std::string>& addresses);

  // The rest goes to the first endpoint that can be reached, which forwards it to the leader. A
  // change that a node may have made though its answer was lost ends with OUTCOME_UNKNOWN, unless
  // another node says that it is made.
  StatusOr<v1::ListNodesResponse> ListNodes();
  StatusOr<v1::AddReplicaResponse> AddReplica(const v1::AddReplicaRequest& request);
  StatusOr<v1::RemoveReplicaResponse> RemoveReplica(const v1::RemoveReplicaRequest& request);
  StatusOr<v1::PromoteReplicaResponse> PromoteReplica(const v1::PromoteReplicaRequest& request);
  StatusOr<v1::TransferLeadershipResponse> TransferLeadership(
      const v1::TransferLeadershipRequest& request);
  StatusOr<v1::TriggerSnapshotResponse> TriggerSnapshot(const v1::TriggerSnapshotRequest& request);
  StatusOr<v1::DrainNodeResponse> DrainNode(const v1::DrainNodeRequest& request);
  StatusOr<v1::DecommissionNodeResponse> DecommissionNode(
      const v1::DecommissionNodeRequest& request);

  // Of the transactions that this very node keeps.
  StatusOr<v1::ListTransactionsResponse> ListTransactions(const std::string& address);
  StatusOr<v1::ListLocksResponse> ListLocks(const std::string& address);
  StatusOr<v1::ListDeadlocksResponse> ListDeadlocks(const std::string& address);
  Status AbortTransaction(const std::string& address, std::uint64_t transaction_id);

  // Of the replicas of this very node.
  StatusOr<v1::VacuumStatusResponse> VacuumStatus(const std::string& address);
  StatusOr<v1::VacuumRunResponse> VacuumRun(const std::string& address, std::uint64_t group_id);

  // The versions of a key, by its group's leader.
  StatusOr<v1::HistoryResponse> History(const v1::HistoryRequest& request);
  // Any node adds up what all shards say.
  StatusOr<v1::AggregateResponse> Aggregate(const v1::AggregateRequest& request);

  // A unary call of the directory: Directory(&v1::Directory::Stub::SplitShard, request).
  template <class Request, class Response>
  StatusOr<Response> Directory(grpc::Status (v1::Directory::Stub::*method)(grpc::ClientContext*,
                                                                           const Request&,
                                                                           Response*),
                               const std::type_identity_t<Request>& request) {
    return AnyEndpoint<v1::Directory::Stub, Request, Response>(method, request);
  }
  // The same of the cluster: Cluster(&v1::Cluster::Stub::SetReplication, request).
  template <class Request, class Response>
  StatusOr<Response> Cluster(grpc::Status (v1::Cluster::Stub::*method)(grpc::ClientContext*,
                                                                       const Request&, Response*),
                             const std::type_identity_t<Request>& request) {
    return AnyEndpoint<v1::Cluster::Stub, Request, Response>(method, request);
  }
  // The same for users and roles: Auth(&v1::Auth::Stub::CreateUser, request).
  template <class Request, class Response>
  StatusOr<Response> Auth(grpc::Status (v1::Auth::Stub::*method)(grpc::ClientContext*,
                                                                 const Request&, Response*),
                          const std::type_identity_t<Request>& request) {
    return AnyEndpoint<v1::Auth::Stub, Request, Response>(method, request);
  }
  // `news` gets every message until it returns false or the server ends the stream. Without a
  // timeout; tried at another endpoint as long as none has answered.
  Status WatchJobs(const v1::WatchJobsRequest& request,
                   const std::function<bool(const v1::WatchJobsResponse&)>& news);
  // Discards the token if the node has refused it. Returns whether a second attempt may succeed.
  bool RefusedToken(const grpc::Status& status) const;

 private:
  struct Stubs {
    std::unique_ptr<v1::Auth::Stub> auth;
    std::unique_ptr<v1::Cluster::Stub> cluster;
    std::unique_ptr<v1::Directory::Stub> directory;
    std::unique_ptr<v1::KV::Stub> kv;
    std::unique_ptr<v1::Transactions::Stub> transactions;
    std::shared_ptr<grpc::Channel> channel;       // theirs
    std::shared_ptr<const TlsMaterial> material;  // What the channel was made with.
  };

  Stubs& StubsFor(const std::string& address);
  template <class Stub>
  Stub& StubFor(const std::string& address) {
    if constexpr (std::is_same_v<Stub, v1::Cluster::Stub>) {
      return *StubsFor(address).cluster;
    } else if constexpr (std::is_same_v<Stub, v1::Auth::Stub>) {
      return *StubsFor(address).auth;
    } else if constexpr (std::is_same_v<Stub, v1::KV::Stub>) {
      return *StubsFor(address).kv;
    } else if constexpr (std::is_same_v<Stub, v1::Transactions::Stub>) {
      return *StubsFor(address).transactions;
    } else {
      return *StubsFor(address).directory;
    }
  }
  // A unary call to this very node.
  template <class Stub, class Request, class Response>
  StatusOr<Response> At(const std::string& address,
                        grpc::Status (Stub::*method)(grpc::ClientContext*, const Request&,
                                                     Response*),
                        const Request& request);
  // False: it is still being connected to when a call's time is over, as where a machine is powered
  // off. The end of a call would not tell that from one that has left and is not answered.
  bool Connects(const std::string& address);
  // One attempt per endpoint, for as long as none can be reached. `request`: its message's name.
  Status Each(const std::string& request,
              const std::function<grpc::Status(const std::string&, grpc::ClientContext&)>& attempt);
  template <class Stub, class Request, class Response>
  StatusOr<Response> AnyEndpoint(grpc::Status (Stub::*method)(grpc::ClientContext*, const Request&,
                                                              Response*),
                                 const Request& request) {
    Response response;
    RETURN_IF_ERROR(Each(std::string(Request::descriptor()->name()),
                         [&](const std::string& endpoint, grpc::ClientContext& context) {
                           response.Clear();
                           return (StubFor<Stub>(endpoint).*method)(&context, request, &response);
                         }));
    return response;
  }

  const std::vector<std::string> endpoints_;
  const Duration timeout_;
  const std::shared_ptr<Tls> tls_;
  const std::shared_ptr<Login> login_;
  std::mutex mutex_;
  // The last ones are current. Calls may still use those from before a renewal of the certificate.
  std::map<std::string, std::list<Stubs>> stubs_;  // guarded by mutex_
};

}  // namespace flotilla::client
