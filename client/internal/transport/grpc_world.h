// GrpcWorld: the BlockingWorld of real programs. It has one gRPC channel for each address.
#pragma once

#include <grpcpp/grpcpp.h>

#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <utility>

#include "client/internal/transport/blocking_world.h"
#include "client/internal/transport/cluster_check.h"
#include "client/internal/transport/grpc_calls.h"
#include "client/options.h"

namespace flotilla::client {

class GrpcWorld final : public BlockingWorld {
 public:
  // It takes the TLS settings and the login from `options`. `ping_after` is the `watch` argument of
  // NewChannel().
  explicit GrpcWorld(const ClientOptions& options, Duration ping_after = {});

  // For callers that make gRPC calls of their own.
  std::shared_ptr<grpc::Channel> ChannelTo(const std::string& address);

  MonoTime Now() const override { return MonotonicNow(); }
  bool PauseUntil(MonoTime deadline, const std::stop_token& stop) override {
    return client::PauseUntil(deadline, stop);
  }
  std::uint64_t NewSeed() override;
  std::unique_ptr<BackgroundThread> StartThread(std::string name, Closure work) override;
  Status Connect(const std::string& address, MonoTime deadline,
                 const std::stop_token& stop) override;
  bool IsConnected(const std::string& address) override;
  void OnFailure(const std::string& address) override;
  Status Call(const std::string& address, const UnaryCall& call, MonoTime deadline,
              const std::stop_token& stop) override;
  std::unique_ptr<WatchStream> OpenWatch(const std::string& address,
                                         const std::stop_token& stop) override;
  std::unique_ptr<MemberRequest> RequestMembers(const std::string& address) override;

 private:
  const std::shared_ptr<Tls> tls_;
  const std::shared_ptr<Login> login_;
  const Duration ping_after_;
  ClusterCheck cluster_;
  std::mutex mutex_;
  // Guarded by mutex_.
  std::map<std::string, std::shared_ptr<grpc::Channel>> channels_;
};

}  // namespace flotilla::client
