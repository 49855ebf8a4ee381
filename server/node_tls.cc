#include "server/node_tls.h"

#include <algorithm>
#include <utility>

#include "base/openssl_handles.h"
#include "server/net/grpc_calls.h"
#include "server/net/pending_connections.h"
#include "server/net/ports.h"

namespace flotilla {
namespace {

constexpr Duration kCertificatePollPeriod = std::chrono::seconds(1);

}  // namespace

NodeTls::NodeTls(const Config& config, NodeCertificates certificates,
                 std::shared_ptr<spdlog::logger> logger)
    : config_(config),
      certificates_(std::move(certificates)),
      node_names_(config.tls.node_name),
      logger_(std::move(logger)) {}

StatusOr<std::unique_ptr<NodeTls>> NodeTls::Open(const Config& config, const Clock* clock,
                                                 const std::shared_ptr<spdlog::logger>& logger) {
  ASSIGN_OR_RETURN(const NodeCertificates files, OpenNodeCertificates(config));
  std::unique_ptr<NodeTls> tls(new NodeTls(config, files, logger));
  const TlsConfig& given = config.tls;
  const bool separate = files.peers != files.clients || given.peers == PeerTls::kOnly;
  if (files.clients != nullptr) {
    ClientVerifier::Options clients{.requires_certificate = given.requires_certificate};
    if (!given.client_names.empty()) clients.allowed.emplace_back(given.client_names);
    if (!clients.allowed.empty() && !separate) clients.allowed.push_back(tls->node_names_);
    ASSIGN_OR_RETURN(tls->clients_,
                     ServerTls::Start({config.advertise, given.protocol, std::move(clients)},
                                      files.clients, clock, logger));
  }
  if (files.peers != nullptr && separate) {
    const ClientVerifier::Options peers{.requires_certificate = true,
                                        .allowed = {tls->node_names_}};
    ASSIGN_OR_RETURN(tls->peers_, ServerTls::Start({config.advertise, given.protocol, peers},
                                                   files.peers, clock, logger));
  }
  return tls;
}

void NodeTls::Start(Executor& executor) {
  if (!enabled()) return;
  reloading_ = executor.NewThreadStrand("certificates");
  reloading_->Post([this] { Reload(); });
}

void NodeTls::Reload() {
  bool revoked = false;
  for (ServerTls* const one : {clients_.get(), peers_.get()})
    revoked |= one != nullptr && one->Reload();
  if (revoked) {
    // gRPC does not tell which connection has which certificate.
    logger_->warn("a certificate that was in use is revoked: all clients and peers must reconnect");
    ShutDownConnectionsTo(config_.listen);
    for (const EtcdAddress& one : config_.etcd.listen) ShutDownConnectionsTo(one.address);
  }
  reloading_->After(kCertificatePollPeriod, [this] { Reload(); });
}

ServerTls* NodeTls::for_grpc_port() const {
  return config_.tls.peers == PeerTls::kOnly ? peers_.get() : clients_.get();
}

ServerTls* NodeTls::for_named_peers() const {
  return config_.tls.peers == PeerTls::kShared ? peers_.get() : nullptr;
}

std::int64_t NodeTls::expiry() const {
  if (clients_ != nullptr && peers_ != nullptr)
    return std::min(clients_->expiry(), peers_->expiry());
  return clients_ != nullptr ? clients_->expiry() : peers_ != nullptr ? peers_->expiry() : 0;
}

raft::PeerSecurity NodeTls::ToPeers() const {
  raft::PeerSecurity security;
  if (certificates_.peers == nullptr || config_.tls.mode == TlsMode::kAllow) return security;
  security.credentials = std::bind_front(&Tls::CredentialsFor, certificates_.peers);
  if (for_named_peers() != nullptr) security.server_name = kPeerServerName;
  return security;
}

grpc::Status NodeTls::AdmitPeer(const grpc::CallbackServerContext& context) const {
  if (const std::shared_ptr<const grpc::AuthContext> caller = context.auth_context()) {
    if (PropertyOf(*caller, GRPC_TRANSPORT_SECURITY_TYPE_PROPERTY_NAME) == "insecure")
      return grpc::Status::OK;
    const std::string own = PropertyOf(*caller, GRPC_X509_PEM_CERT_PROPERTY_NAME);
    const std::vector<openssl::Certificate> parsed = openssl::ParseCertificates(own);
    // The handshake may have verified it against the authorities for clients.
    if (certificates_.peers != nullptr && !parsed.empty() && node_names_.Admits(*parsed.front()) &&
        (for_named_peers() == nullptr ||
         peers_->clients()
             .Verify(own + PropertyOf(*caller, GRPC_X509_PEM_CERT_CHAIN_PROPERTY_NAME))
             .ok())) {
      return grpc::Status::OK;
    }
  }
  return {grpc::StatusCode::PERMISSION_DENIED, "the peer service needs a node's TLS certificate"};
}

}  // namespace flotilla
