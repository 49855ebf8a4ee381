#include "server/net/tls_relay.h"

#include <sys/socket.h>
#include <unistd.h>

#include <memory>

#include "server/net/first_request.h"
#include "server/net/http2_bridge.h"
#include "server/net/pending_connections.h"
#include "server/net/tls_session.h"

namespace flotilla {
namespace {

constexpr std::size_t kStartingConnectionsMax = 1024;
// For the handshake and the first request together.
constexpr Duration kRelayStartTime = std::chrono::seconds(10);
// A client that takes nothing for this long is disconnected.
constexpr Duration kRelayStallTime = std::chrono::seconds(120);

}  // namespace

class TlsRelay::Connection final : public SocketLoop::Pump {
 public:
  Connection(TlsRelay* relay, int descriptor, Servers servers)
      : relay_(relay),
        servers_(std::move(servers)),
        client_(descriptor),
        session_(descriptor, *relay->tls_->context(), &relay->tls_->clients(),
                 /*offers_http2=*/servers_.grpc != nullptr) {
    ++relay_->starting_;
  }
  ~Connection() override {
    if (!server_) --relay_->starting_;
    const MutexLock lock(relay_->mutex_);
    if (!grpc_address_.empty()) relay_->grpc_clients_.erase(grpc_address_);
  }
  Connection(const Connection&) = delete;
  Connection& operator=(const Connection&) = delete;

  Result Run(MonoTime now) override;

 private:
  using Progress = Socket::Progress;

  // Returns false if the connection is to be closed.
  bool Connect(FirstRequest::Protocol protocol);
  // These return whether they have moved any bytes.
  bool ReadClient();
  bool ExchangeWithServer();

  TlsRelay* const relay_;
  const Servers servers_;
  const Socket client_;
  TlsSession session_;
  FirstRequest first_;
  Socket server_;
  std::string grpc_address_;
  std::string to_server_;
  std::string to_client_;
  // Empty before the first run.
  std::optional<MonoTime> deadline_;
  bool established_ = false;
  bool client_ended_ = false;
  bool server_ended_ = false;
};

SocketLoop::Pump::Result TlsRelay::Connection::Run(MonoTime now) {
  if (!deadline_) {
    deadline_ = now + kRelayStartTime;
    relay_->loop_.Watch(client_);
  }
  if (!established_) {
    const Progress handshake = session_.Handshake();
    if (handshake == Progress::kEnded || now >= deadline_) return Result::kDone;
    if (handshake == Progress::kBlocked) return Result::kBlocked;
    established_ = true;
  }
  bool moved = ReadClient();
  if (!server_) {
    if (now >= deadline_ || to_server_.size() >= SocketLoop::kBufferBytes) first_.StopWaiting();
    const std::optional<FirstRequest::Protocol> protocol = first_.protocol();
    if (protocol ? !Connect(*protocol) : client_ended_) return Result::kDone;
    deadline_ = server_ ? now + kRelayStallTime : deadline_;
  }
  if (server_) moved |= ExchangeWithServer();
  const Progress written = to_client_.empty() ? Progress::kBlocked : session_.Write(to_client_);
  if (written == Progress::kEnded) return Result::kDone;
  if (server_ && (to_client_.empty() || written == Progress::kMade))
    deadline_ = now + kRelayStallTime;
  if (server_ && now >= deadline_) return Result::kDone;
  if (server_ended_ && to_client_.empty()) {
    session_.Close();
    return Result::kDone;
  }
  return moved || written == Progress::kMade ? Result::kMoved : Result::kBlocked;
}

bool TlsRelay::Connection::ReadClient() {
  if (client_ended_ || to_server_.size() >= SocketLoop::kBufferBytes) return false;
  std::string input;
  const Progress read = session_.Read(input);
  first_.Add(input, to_client_, to_server_);
  client_ended_ = read == Progress::kEnded;
  return read != Progress::kBlocked;
}

bool TlsRelay::Connection::ExchangeWithServer() {
  bool moved = false;
  if (!to_server_.empty()) {
    const Progress written = server_.Write(to_server_);
    // The server may have responded before it closed.
    if (written == Progress::kEnded) to_server_.clear();
    moved = written != Progress::kBlocked;
  }
  if (client_ended_ && to_server_.empty()) shutdown(server_.descriptor(), SHUT_WR);
  if (server_ended_ || to_client_.size() >= SocketLoop::kBufferBytes) return moved;
  const Progress read = server_.Read(to_client_);
  server_ended_ = read == Progress::kEnded;
  return moved || read == Progress::kMade;
}

bool TlsRelay::Connection::Connect(FirstRequest::Protocol protocol) {
  using enum FirstRequest::Protocol;
  if (servers_.grpc == nullptr) protocol = kHttp1;
  if (protocol == kGrpc && session_.has_invalid_certificate()) return false;
  // The bounds on gRPC's memory need the counters of a TCP socket.
  auto [own, other] = protocol == kGrpc ? Socket::LoopbackPair() : Socket::LocalPair();
  if (!own) return false;
  server_ = std::move(own);
  --relay_->starting_;
  relay_->loop_.Watch(server_);
  const RemoteClient client{PeerAddressOf(client_.descriptor()), true, session_.certificate_name()};
  if (protocol == kHttp1) {
    servers_.http1(other.Release(), client);
  } else if (protocol == kHttp2) {
    relay_->loop_.Add(NewHttp2Bridge(
        &relay_->loop_, std::move(other), servers_.bodies,
        [http1 = servers_.http1, client](int descriptor) { http1(descriptor, client); }));
  } else {
    grpc_address_ = PeerAddressOf(other.descriptor());
    {
      const MutexLock lock(relay_->mutex_);
      relay_->grpc_clients_[grpc_address_] = client;
    }
    servers_.grpc(other.Release());
  }
  return true;
}

void TlsRelay::Add(int descriptor, Servers servers) {
  if (starting_ < kStartingConnectionsMax) {
    loop_.Add(std::make_unique<Connection>(this, descriptor, std::move(servers)));
  } else {
    close(descriptor);
  }
}

std::optional<RemoteClient> TlsRelay::Find(const std::string& address) const {
  const MutexLock lock(mutex_);
  const auto found = grpc_clients_.find(address);
  return found == grpc_clients_.end() ? std::nullopt : std::optional(found->second);
}

}  // namespace flotilla
