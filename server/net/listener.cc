#include "server/net/listener.h"

#include <fmt/format.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <utility>

#include "server/host/descriptors.h"
#include "server/net/listening_sockets.h"

namespace flotilla {
namespace {

// Until descriptors are looked for again when there are none at all.
constexpr int kPauseMs = 100;
constexpr std::size_t kConnectionsInReserveMax = 8;
// Gives gRPC the time to close a connection that has made room for a new one.
constexpr int kEvictionPauseMs = 2;
constexpr std::size_t kSpareDescriptors = 4;
constexpr int kKeepaliveSeconds = 30;

// Descriptors from this number on are kept for other things.
int ConnectionsBelow(int limit) { return limit - DescriptorReserve(limit); }

}  // namespace

Listener::Listener(std::vector<int> sockets, std::shared_ptr<spdlog::logger> logger, Use use)
    : logger_(std::move(logger)),
      sockets_(std::move(sockets)),
      use_(use),
      wake_(eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC)),
      in_reserve_(kConnectionsInReserveMax) {}

StatusOr<std::unique_ptr<Listener>> Listener::Open(const std::string& address,
                                                   std::string_view flag,
                                                   std::shared_ptr<spdlog::logger> logger,
                                                   Use use) {
  StatusOr<std::vector<int>> sockets = OpenListeningSockets(address);
  std::string why(MessageOf(sockets.status()));
  if (sockets.ok()) {
    std::unique_ptr<Listener> listener(new Listener(*std::move(sockets), std::move(logger), use));
    if (listener->wake_ >= 0) return listener;
    why = std::strerror(errno);
  }
  return Error(
      Reason::kBadRequest,
      fmt::format("cannot listen on {}: {}; set {} to a free port on an address of this machine",
                  address, why, flag));
}

Listener::~Listener() {
  strand_ = nullptr;
  for (const int socket : sockets_) close(socket);
  for (const int spare : spares_) close(spare);
  if (wake_ >= 0) close(wake_);
}

void Listener::Start(Executor& executor, HandOver hand_over) {
  hand_over_ = std::move(hand_over);
  strand_ = executor.NewThreadStrand("accept");
  strand_->Post([this] { Run(); });
}

void Listener::Stop() {
  eventfd_write(wake_, 1);
  // New clients are refused, and do not wait in the backlog.
  for (const int socket : sockets_) shutdown(socket, SHUT_RDWR);
}

void Listener::Run() {
  std::vector<pollfd> polled{{.fd = wake_, .events = POLLIN, .revents = 0}};
  for (const int socket : sockets_)
    polled.push_back({.fd = socket, .events = POLLIN, .revents = 0});
  while (polled[0].revents == 0) {
    if (poll(polled.data(), polled.size(), TakeSpares() ? -1 : kPauseMs) < 0) continue;
    for (std::size_t i = 1; i < polled.size(); ++i) {
      if (polled[i].revents != 0) AcceptFrom(polled[i].fd);
    }
  }
}

bool Listener::TakeSpares() {
  while (use_ == Use::kNative && spares_.size() < kSpareDescriptors) {
    const int spare = eventfd(0, EFD_CLOEXEC);
    if (spare < 0) return false;
    spares_.push_back(spare);
  }
  return true;
}

void Listener::Pause(int milliseconds) const {
  pollfd stop{.fd = wake_, .events = POLLIN, .revents = 0};
  poll(&stop, 1, milliseconds);
}

void Listener::AcceptFrom(int socket) {
  int taken = accept4(socket, nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC);
  const bool uses_spare = taken < 0 && errno == EMFILE && !spares_.empty();
  if (uses_spare) {
    close(spares_.back());
    spares_.pop_back();
    taken = accept4(socket, nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC);
  }
  if (taken < 0) {
    if (errno != EMFILE && errno != ENFILE && errno != ENOBUFS && errno != ENOMEM) return;
    Refuse(true);
    // The connection still waits, and would be found again at once.
    Pause(kPauseMs);
    return;
  }
  if (use_ != Use::kHttp && (uses_spare || taken >= ConnectionsBelow(DescriptorLimit()))) {
    Refuse(uses_spare);
    if (use_ != Use::kNative) {
      close(taken);
      return;
    }
    in_reserve_.Add(taken);
    Pause(kEvictionPauseMs);
  } else if (std::exchange(refusing_, false)) {
    logger_->info("connections are accepted again");
  }
  const int on = 1;
  setsockopt(taken, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
  setsockopt(taken, SOL_SOCKET, SO_KEEPALIVE, &on, sizeof on);
  for (const int option : {TCP_KEEPIDLE, TCP_KEEPINTVL}) {
    setsockopt(taken, IPPROTO_TCP, option, &kKeepaliveSeconds, sizeof kKeepaliveSeconds);
  }
  hand_over_(taken);
}

void Listener::Refuse(bool out_of_descriptors) {
  if (std::exchange(refusing_, true)) return;
  const int limit = DescriptorLimit();
  logger_->error(
      "{} of {} file descriptors are in use{}: new connections are refused until some are closed, "
      "except a few for kvctl; "
      "raise the open-file limit (`ulimit -Hn`, LimitNOFILE=), or use fewer connections",
      out_of_descriptors ? limit : ConnectionsBelow(limit), limit,
      out_of_descriptors ? "" : ", and the rest are reserved for WAL and data files");
}

}  // namespace flotilla
