#include "server/etcd/net/endpoint.h"

#include <chrono>
#include <utility>

#include "server/etcd/net/greeting.h"
#include "server/net/goaway.h"

namespace flotilla::etcd {
namespace {

constexpr int kHandshakeMs = 10'000;
constexpr int kClientPingsMsMin = 500;

}  // namespace

Endpoint::Endpoint(Options options, World world)
    : options_(std::move(options)),
      world_(std::move(world)),
      frontend_(options_.frontend, world_.frontend),
      gateway_({.frontend = &frontend_,
                .tls = world_.tls,
                .requires_tls = options_.requires_tls,
                .healthy = world_.healthy,
                .disk_is_full = [this] { return world_.frontend.node->DiskIsFull(); }}),
      sniffer_(*world_.frontend.executor, world_.clock, GreetingBytes) {}

Status Endpoint::Open() {
  ASSIGN_OR_RETURN(listener_, Listener::Open(options_.address, "--etcd-listen", world_.logger));
  grpc::ServerBuilder builder;
  // The last resort: ArrivingRequests acts first.
  builder.SetResourceQuota(grpc::ResourceQuota().Resize(options_.frontend.memory_bytes / 4 * 3));
  builder.AddChannelArgument(GRPC_ARG_KEEPALIVE_PERMIT_WITHOUT_CALLS, 1);
  builder.AddChannelArgument(GRPC_ARG_HTTP2_MIN_RECV_PING_INTERVAL_WITHOUT_DATA_MS,
                             kClientPingsMsMin);
  builder.AddChannelArgument(GRPC_ARG_SERVER_HANDSHAKE_TIMEOUT_MS, kHandshakeMs);
  services_ = std::make_unique<GrpcServices>(&frontend_, *world_.frontend.executor,
                                             options_.frontend, builder);
  if (options_.requires_tls) {
    refuser_ = std::make_unique<PlaintextRefuser>(grpc::Status(
        grpc::StatusCode::FAILED_PRECONDITION, "flotilla: this address needs TLS: use https"));
  } else {
    plaintext_ = std::make_unique<ConnectionAcceptor>(builder, grpc::InsecureServerCredentials());
  }
  if (world_.tls != nullptr) {
    encrypted_ = std::make_unique<ConnectionAcceptor>(builder, world_.tls->Credentials());
  }
  server_ = builder.BuildAndStart();
  if (server_ == nullptr || !gateway_.Start()) {
    return Error(Reason::kInternal, "cannot start the servers of the etcd API: see the log");
  }
  return world_.tls != nullptr ? UsePublishedCertificate() : Status();
}

void Endpoint::Start() {
  listener_->Start(*world_.frontend.executor, [this](int descriptor) {
    sniffer_.Add(descriptor, std::bind_front(&Endpoint::HandOver, this));
  });
}

void Endpoint::HandOver(int descriptor, std::string_view greeting) {
  world_.on_connection(descriptor);
  const bool tls = BeginsWithTls(greeting);
  if (!IsGrpc(greeting)) return gateway_.Accept(descriptor, tls);
  services_->AddConnection(descriptor);
  const Status accepted = tls && encrypted_ ? encrypted_->Accept(descriptor)
                          : plaintext_      ? plaintext_->Accept(descriptor)
                                            : refuser_->Accept(descriptor);
  if (!accepted.ok()) world_.logger->info("gRPC refused a new connection: {}", MessageOf(accepted));
}

void Endpoint::Drain() {
  if (listener_ != nullptr) listener_->Stop();
  sniffer_.Stop();
  if (server_ == nullptr) return frontend_.Drain();
  const Duration patience = DisconnectClients(*server_, options_.address, *world_.frontend.executor,
                                              [this] { frontend_.Drain(); });
  // Without a quorum, some calls end only when the node stops, and Shutdown() waits for them.
  shutdown_ =
      std::async(std::launch::async, [this, patience] { ShutDownWithin(*server_, patience); });
  shutdown_.wait_for(patience);
}

void Endpoint::Stop() {
  std::promise<void> finished;
  frontend_.Stop([&finished] { finished.set_value(); });
  finished.get_future().wait();
  gateway_.Stop();
  if (shutdown_.valid()) shutdown_.wait();
}

}  // namespace flotilla::etcd
