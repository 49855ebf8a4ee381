// Ports: takes the connections to a node's gRPC and HTTP ports, and passes each to the server for
// its protocol. With TLS, it also keeps the certificates of both ports current.
//
// One thread calls its public methods, in the order in which they are declared.
#pragma once

#include <grpcpp/server_builder.h>
#include <spdlog/logger.h>

#include <functional>
#include <memory>
#include <string>

#include "base/executor.h"
#include "server/net/connection_acceptor.h"
#include "server/net/http_server.h"
#include "server/net/listener.h"
#include "server/net/plaintext_refuser.h"
#include "server/net/protocol_sniffer.h"
#include "server/net/server_tls.h"

namespace flotilla {

class Ports {
 public:
  struct Options {
    std::string grpc_address;
    std::string http_address;
    // Unless it is OK, plaintext is refused, and gRPC calls end with it. That needs TLS.
    grpc::Status plaintext_refusal;
  };
  // The pointers outlive this object.
  struct World {
    Executor* executor = nullptr;
    const Clock* clock = nullptr;
    // Null without TLS.
    ServerTls* tls = nullptr;
    std::shared_ptr<spdlog::logger> logger;
    // Sees each gRPC connection before the server takes over its descriptor. Any thread.
    std::function<void(int descriptor)> on_connection = [](int) {};
    // If set, it sees each connection to the gRPC port that does not begin with TLS, and returns
    // whether it has taken over the descriptor.
    std::function<bool(int descriptor)> accept_direct = nullptr;
    // Runs after each change of ServerTls::published(), on the strand that may read it.
    std::function<Status()> on_certificate = [] { return Status(); };
  };
  Ports(Options options, World world);
  // Stop the executor first.
  ~Ports();

  // Call it before `builder` starts its server.
  Status OpenGrpc(grpc::ServerBuilder& builder);
  void AcceptGrpc();
  Status ServeHttp(HttpServer::Pages pages);
  // Waits for the HTTP requests in progress.
  void Stop();

 private:
  bool RequiresTls() const { return !options_.plaintext_refusal.ok(); }
  void HandOverGrpc(int descriptor, std::string_view greeting);
  void WatchCertificates();

  const Options options_;
  const World world_;
  std::unique_ptr<ConnectionAcceptor> plaintext_;
  std::unique_ptr<ConnectionAcceptor> encrypted_;
  std::unique_ptr<PlaintextRefuser> refuser_;
  std::unique_ptr<HttpServer> http_;
  std::unique_ptr<ProtocolSniffer> sniffer_;
  std::unique_ptr<Listener> grpc_listener_;
  std::unique_ptr<Listener> http_listener_;
  std::unique_ptr<Strand> reloading_;
};

}  // namespace flotilla
