// Passes connections that Listener has accepted to the gRPC server.
//
// gRPC 1.51 takes them through an ExternalConnectionAcceptor. In current releases that interface
// needs a listening socket of gRPC's own, and a PassiveListener takes its place.
#pragma once

#include <grpcpp/security/server_credentials.h>
#include <grpcpp/server_builder.h>

#include <memory>
#include <utility>

#include "base/status.h"

namespace flotilla {

#if __has_include(<grpcpp/passive_listener.h>)

class ConnectionAcceptor {
 public:
  ConnectionAcceptor(grpc::ServerBuilder& builder,
                     std::shared_ptr<grpc::ServerCredentials> credentials) {
    builder.experimental().AddPassiveListener(std::move(credentials), listener_);
  }

  // Takes over `descriptor`. Any thread, while the server runs.
  Status Accept(int descriptor) { return listener_->AcceptConnectedFd(descriptor); }

 private:
  std::unique_ptr<grpc::experimental::PassiveListener> listener_;
};

#else

class ConnectionAcceptor {
 public:
  ConnectionAcceptor(grpc::ServerBuilder& builder,
                     std::shared_ptr<grpc::ServerCredentials> credentials)
      : acceptor_(builder.experimental().AddExternalConnectionAcceptor(
            grpc::ServerBuilder::experimental_type::ExternalConnectionType::FROM_FD,
            std::move(credentials))) {}

  Status Accept(int descriptor) {
    grpc::experimental::ExternalConnectionAcceptor::NewConnectionParameters connection;
    connection.fd = descriptor;
    acceptor_->HandleNewConnection(&connection);
    return absl::OkStatus();
  }

 private:
  std::unique_ptr<grpc::experimental::ExternalConnectionAcceptor> acceptor_;
};

#endif

}  // namespace flotilla
