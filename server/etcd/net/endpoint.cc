#include "server/etcd/net/endpoint.h"

#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <utility>

#include "server/net/goaway.h"
#include "server/net/greeting.h"

namespace flotilla::etcd {
namespace {

constexpr int kHandshakeMs = 10'000;
constexpr int kClientPingsMsMin = 500;

}  // namespace

Endpoint::Endpoint(Options options, World world)
    : options_(std::move(options)),
      world_(std::move(world)),
      frontend_(options_.frontend, world_.frontend),
      probes_({&frontend_, world_.frontend.node, world_.healthy, world_.disk}),
      gateway_(options_.gateway, &frontend_, &probes_),
      probe_gateway_({.serves_api = false}, &frontend_, &probes_),
      refusing_gateway_({.refuses = true}, &frontend_, &probes_),
      relay_(world_.tls == nullptr
                 ? nullptr
                 : std::make_unique<TlsRelay>(world_.tls, *world_.frontend.executor, world_.clock)),
      sniffer_(*world_.frontend.executor, world_.clock, GreetingBytes) {}

Status Endpoint::Open() {
  for (const Address& one : options_.addresses) {
    ASSIGN_OR_RETURN(
        std::unique_ptr<Listener> listener,
        Listener::Open(one.address, one.probes_only ? "--etcd-metrics-listen" : "--etcd-listen",
                       world_.logger));
    listeners_.push_back(std::move(listener));
  }
  grpc::ServerBuilder builder;
  // The last resort: ArrivingRequests acts first.
  builder.SetResourceQuota(grpc::ResourceQuota().Resize(options_.frontend.memory_bytes / 4 * 3));
  builder.AddChannelArgument(GRPC_ARG_KEEPALIVE_PERMIT_WITHOUT_CALLS, 1);
  builder.AddChannelArgument(GRPC_ARG_HTTP2_MIN_RECV_PING_INTERVAL_WITHOUT_DATA_MS,
                             kClientPingsMsMin);
  builder.AddChannelArgument(GRPC_ARG_SERVER_HANDSHAKE_TIMEOUT_MS, kHandshakeMs);
  services_ = std::make_unique<GrpcServices>(GrpcWorld{&frontend_, relay_.get()},
                                             *world_.frontend.executor, options_.frontend, builder);
  acceptor_ = std::make_unique<ConnectionAcceptor>(builder, grpc::InsecureServerCredentials());
  if (world_.tls != nullptr) {
    refuser_ = std::make_unique<PlaintextRefuser>(grpc::Status(
        grpc::StatusCode::FAILED_PRECONDITION, "flotilla: this address needs TLS: use https"));
  }
  server_ = builder.BuildAndStart();
  const bool has_probes = std::ranges::any_of(options_.addresses, &Address::probes_only);
  if (server_ == nullptr || !gateway_.Start() || (has_probes && !probe_gateway_.Start()) ||
      (world_.tls != nullptr && !refusing_gateway_.Start())) {
    return Error(Reason::kInternal, "cannot start the servers of the etcd API: see the log");
  }
  return absl::OkStatus();
}

void Endpoint::Start() {
  frontend_.PublishMember();
  for (std::size_t i = 0; i < listeners_.size(); ++i) {
    listeners_[i]->Start(
        *world_.frontend.executor, [this, address = &options_.addresses[i]](int descriptor) {
          sniffer_.Add(descriptor, std::bind_front(&Endpoint::HandOver, this, address),
                       address->probes_only ? nullptr : world_.on_connection);
        });
  }
}

void Endpoint::AcceptGrpc(int descriptor) {
  services_->AddConnection(descriptor);
  const Status accepted = acceptor_->Accept(descriptor);
  if (!accepted.ok()) world_.logger->info("gRPC refused a new connection: {}", MessageOf(accepted));
}

void Endpoint::HandOver(const Address* address, int descriptor, std::string_view greeting) {
  const bool tls = BeginsWithTls(greeting);
  if (tls && (address->tls == Tls::kNever || !world_.tls->AcceptsVersionOf(greeting))) {
    close(descriptor);
    return;
  }
  if (!address->probes_only) world_.on_connection(descriptor);
  const bool refused = !tls && address->tls == Tls::kRequired;
  if (!address->probes_only && BeginsWithHttp2(greeting)) {
    if (refused) return refuser_->Accept(descriptor).IgnoreError();
    return AcceptGrpc(descriptor);
  }
  JsonGateway& gateway = refused                ? refusing_gateway_
                         : address->probes_only ? probe_gateway_
                                                : gateway_;
  if (!tls) return gateway.Accept(descriptor, {PeerAddressOf(descriptor)});
  TlsRelay::Servers servers{.http1 = std::bind_front(&JsonGateway::Accept, &gateway),
                            .bodies = {gateway.body_bytes_max(), JsonGateway::IsDuplex}};
  if (!address->probes_only) servers.grpc = std::bind_front(&Endpoint::AcceptGrpc, this);
  relay_->Add(descriptor, std::move(servers));
}

void Endpoint::Drain() {
  for (const std::unique_ptr<Listener>& listener : listeners_) listener->Stop();
  sniffer_.Stop();
  if (server_ == nullptr) return frontend_.Drain();
  std::vector<std::string> addresses;
  for (const Address& one : options_.addresses) {
    if (!one.probes_only) addresses.push_back(one.address);
  }
  const Duration patience = DisconnectClients(*server_, addresses, *world_.frontend.executor,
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
  for (JsonGateway* const one : {&gateway_, &probe_gateway_, &refusing_gateway_}) one->Stop();
  if (shutdown_.valid()) shutdown_.wait();
  if (relay_ != nullptr) relay_->Stop();
}

}  // namespace flotilla::etcd
