#include "server/net/protocol_sniffer.h"

#include <poll.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "base/check.h"

namespace flotilla {
namespace {

constexpr std::size_t kSilentConnectionsMax = 1024;
constexpr Duration kFirstByteTimeout = std::chrono::seconds(10);
constexpr int kSnifferPollMs = 1000;
// The largest TLS record, with its header.
constexpr std::size_t kGreetingBytesMax = 5 + (16 << 10);

}  // namespace

ProtocolSniffer::ProtocolSniffer(Executor& executor, const Clock* clock, Measure measure)
    : clock_(clock),
      measure_(measure),
      wake_(eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC)),
      strand_(executor.NewThreadStrand("sniff")) {
  CHECK_GE(wake_, 0);
  strand_->Post([this] { Run(); });
}

ProtocolSniffer::~ProtocolSniffer() {
  strand_ = nullptr;
  Collect();
  for (const Waiting& one : waiting_) close(one.descriptor);
  close(wake_);
}

void ProtocolSniffer::Add(int descriptor, HandOver hand_over, std::function<void(int)> on_partial) {
  const MutexLock lock(mutex_);
  added_.push_back({descriptor, clock_->Now(), std::move(hand_over), std::move(on_partial)});
  eventfd_write(wake_, 1);
}

void ProtocolSniffer::Stop() {
  const MutexLock lock(mutex_);
  stopped_ = true;
  eventfd_write(wake_, 1);
}

bool ProtocolSniffer::Collect() {
  const MutexLock lock(mutex_);
  eventfd_t ignored = 0;
  eventfd_read(wake_, &ignored);
  for (Waiting& one : std::exchange(added_, {})) waiting_.push_back(std::move(one));
  return !stopped_;
}

bool ProtocolSniffer::Examine(Waiting& one) const {
  std::string greeting(measure_ == nullptr ? 1 : kGreetingBytesMax, '\0');
  const ssize_t count = recv(one.descriptor, greeting.data(), greeting.size(), MSG_PEEK);
  if (count < one.wanted_bytes) {
    close(one.descriptor);
    return true;
  }
  greeting.resize(static_cast<std::size_t>(count));
  const std::size_t needed =
      measure_ == nullptr ? 1 : std::min(measure_(greeting), kGreetingBytesMax);
  const bool complete = greeting.size() >= needed;
  // poll() then reports the connection only when it has that much, or has ended.
  const int wanted = complete ? 1 : static_cast<int>(needed);
  if (std::exchange(one.wanted_bytes, wanted) != wanted) {
    setsockopt(one.descriptor, SOL_SOCKET, SO_RCVLOWAT, &wanted, sizeof wanted);
  }
  if (complete) {
    one.hand_over(one.descriptor, greeting);
  } else if (one.on_partial) {
    std::exchange(one.on_partial, nullptr)(one.descriptor);
  }
  return complete;
}

void ProtocolSniffer::Run() {
  while (Collect()) {
    std::vector<pollfd> polled;
    polled.reserve(waiting_.size() + 1);
    for (const Waiting& one : waiting_) polled.push_back({one.descriptor, POLLIN, 0});
    polled.push_back({wake_, POLLIN, 0});
    if (poll(polled.data(), polled.size(), waiting_.empty() ? -1 : kSnifferPollMs) < 0) continue;
    std::size_t place = 0;
    for (Waiting& one : std::exchange(waiting_, {})) {
      if (polled[place++].revents == 0 || !Examine(one)) waiting_.push_back(std::move(one));
    }
    while (!waiting_.empty() && (waiting_.size() > kSilentConnectionsMax ||
                                 clock_->Now() - waiting_.front().since > kFirstByteTimeout)) {
      close(waiting_.front().descriptor);
      waiting_.pop_front();
    }
  }
}

}  // namespace flotilla
