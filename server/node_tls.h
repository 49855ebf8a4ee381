// NodeTls: the certificates of a node, for its clients and for its peers. It keeps them current,
// and closes the node's connections when a certificate that was in use is revoked.
//
// Any thread. Stop the executor before destroying it.
#pragma once

#include <grpcpp/server_context.h>

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "raft/transport/grpc_transport.h"
#include "server/config/node_certificates.h"
#include "server/net/server_tls.h"

namespace flotilla {

class NodeTls {
 public:
  // `config` and `clock` outlive it. It also works for a node without TLS.
  static StatusOr<std::unique_ptr<NodeTls>> Open(const Config& config, const Clock* clock,
                                                 const std::shared_ptr<spdlog::logger>& logger);

  // Begins to follow the files.
  void Start(Executor& executor);

  // See Ports::World. Each may be null.
  ServerTls* for_clients() const { return clients_.get(); }
  ServerTls* for_grpc_port() const;
  ServerTls* for_named_peers() const;

  bool enabled() const { return clients_ != nullptr || peers_ != nullptr; }
  // When the first certificate or authority expires, in Unix seconds; 0 without TLS.
  std::int64_t expiry() const;
  // How the node connects to its peers. `admit` is left to the caller.
  raft::PeerSecurity ToPeers() const;
  // Refuses a call over TLS whose caller has no node certificate. It admits plaintext calls.
  grpc::Status AdmitPeer(const grpc::CallbackServerContext& context) const;

 private:
  NodeTls(const Config& config, NodeCertificates certificates,
          std::shared_ptr<spdlog::logger> logger);
  void Reload();

  const Config& config_;
  const NodeCertificates certificates_;
  const CertificateNames node_names_;
  const std::shared_ptr<spdlog::logger> logger_;
  std::unique_ptr<ServerTls> clients_;
  // Null if peers use the same as clients.
  std::unique_ptr<ServerTls> peers_;
  std::unique_ptr<Strand> reloading_;
};

}  // namespace flotilla
