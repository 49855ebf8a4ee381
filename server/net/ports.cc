#include "server/net/ports.h"

#include <unistd.h>

#include <utility>

#include "server/net/greeting.h"

namespace flotilla {
namespace {

constexpr int kTlsHandshakeTimeoutMs = 10'000;

std::size_t WholeHelloOrOneByte(std::string_view first) {
  return BeginsWithTls(first) ? GreetingBytes(first) : 1;
}

}  // namespace

Ports::Ports(Options options, World world)
    : options_(std::move(options)), world_(std::move(world)) {
  if (world_.grpc_tls != nullptr || world_.http_tls != nullptr || world_.accept_direct) {
    sniffer_ =
        std::make_unique<ProtocolSniffer>(*world_.executor, world_.clock, WholeHelloOrOneByte);
  }
  if (RequiresTls()) refuser_ = std::make_unique<PlaintextRefuser>(options_.plaintext_refusal);
}

Ports::~Ports() = default;

Status Ports::OpenGrpc(grpc::ServerBuilder& builder) {
  if (!RequiresTls()) {
    plaintext_ = std::make_unique<ConnectionAcceptor>(builder, grpc::InsecureServerCredentials());
  }
  if (world_.grpc_tls != nullptr) {
    builder.AddChannelArgument(GRPC_ARG_SERVER_HANDSHAKE_TIMEOUT_MS, kTlsHandshakeTimeoutMs);
    encrypted_ = std::make_unique<ConnectionAcceptor>(builder, world_.grpc_tls->Credentials());
  }
  if (world_.peer_tls != nullptr) {
    encrypted_peers_ =
        std::make_unique<ConnectionAcceptor>(builder, world_.peer_tls->Credentials());
  }
  ASSIGN_OR_RETURN(grpc_listener_, Listener::Open(options_.grpc_address, "--listen", world_.logger,
                                                  Listener::Use::kNative));
  return absl::OkStatus();
}

void Ports::AcceptGrpc() {
  grpc_listener_->Start(*world_.executor, [this](int descriptor) {
    if (!sniffer_) return HandOverGrpc(descriptor, /*greeting=*/{});
    sniffer_->Add(descriptor, std::bind_front(&Ports::HandOverGrpc, this), world_.on_connection);
  });
}

void Ports::HandOverGrpc(int descriptor, std::string_view greeting) {
  const bool tls = BeginsWithTls(greeting);
  if (!tls && world_.accept_direct && world_.accept_direct(descriptor)) return;
  if (tls && encrypted_ && !world_.grpc_tls->AcceptsVersionOf(greeting)) {
    close(descriptor);
    return;
  }
  world_.on_connection(descriptor);
  const bool is_peer = tls && encrypted_peers_ && ServerNameOf(greeting) == kPeerServerName;
  const Status accepted = is_peer             ? encrypted_peers_->Accept(descriptor)
                          : tls && encrypted_ ? encrypted_->Accept(descriptor)
                          : plaintext_        ? plaintext_->Accept(descriptor)
                                              : refuser_->Accept(descriptor);
  if (!accepted.ok()) world_.logger->info("gRPC refused a new connection: {}", MessageOf(accepted));
}

Status Ports::ServeHttp(HttpServer::Pages pages) {
  const std::string& address = options_.http_address;
  if (address.empty()) return absl::OkStatus();
  if (world_.http_tls == nullptr) {
    ASSIGN_OR_RETURN(http_, HttpServer::Start(address, std::move(pages)));
    return absl::OkStatus();
  }
  ASSIGN_OR_RETURN(http_,
                   HttpServer::StartWithoutPort(std::move(pages), options_.serves_plaintext_http));
  relay_ = std::make_unique<TlsRelay>(world_.http_tls, *world_.executor, world_.clock);
  ASSIGN_OR_RETURN(http_listener_,
                   Listener::Open(address, "--http-listen", world_.logger, Listener::Use::kHttp));
  http_listener_->Start(*world_.executor, [this](int descriptor) {
    sniffer_->Add(descriptor, [this](int same, std::string_view greeting) {
      if (!BeginsWithTls(greeting)) return http_->Accept(same, {PeerAddressOf(same)});
      relay_->Add(same, {.http1 = std::bind_front(&HttpServer::Accept, http_.get())});
    });
  });
  return absl::OkStatus();
}

void Ports::Stop() {
  if (http_listener_) http_listener_->Stop();
  if (http_) http_->Stop();
  if (relay_) relay_->Stop();
  if (grpc_listener_) grpc_listener_->Stop();
  if (sniffer_) sniffer_->Stop();
}

}  // namespace flotilla
