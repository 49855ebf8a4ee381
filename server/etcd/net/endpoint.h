// Endpoint: the address of --etcd-listen, with the front end and its two transports behind it.
//
// One thread calls Open(), Start(), Drain() and Stop(), in that order. Destroy it after the
// executor has stopped, and before the node.
#pragma once

#include <spdlog/logger.h>

#include <functional>
#include <future>
#include <memory>
#include <string>

#include "server/etcd/net/grpc_services.h"
#include "server/etcd/net/json_gateway.h"
#include "server/net/listener.h"
#include "server/net/plaintext_refuser.h"
#include "server/net/protocol_sniffer.h"

namespace flotilla::etcd {

class Endpoint {
 public:
  struct Options {
    std::string address;
    bool requires_tls = false;
    Frontend::Options frontend;
  };
  // The pointers outlive this object.
  struct World {
    Frontend::World frontend;
    const Clock* clock = nullptr;
    // Null without TLS.
    ServerTls* tls = nullptr;
    std::shared_ptr<spdlog::logger> logger;
    // Sees each new connection. Both run on any thread.
    std::function<void(int descriptor)> on_connection;
    std::function<bool()> healthy;
  };
  Endpoint(Options options, World world);

  // Binds the address.
  Status Open();
  // Call it once the node has started.
  void Start();
  // Call it on the strand that reloads the certificates.
  Status UsePublishedCertificate() { return gateway_.UseCertificate(world_.tls->published()); }
  // Sends the clients to other nodes, and gives their calls a moment to finish. Then stop the node.
  void Drain();
  // Waits for the remaining calls.
  void Stop();

 private:
  void HandOver(int descriptor, std::string_view greeting);

  const Options options_;
  const World world_;
  Frontend frontend_;
  JsonGateway gateway_;
  std::unique_ptr<GrpcServices> services_;
  std::unique_ptr<ConnectionAcceptor> plaintext_;
  std::unique_ptr<ConnectionAcceptor> encrypted_;
  std::unique_ptr<PlaintextRefuser> refuser_;
  std::unique_ptr<grpc::Server> server_;
  std::future<void> shutdown_;
  ProtocolSniffer sniffer_;
  std::unique_ptr<Listener> listener_;
};

}  // namespace flotilla::etcd
