// PlaintextRefuser: a gRPC server for the plaintext connections to a port that requires TLS. It
// ends every call with an error that says so, where a failed handshake would tell the caller
// nothing.
#pragma once

#include <grpcpp/ext/health_check_service_server_builder_option.h>
#include <grpcpp/generic/async_generic_service.h>
#include <grpcpp/grpcpp.h>

#include <memory>
#include <utility>

#include "server/net/connection_acceptor.h"
#include "server/net/refused_call.h"

namespace flotilla {

class PlaintextRefuser {
 public:
  explicit PlaintextRefuser(grpc::Status refusal) : service_(std::move(refusal)) {
    grpc::ServerBuilder builder;
    builder.RegisterCallbackGenericService(&service_);
    // The default health service would say SERVING, whatever the node's state.
    builder.SetOption(std::make_unique<grpc::HealthCheckServiceServerBuilderOption>(nullptr));
    builder.AddChannelArgument(GRPC_ARG_MAX_CONNECTION_IDLE_MS, kIdleMs);
    acceptor_ = std::make_unique<ConnectionAcceptor>(builder, grpc::InsecureServerCredentials());
    server_ = builder.BuildAndStart();
  }

  // Takes over `descriptor`. Any thread.
  Status Accept(int descriptor) { return acceptor_->Accept(descriptor); }

 private:
  static constexpr int kIdleMs = 1000;

  class Service final : public grpc::CallbackGenericService {
   public:
    explicit Service(grpc::Status refusal) : refusal_(std::move(refusal)) {}
    grpc::ServerGenericBidiReactor* CreateReactor(grpc::GenericCallbackServerContext*) override {
      return new RefusedCall(refusal_);
    }

   private:
    const grpc::Status refusal_;
  };

  Service service_;
  std::unique_ptr<ConnectionAcceptor> acceptor_;
  std::unique_ptr<grpc::Server> server_;
};

}  // namespace flotilla
