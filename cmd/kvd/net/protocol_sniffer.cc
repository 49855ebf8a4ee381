#include "cmd/kvd/net/protocol_sniffer.h"

#include <poll.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <unistd.h>

#include <utility>
#include <vector>

#include "base/check.h"

namespace flotilla {
namespace {

constexpr std::size_t kSilentConnectionsMax = 1024;
constexpr Duration kFirstByteTimeout = std::chrono::seconds(10);
constexpr int kSnifferPollMs = 1000;
// The record type of a TLS handshake. No HTTP request starts with it.
constexpr unsigned char kTlsHandshakeByte = 0x16;

}  // namespace

ProtocolSniffer::ProtocolSniffer(Executor& executor, const Clock* clock)
    : clock_(clock),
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

void ProtocolSniffer::Add(int descriptor, HandOver hand_over) {
  const MutexLock lock(mutex_);
  added_.push_back({descriptor, clock_->Now(), std::move(hand_over)});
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

void ProtocolSniffer::Run() {
  while (Collect()) {
    std::vector<pollfd> polled;
    polled.reserve(waiting_.size() + 1);
    for (const Waiting& one : waiting_) polled.push_back({one.descriptor, POLLIN, 0});
    polled.push_back({wake_, POLLIN, 0});
    if (poll(polled.data(), polled.size(), waiting_.empty() ? -1 : kSnifferPollMs) < 0) continue;
    std::size_t place = 0;
    for (Waiting& one : std::exchange(waiting_, {})) {
      unsigned char first = 0;
      if (polled[place++].revents == 0) {
        waiting_.push_back(std::move(one));
      } else if (recv(one.descriptor, &first, 1, MSG_PEEK) == 1) {
        one.hand_over(one.descriptor, first == kTlsHandshakeByte);
      } else {
        close(one.descriptor);
      }
    }
    while (!waiting_.empty() && (waiting_.size() > kSilentConnectionsMax ||
                                 clock_->Now() - waiting_.front().since > kFirstByteTimeout)) {
      close(waiting_.front().descriptor);
      waiting_.pop_front();
    }
  }
}

}  // namespace flotilla
