// Endpoint: the addresses of the etcd API, with the front end and its two transports behind them.
//
// One thread calls Open(), Start(), Drain() and Stop(), in that order. Destroy it after the
// executor has stopped, and before the node.
#pragma once

#include <spdlog/logger.h>

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "server/etcd/net/grpc_services.h"
#include "server/etcd/net/json_gateway.h"
#include "server/http2/server.h"
#include "server/net/listener.h"
#include "server/net/plaintext_refuser.h"
#include "server/net/protocol_sniffer.h"
#include "server/net/tls_relay.h"

namespace flotilla::etcd {

class Endpoint {
 public:
  enum class Tls : std::uint8_t { kNever, kOptional, kRequired };
  struct Address {
    std::string address;
    Tls tls = Tls::kNever;
    bool probes_only = false;
  };
  struct Options {
    std::vector<Address> addresses;
    JsonGateway::Options gateway;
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
    DataDisk disk;
  };
  Endpoint(Options options, World world);

  // Binds the addresses.
  Status Open();
  // Call it once the node has started.
  void Start();
  // Sends the clients to other nodes, and gives their calls a moment to finish. Then stop the node.
  void Drain();
  // Waits for the remaining calls.
  void Stop();

 private:
  void HandOver(const Address* address, int descriptor, std::string_view greeting);
  http2::Server::Options Http2Options();

  const Options options_;
  const World world_;
  Frontend frontend_;
  ProbePages probes_;
  // For the API, for the addresses that serve only probes, and for plaintext where TLS is required.
  JsonGateway gateway_;
  JsonGateway probe_gateway_;
  JsonGateway refusing_gateway_;
  GrpcServices services_;
  http2::Server http2_;
  // Both are null without TLS.
  std::unique_ptr<TlsRelay> relay_;
  std::unique_ptr<PlaintextRefuser> refuser_;
  ProtocolSniffer sniffer_;
  // One for each address.
  std::vector<std::unique_ptr<Listener>> listeners_;
};

}  // namespace flotilla::etcd
