// EtcdSource: a client of the etcd that is being imported. It has no call that changes etcd.
//
// Any thread. Calls block, and try the endpoints in turn. A revision that etcd has compacted is
// TIMESTAMP_TOO_OLD, and a response from another cluster than the first one is WRONG_CLUSTER.
#pragma once

#include <grpcpp/impl/codegen/proto_utils.h>

#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "base/mutex.h"
#include "client/internal/transport/endpoint_rotation.h"
#include "client/internal/transport/grpc_world.h"
#include "cmd/kvctl/transfer/etcd_data.h"
#include "etcd/server.pb.h"

namespace flotilla::kvctl {

// As the start of a range, etcd's first key. As its end, no bound.
inline const std::string kEtcdUnbounded(1, '\0');

struct EtcdEndpoint {
  // Its position in the list of endpoints.
  std::size_t index = 0;
  std::string address;
  std::shared_ptr<grpc::Channel> channel;
};

class EtcdSource final : public EtcdData {
 public:
  struct Options {
    // Separated by commas. Each may start with http:// or https://.
    std::string endpoints;
    TlsFiles tls;
    std::string user;
    std::string password;
    // The time limit of each attempt.
    Duration timeout{0};
  };

  // Does not connect yet.
  static StatusOr<std::unique_ptr<EtcdSource>> Open(const Options& options);

  // 0 before the first response.
  std::uint64_t cluster_id() const { return cluster_id_; }
  // WRONG_CLUSTER if the endpoints that respond belong to different clusters.
  Status CheckEndpoints();
  StatusOr<etcdserverpb::RangeResponse> Range(const etcdserverpb::RangeRequest& request);

  // A linearizable read.
  StatusOr<std::int64_t> Revision() override;
  Status Scan(std::int64_t revision, const Visitor& visit) override;
  StatusOr<std::optional<mvccpb::KeyValue>> Get(const std::string& key,
                                                std::int64_t revision) override;
  // The leases that one member knows.
  StatusOr<std::vector<std::int64_t>> LeaseIds() override;
  StatusOr<std::chrono::seconds> GrantedTtl(std::int64_t lease) override;

 private:
  friend class EtcdWatch;
  using Try = std::function<Status(const EtcdEndpoint& endpoint, MonoTime deadline)>;

  EtcdSource(client::ClientOptions connection, Options options);

  template <class Response>
  StatusOr<Response> Call(const std::string& method, const google::protobuf::Message& request);
  // Runs `attempt` with failover, and logs in whenever etcd needs a new token.
  Status Run(const Try& attempt);
  Status LogIn(const EtcdEndpoint& endpoint, MonoTime deadline);
  void AddMetadata(grpc::ClientContext& context);
  Status CheckCluster(const etcdserverpb::ResponseHeader& header, const EtcdEndpoint& endpoint);

  const Options options_;
  const std::shared_ptr<client::GrpcWorld> world_;
  client::EndpointRotation endpoints_;
  std::atomic<std::uint64_t> cluster_id_ = 0;
  // The index of the endpoint that the latest attempt went to.
  std::atomic<std::size_t> latest_endpoint_ = 0;
  Mutex mutex_;
  std::string token_ ABSL_GUARDED_BY(mutex_);
};

// Whether an EtcdSource call has returned this error.
bool IsEtcdError(const Status& status);

}  // namespace flotilla::kvctl
