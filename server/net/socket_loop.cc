#include "server/net/socket_loop.h"

#include <fcntl.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <span>

#include "base/check.h"
#include "base/turn.h"

namespace flotilla {
namespace {

constexpr int kStreamSocket = SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC;
constexpr std::chrono::milliseconds kPumpSweepPeriod(1000);
// It bounds what pumps have read but not yet passed on.
constexpr int kPumpsInTurnMax = 32;

Socket::Transfer TransferOf(ssize_t count) {
  if (count > 0) return {Socket::Progress::kMade, static_cast<std::size_t>(count)};
  return {count < 0 && errno == EAGAIN ? Socket::Progress::kBlocked : Socket::Progress::kEnded};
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

Socket::Transfer Socket::ReadSome(std::span<char> block) const {
  return TransferOf(recv(descriptor_, block.data(), block.size(), MSG_DONTWAIT));
}

Socket::Transfer Socket::WriteSome(std::string_view data) const {
  return TransferOf(send(descriptor_, data.data(), data.size(), MSG_DONTWAIT | MSG_NOSIGNAL));
}

void Socket::EndWrites() const { shutdown(descriptor_, SHUT_WR); }

Socket::Progress Socket::Read(std::string& out) const {
  std::array<char, 16 << 10> block{};
  const auto [progress, bytes] = ReadSome(block);
  out.append(block.data(), bytes);
  return progress;
}

Socket::Progress Socket::Write(std::string& data) const {
  const auto [progress, bytes] = WriteSome(data);
  data.erase(0, bytes);
  return progress;
}

SocketLoop::SocketLoop(std::string_view name, Executor& executor, const Clock* clock)
    : clock_(clock),
      poller_(epoll_create1(EPOLL_CLOEXEC)),
      wake_(eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC)),
      strand_(executor.NewThreadStrand(name)) {
  epoll_event event{.events = EPOLLIN | EPOLLET, .data = {.u64 = 0}};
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
  Interrupt();
}

void SocketLoop::Wake(PumpId pump) {
  const MutexLock lock(mutex_);
  woken_.push_back(pump);
  Interrupt();
}

void SocketLoop::Stop() {
  const MutexLock lock(mutex_);
  stopped_ = true;
  Interrupt();
}

void SocketLoop::Interrupt() {
  if (std::exchange(sleeping_, false)) eventfd_write(wake_, 1);
}

void SocketLoop::Watch(const Socket& socket) const {
  epoll_event event{.events = EPOLLIN | EPOLLOUT | EPOLLRDHUP | EPOLLET, .data = {.u64 = running_}};
  // If the kernel has no room for it, the pump finds its connection ended.
  if (epoll_ctl(poller_, EPOLL_CTL_ADD, socket.descriptor(), &event) != 0)
    shutdown(socket.descriptor(), SHUT_RDWR);
}

void SocketLoop::Forget(const Socket& socket) const {
  epoll_ctl(poller_, EPOLL_CTL_DEL, socket.descriptor(), nullptr);
}

bool SocketLoop::Collect() {
  const MutexLock lock(mutex_);
  sleeping_ = false;
  for (std::unique_ptr<Pump>& pump : std::exchange(added_, {})) {
    pumps_[++last_id_] = std::move(pump);
    ready_.try_emplace(last_id_);
  }
  for (const PumpId id : woken_) ready_.try_emplace(id);
  woken_.clear();
  return !stopped_;
}

void SocketLoop::RunReady() {
  std::map<PumpId, Events> ready = std::exchange(ready_, {});
  for (auto next = ready.begin(); next != ready.end();) {
    const GatheringTurn turn;
    const MonoTime now = clock_->Now();
    for (int runs = 0; runs < kPumpsInTurnMax && next != ready.end(); ++runs, ++next) {
      auto& [id, events] = *next;
      const auto pump = pumps_.find(id);
      if (pump == pumps_.end()) continue;
      running_ = events.pump = id;
      events.now = now;
      const Pump::Result result = pump->second->Run(events);
      if (result == Pump::Result::kMoved) ready_.try_emplace(id);
      if (result == Pump::Result::kDone) pumps_.erase(pump);
    }
  }
}

void SocketLoop::Poll() {
  int timeout_ms = 0;
  {
    const MutexLock lock(mutex_);
    sleeping_ = ready_.empty() && added_.empty() && woken_.empty() && !stopped_;
    if (sleeping_) timeout_ms = pumps_.empty() ? -1 : static_cast<int>(kPumpSweepPeriod.count());
  }
  std::array<epoll_event, 256> events;
  const int count = epoll_wait(poller_, events.data(), events.size(), timeout_ms);
  for (const epoll_event& event : std::span(events).first(std::max(count, 0))) {
    Events& ready = ready_[PumpId{event.data.u64}];
    ready.readable |= (event.events & ~EPOLLOUT) != 0;
    ready.hung_up |= (event.events & ~(EPOLLIN | EPOLLOUT)) != 0;
  }
}

void SocketLoop::Run() {
  for (MonoTime sweep_at; Collect(); Poll()) {
    if (const MonoTime now = clock_->Now(); now >= sweep_at) {
      sweep_at = now + kPumpSweepPeriod;
      for (const auto& [id, pump] : pumps_) ready_[id].is_sweep = true;
    }
    RunReady();
  }
  pumps_.clear();
}

}  // namespace flotilla
