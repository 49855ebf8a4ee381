// Ports: takes the connections to a node's gRPC and HTTP ports, and passes each to the server for
// its protocol and its certificates.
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
#include "server/net/tls_relay.h"

namespace flotilla {

// A node that has certificates of its own for its peers sends this as the server name of its
// handshakes with them.
inline constexpr char kPeerServerName[] = "peer.flotilla.invalid";

class Ports {
 public:
  struct Options {
    std::string grpc_address;
    // Empty if there is no HTTP port.
    std::string http_address;
    // Unless it is OK, plaintext is refused, and gRPC calls end with it. That needs TLS.
    grpc::Status plaintext_refusal;
    bool serves_plaintext_http = true;
  };
  // The pointers outlive this object.
  struct World {
    Executor* executor = nullptr;
    const Clock* clock = nullptr;
    // For the clients of each port, and for the peers that send kPeerServerName. Each may be null.
    ServerTls* grpc_tls = nullptr;
    ServerTls* http_tls = nullptr;
    ServerTls* peer_tls = nullptr;
    std::shared_ptr<spdlog::logger> logger;
    // Sees each gRPC connection before the server takes it over, perhaps twice. Any thread.
    std::function<void(int descriptor)> on_connection = [](int) {};
    // If set, it sees each connection to the gRPC port that does not begin with TLS, and returns
    // whether it has taken over the descriptor.
    std::function<bool(int descriptor)> accept_direct = nullptr;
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

  const Options options_;
  const World world_;
  std::unique_ptr<ConnectionAcceptor> plaintext_;
  std::unique_ptr<ConnectionAcceptor> encrypted_;
  std::unique_ptr<ConnectionAcceptor> encrypted_peers_;
  std::unique_ptr<PlaintextRefuser> refuser_;
  std::unique_ptr<HttpServer> http_;
  std::unique_ptr<TlsRelay> relay_;
  std::unique_ptr<ProtocolSniffer> sniffer_;
  std::unique_ptr<Listener> grpc_listener_;
  std::unique_ptr<Listener> http_listener_;
};

}  // namespace flotilla
