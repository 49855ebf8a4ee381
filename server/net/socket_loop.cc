#include "server/net/socket_loop.h"

#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <span>

#include "base/check.h"

namespace flotilla {
namespace {

constexpr int kStreamSocket = SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC;
constexpr int kLoopbackAcceptMs = 100;
constexpr std::chrono::milliseconds kPumpSweepPeriod(1000);
constexpr int kPumpRunsInRowMax = 16;

Socket::Progress ProgressOfTransfer(ssize_t count) {
  if (count > 0) return Socket::Progress::kMade;
  return count < 0 && errno == EAGAIN ? Socket::Progress::kBlocked : Socket::Progress::kEnded;
}

// Binds a new socket to a free port on loopback.
Socket OnLoopback(sockaddr_in& address) {
  Socket bound(socket(AF_INET, kStreamSocket, 0));
  address = {
      .sin_family = AF_INET, .sin_port = 0, .sin_addr = {htonl(INADDR_LOOPBACK)}, .sin_zero = {}};
  auto* const name = reinterpret_cast<sockaddr*>(&address);
  socklen_t size = sizeof address;
  const int on = 1;
  if (!bound || bind(bound.descriptor(), name, size) != 0 ||
      getsockname(bound.descriptor(), name, &size) != 0 ||
      setsockopt(bound.descriptor(), IPPROTO_TCP, TCP_NODELAY, &on, sizeof on) != 0) {
    return Socket();
  }
  return bound;
}

}  // namespace

Socket::~Socket() {
  if (descriptor_ >= 0) close(descriptor_);
}

Socket Socket::DuplicateOf(int descriptor) { return Socket(fcntl(descriptor, F_DUPFD_CLOEXEC, 0)); }

std::pair<Socket, Socket> Socket::LocalPair() {
  std::array<int, 2> ends{};
  if (socketpair(AF_UNIX, kStreamSocket, 0, ends.data()) != 0) return {Socket(), Socket()};
  return {Socket(ends[0]), Socket(ends[1])};
}

std::pair<Socket, Socket> Socket::LoopbackPair() {
  sockaddr_in server{};
  sockaddr_in client{};
  const Socket listening = OnLoopback(server);
  Socket first = OnLoopback(client);
  pollfd pending{.fd = listening.descriptor(), .events = POLLIN, .revents = 0};
  if (!listening || !first || listen(listening.descriptor(), 1) != 0 ||
      (connect(first.descriptor(), reinterpret_cast<sockaddr*>(&server), sizeof server) != 0 &&
       errno != EINPROGRESS) ||
      poll(&pending, 1, kLoopbackAcceptMs) != 1) {
    return {Socket(), Socket()};
  }
  sockaddr_in peer{};
  socklen_t size = sizeof peer;
  Socket second(accept4(listening.descriptor(), reinterpret_cast<sockaddr*>(&peer), &size,
                        SOCK_NONBLOCK | SOCK_CLOEXEC));
  // Another process may have been quicker.
  if (!second || peer.sin_port != client.sin_port ||
      peer.sin_addr.s_addr != client.sin_addr.s_addr) {
    return {Socket(), Socket()};
  }
  return {std::move(first), std::move(second)};
}

Socket::Progress Socket::Read(std::string& out) const {
  std::array<char, 16 << 10> block{};
  const ssize_t count = recv(descriptor_, block.data(), block.size(), 0);
  const Progress progress = ProgressOfTransfer(count);
  if (count > 0) out.append(block.data(), static_cast<std::size_t>(count));
  return progress;
}

Socket::Progress Socket::Write(std::string& data) const {
  const ssize_t count = send(descriptor_, data.data(), data.size(), MSG_NOSIGNAL);
  if (count > 0) data.erase(0, static_cast<std::size_t>(count));
  return ProgressOfTransfer(count);
}

SocketLoop::SocketLoop(Executor& executor, const Clock* clock)
    : clock_(clock),
      poller_(epoll_create1(EPOLL_CLOEXEC)),
      wake_(eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC)),
      strand_(executor.NewThreadStrand("relay")) {
  epoll_event event{.events = EPOLLIN, .data = {.u64 = 0}};
  CHECK_EQ(epoll_ctl(poller_, EPOLL_CTL_ADD, wake_, &event), 0);
  strand_->Post([this] { Run(); });
}

SocketLoop::~SocketLoop() {
  strand_ = nullptr;
  close(wake_);
  close(poller_);
}

void SocketLoop::Add(std::unique_ptr<Pump> pump) {
  const MutexLock lock(mutex_);
  if (!stopped_) added_.push_back(std::move(pump));
  eventfd_write(wake_, 1);
}

void SocketLoop::Watch(const Socket& socket) const {
  epoll_event event{.events = EPOLLIN | EPOLLOUT | EPOLLRDHUP | EPOLLET, .data = {.u64 = running_}};
  // If the kernel has no room for it, the sweep still runs the pump.
  epoll_ctl(poller_, EPOLL_CTL_ADD, socket.descriptor(), &event);
}

void SocketLoop::Stop() {
  const MutexLock lock(mutex_);
  stopped_ = true;
  eventfd_write(wake_, 1);
}

bool SocketLoop::Collect() {
  const MutexLock lock(mutex_);
  eventfd_t ignored = 0;
  eventfd_read(wake_, &ignored);
  for (std::unique_ptr<Pump>& pump : std::exchange(added_, {})) {
    pumps_[++last_id_] = std::move(pump);
    ready_.insert(last_id_);
  }
  return !stopped_;
}

void SocketLoop::RunReady() {
  for (const std::uint64_t id : std::exchange(ready_, {})) {
    const auto pump = pumps_.find(id);
    if (pump == pumps_.end()) continue;
    running_ = id;
    const MonoTime now = clock_->Now();
    Pump::Result result = Pump::Result::kMoved;
    for (int runs = 0; runs < kPumpRunsInRowMax && result == Pump::Result::kMoved; ++runs) {
      result = pump->second->Run(now);
    }
    if (result == Pump::Result::kMoved) ready_.insert(id);
    if (result == Pump::Result::kDone) pumps_.erase(pump);
  }
}

void SocketLoop::Run() {
  std::array<epoll_event, 256> events{};
  for (MonoTime sweep_at; Collect();) {
    if (clock_->Now() >= sweep_at) {
      sweep_at = clock_->Now() + kPumpSweepPeriod;
      for (const auto& [id, pump] : pumps_) ready_.insert(id);
    }
    RunReady();
    const auto idle_ms = static_cast<int>(pumps_.empty() ? -1 : kPumpSweepPeriod.count());
    const int count =
        epoll_wait(poller_, events.data(), events.size(), ready_.empty() ? idle_ms : 0);
    for (const epoll_event& event : std::span(events).first(std::max(count, 0))) {
      ready_.insert(std::uint64_t{event.data.u64});
    }
  }
  pumps_.clear();
}

}  // namespace flotilla
