#include "server/etcd/net/endpoint.h"

#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <future>
#include <utility>

#include "server/etcd/api/errors.h"
#include "server/net/greeting.h"

namespace flotilla::etcd {
namespace {

// How long a stopping node waits for its clients to leave, and then for its last responses.
constexpr Duration kLeavingTime = std::chrono::seconds(1);
constexpr Duration kLastResponsesTime = std::chrono::milliseconds(100);

}  // namespace

Endpoint::Endpoint(Options options, World world)
    : options_(std::move(options)),
      world_(std::move(world)),
      frontend_(options_.frontend, world_.frontend),
      probes_({&frontend_, world_.frontend.node, world_.healthy, world_.disk}),
      gateway_(options_.gateway, &frontend_, &probes_),
      probe_gateway_({.serves_api = false}, &frontend_, &probes_),
      refusing_gateway_({.refuses = true}, &frontend_, &probes_),
      services_(&frontend_),
      http2_(Http2Options(), *world_.frontend.executor, world_.clock),
      relay_(world_.tls == nullptr
                 ? nullptr
                 : std::make_unique<TlsRelay>(world_.tls, *world_.frontend.executor, world_.clock)),
      sniffer_(*world_.frontend.executor, world_.clock, GreetingBytes) {}

http2::Server::Options Endpoint::Http2Options() {
  const Frontend::Options& frontend = options_.frontend;
  return {.threads = frontend.lanes,
          .buffer_bytes_max = frontend.memory_bytes / 4,
          .pressure = frontend.memory_pressure,
          .grpc = {.message_bytes_max = frontend.settings.limits.message_bytes(),
                   .refusal = ErrorOf(Failure::kTooManyRequests),
                   .open = std::bind_front(&GrpcServices::Open, &services_)},
          .bodies = {gateway_.body_bytes_max(), JsonGateway::IsDuplex}};
}

Status Endpoint::Open() {
  for (const Address& one : options_.addresses) {
    ASSIGN_OR_RETURN(
        std::unique_ptr<Listener> listener,
        Listener::Open(one.address, one.probes_only ? "--etcd-metrics-listen" : "--etcd-listen",
                       world_.logger));
    listeners_.push_back(std::move(listener));
  }
  if (world_.tls != nullptr) {
    refuser_ = std::make_unique<PlaintextRefuser>(grpc::Status(
        grpc::StatusCode::FAILED_PRECONDITION, "flotilla: this address needs TLS: use https"));
  }
  const bool has_probes = std::ranges::any_of(options_.addresses, &Address::probes_only);
  if (!gateway_.Start() || (has_probes && !probe_gateway_.Start()) ||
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

void Endpoint::HandOver(const Address* address, int descriptor, std::string_view greeting) {
  const bool tls = BeginsWithTls(greeting);
  if (tls && (address->tls == Tls::kNever || !world_.tls->AcceptsVersionOf(greeting))) {
    close(descriptor);
    return;
  }
  if (!address->probes_only) world_.on_connection(descriptor);
  const bool refused = !tls && address->tls == Tls::kRequired;
  JsonGateway& gateway = refused                ? refusing_gateway_
                         : address->probes_only ? probe_gateway_
                                                : gateway_;
  const http2::Service service{std::bind_front(&JsonGateway::Accept, &gateway),
                               /*has_grpc=*/!address->probes_only};
  if (tls) {
    relay_->Add(descriptor,
                {service.http1, std::bind_front(&http2::Server::Accept, &http2_, service)});
  } else if (address->probes_only || !BeginsWithHttp2(greeting)) {
    gateway.Accept(descriptor, {PeerAddressOf(descriptor)});
  } else if (refused) {
    refuser_->Accept(descriptor).IgnoreError();
  } else {
    http2_.Accept(service, ClientSocket(Socket(descriptor)), "");
  }
}

void Endpoint::Drain() {
  for (const std::unique_ptr<Listener>& listener : listeners_) listener->Stop();
  sniffer_.Stop();
  http2_.GoAway();
  frontend_.Drain();
  // Without a quorum, some calls end only when the node stops.
  http2_.AwaitDisconnects(kLeavingTime);
}

void Endpoint::Stop() {
  std::promise<void> finished;
  frontend_.Stop([&finished] { finished.set_value(); });
  finished.get_future().wait();
  // Stopping a gateway shuts its sockets down, with whatever its threads have yet to send.
  gateway_.AwaitResponses(kLeavingTime);
  for (JsonGateway* const one : {&gateway_, &probe_gateway_, &refusing_gateway_}) one->Stop();
  http2_.AwaitDisconnects(kLastResponsesTime);
  http2_.Stop();
  if (relay_ == nullptr) return;
  relay_->AwaitDisconnects(kLeavingTime);
  relay_->Stop();
}

}  // namespace flotilla::etcd
