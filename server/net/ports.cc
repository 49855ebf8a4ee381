#include "server/net/ports.h"

#include <utility>

namespace flotilla {
namespace {

constexpr Duration kCertificatePollPeriod = std::chrono::seconds(1);
constexpr int kTlsHandshakeTimeoutMs = 10'000;

}  // namespace

Ports::Ports(Options options, World world)
    : options_(std::move(options)), world_(std::move(world)) {
  if (world_.tls != nullptr || world_.accept_direct) {
    sniffer_ = std::make_unique<ProtocolSniffer>(*world_.executor, world_.clock);
  }
  if (RequiresTls()) refuser_ = std::make_unique<PlaintextRefuser>(options_.plaintext_refusal);
}

Ports::~Ports() = default;

Status Ports::OpenGrpc(grpc::ServerBuilder& builder) {
  if (!RequiresTls()) {
    plaintext_ = std::make_unique<ConnectionAcceptor>(builder, grpc::InsecureServerCredentials());
  }
  if (world_.tls != nullptr) {
    builder.AddChannelArgument(GRPC_ARG_SERVER_HANDSHAKE_TIMEOUT_MS, kTlsHandshakeTimeoutMs);
    encrypted_ = std::make_unique<ConnectionAcceptor>(builder, world_.tls->Credentials());
  }
  ASSIGN_OR_RETURN(grpc_listener_, Listener::Open(options_.grpc_address, "--listen", world_.logger,
                                                  Listener::Use::kNative));
  return absl::OkStatus();
}

void Ports::AcceptGrpc() {
  grpc_listener_->Start(*world_.executor, [this](int descriptor) {
    if (!sniffer_) return HandOverGrpc(descriptor, /*greeting=*/{});
    sniffer_->Add(descriptor, std::bind_front(&Ports::HandOverGrpc, this));
  });
}

void Ports::HandOverGrpc(int descriptor, std::string_view greeting) {
  const bool tls = BeginsWithTls(greeting);
  if (!tls && world_.accept_direct && world_.accept_direct(descriptor)) return;
  world_.on_connection(descriptor);
  const Status accepted = tls && encrypted_ ? encrypted_->Accept(descriptor)
                          : plaintext_      ? plaintext_->Accept(descriptor)
                                            : refuser_->Accept(descriptor);
  if (!accepted.ok()) world_.logger->info("gRPC refused a new connection: {}", MessageOf(accepted));
}

Status Ports::ServeHttp(HttpServer::Pages pages) {
  const std::string& address = options_.http_address;
  if (world_.tls == nullptr) {
    ASSIGN_OR_RETURN(http_, HttpServer::Start(address, std::move(pages)));
    return absl::OkStatus();
  }
  ASSIGN_OR_RETURN(http_, HttpServer::StartWithoutPort(std::move(pages), !RequiresTls()));
  RETURN_IF_ERROR(http_->UseCertificate(world_.tls->published()));
  ASSIGN_OR_RETURN(http_listener_,
                   Listener::Open(address, "--http-listen", world_.logger, Listener::Use::kHttp));
  http_listener_->Start(*world_.executor, [this](int descriptor) {
    sniffer_->Add(descriptor, [this](int same, std::string_view greeting) {
      http_->Accept(same, BeginsWithTls(greeting));
    });
  });
  reloading_ = world_.executor->NewThreadStrand("certificates");
  reloading_->Post([this] { WatchCertificates(); });
  return absl::OkStatus();
}

void Ports::WatchCertificates() {
  if (world_.tls->Reload()) {
    Status used = http_->UseCertificate(world_.tls->published());
    used.Update(world_.on_certificate());
    if (!used.ok()) world_.logger->error("{}; HTTPS keeps the previous one", MessageOf(used));
  }
  reloading_->After(kCertificatePollPeriod, [this] { WatchCertificates(); });
}

void Ports::Stop() {
  if (http_listener_) http_listener_->Stop();
  if (http_) http_->Stop();
  if (grpc_listener_) grpc_listener_->Stop();
  if (sniffer_) sniffer_->Stop();
}

}  // namespace flotilla
