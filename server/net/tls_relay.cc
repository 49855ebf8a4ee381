#include "server/net/tls_relay.h"

#include <unistd.h>

#include <array>
#include <memory>
#include <optional>
#include <utility>

#include "server/net/greeting.h"

namespace flotilla {
namespace {

constexpr std::size_t kStartingConnectionsMax = 4096;
// A client has this long to finish the handshake and begin a request. It has the shorter time once
// a quarter of kStartingConnectionsMax is in use, so that silent clients cannot shut others out.
constexpr Duration kRelayStartTime = std::chrono::seconds(10);
constexpr Duration kCrowdedRelayStartTime = std::chrono::seconds(2);
// A client that takes nothing for this long is disconnected.
constexpr Duration kRelayStallTime = std::chrono::seconds(120);

}  // namespace

class TlsRelay::Connection final : public SocketLoop::Pump {
 public:
  Connection(TlsRelay* relay, int descriptor, Servers servers)
      : relay_(relay),
        servers_(std::move(servers)),
        client_(Socket(descriptor),
                std::make_unique<TlsSession>(descriptor, *relay->tls_->context(),
                                             &relay->tls_->clients(),
                                             /*offers_http2=*/servers_.http2 != nullptr)) {
    ++relay_->starting_;
  }
  ~Connection() override {
    if (!server_) --relay_->starting_;
  }
  Connection(const Connection&) = delete;
  Connection& operator=(const Connection&) = delete;

  Result Run(const SocketLoop::Events& events) override;

 private:
  using Progress = Socket::Progress;

  // Finds the server of the connection.
  Result Start(MonoTime now);
  // These return whether they have moved any bytes.
  bool ReadClient();
  bool ExchangeWithServer();

  TlsRelay* const relay_;
  const Servers servers_;
  std::optional<OpenCount::Entry> entry_;
  ClientSocket client_;
  Socket server_;
  std::string to_server_;
  std::string to_client_;
  // The time of the first run, and later the last at which the client kept up.
  std::optional<MonoTime> since_;
  bool established_ = false;
  bool client_ended_ = false;
  bool server_ended_ = false;
};

SocketLoop::Pump::Result TlsRelay::Connection::Start(MonoTime now) {
  if (!since_) {
    since_ = now;
    relay_->loop_.Watch(client_.socket());
  }
  TlsSession& session = *client_.tls();
  const Progress handshake = established_ ? Progress::kMade : session.Handshake();
  if (handshake == Progress::kEnded) return Result::kDone;
  established_ = handshake == Progress::kMade;
  // A client that has offered no protocol may still use HTTP/2.
  const bool moved = established_ && !session.chose_http2() && ReadClient();
  if (established_ && servers_.http2 && (session.chose_http2() || BeginsWithHttp2(to_server_))) {
    relay_->loop_.Forget(client_.socket());
    servers_.http2(std::move(client_), std::move(to_server_));
    return Result::kDone;
  }
  if (to_server_.empty() || to_server_.size() < GreetingBytes(to_server_)) {
    const bool crowded = relay_->starting_ > kStartingConnectionsMax / 4;
    if (client_ended_ || now >= *since_ + (crowded ? kCrowdedRelayStartTime : kRelayStartTime))
      return Result::kDone;
    return moved ? Result::kMoved : Result::kBlocked;
  }
  auto [own, other] = Socket::LocalPair();
  if (!own) return Result::kDone;
  server_ = std::move(own);
  --relay_->starting_;
  entry_.emplace(&relay_->relayed_);
  relay_->loop_.Watch(server_);
  servers_.http1(other.Release(), client_.Identify());
  return Result::kMoved;
}

SocketLoop::Pump::Result TlsRelay::Connection::Run(const SocketLoop::Events& events) {
  if (!server_) return Start(events.now);
  bool moved = ReadClient();
  moved |= ExchangeWithServer();
  const std::size_t unsent = to_client_.size();
  if (client_.WriteAll(to_client_) == Progress::kEnded) return Result::kDone;
  const bool written = to_client_.size() < unsent;
  if (to_client_.empty() || written) since_ = events.now;
  if (events.now >= *since_ + kRelayStallTime) return Result::kDone;
  if (server_ended_ && to_client_.empty()) {
    client_.EndWrites();
    return Result::kDone;
  }
  return moved || written ? Result::kMoved : Result::kBlocked;
}

bool TlsRelay::Connection::ReadClient() {
  if (client_ended_ || to_server_.size() >= SocketLoop::kBufferBytes) return false;
  std::array<char, SSL3_RT_MAX_PLAIN_LENGTH> record{};
  const auto [progress, bytes] = client_.Read(record);
  to_server_.append(record.data(), bytes);
  client_ended_ = progress == Progress::kEnded;
  return progress != Progress::kBlocked;
}

bool TlsRelay::Connection::ExchangeWithServer() {
  bool moved = false;
  if (!to_server_.empty()) {
    const Progress written = server_.Write(to_server_);
    // The server may have responded before it closed.
    if (written == Progress::kEnded) to_server_.clear();
    moved = written != Progress::kBlocked;
  }
  if (client_ended_ && to_server_.empty()) server_.EndWrites();
  if (server_ended_ || to_client_.size() >= SocketLoop::kBufferBytes) return moved;
  const Progress read = server_.Read(to_client_);
  server_ended_ = read == Progress::kEnded;
  return moved || read == Progress::kMade;
}

void TlsRelay::Add(int descriptor, Servers servers) {
  if (starting_ < kStartingConnectionsMax) {
    loop_.Add(std::make_unique<Connection>(this, descriptor, std::move(servers)));
  } else {
    close(descriptor);
  }
}

}  // namespace flotilla
