#include "raft/transport/direct/socket.h"

#include <absl/strings/str_replace.h>
#include <fcntl.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <unistd.h>

#include <array>
#include <cerrno>

namespace flotilla::raft {
namespace {

constexpr time_t kSetUpSeconds = 5;
// The stream's keep-alives notice a lost peer sooner. These notice that only this connection is
// lost, as when a firewall has forgotten it.
constexpr int kProbeSeconds = 2;
constexpr int kUnacknowledgedMsMax = 5000;

template <class Value>
void SetSocketOption(int descriptor, int level, int name, Value value) {
  setsockopt(descriptor, level, name, &value, sizeof value);
}

void SetSocketTimeouts(int descriptor, time_t seconds) {
  for (const int name : {SO_RCVTIMEO, SO_SNDTIMEO}) {
    SetSocketOption(descriptor, SOL_SOCKET, name, timeval{.tv_sec = seconds, .tv_usec = 0});
  }
}

}  // namespace

DirectSocket::DirectSocket(int descriptor) : descriptor_(descriptor) {
  fcntl(descriptor_, F_SETFL, 0);
  SetSocketOption(descriptor_, IPPROTO_TCP, TCP_NODELAY, 1);
  SetSocketOption(descriptor_, SOL_SOCKET, SO_KEEPALIVE, 1);
  SetSocketOption(descriptor_, IPPROTO_TCP, TCP_KEEPIDLE, kProbeSeconds);
  SetSocketOption(descriptor_, IPPROTO_TCP, TCP_KEEPINTVL, kProbeSeconds);
  SetSocketOption(descriptor_, IPPROTO_TCP, TCP_USER_TIMEOUT, kUnacknowledgedMsMax);
  SetSocketTimeouts(descriptor_, kSetUpSeconds);
}

DirectSocket::~DirectSocket() {
  if (descriptor_ >= 0) close(descriptor_);
}

int DirectSocket::OpenFor(const std::string& peer) {
  return socket(peer.starts_with("ipv6:") ? AF_INET6 : AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
}

bool DirectSocket::Connect(const std::string& peer) const {
  const std::string address =
      absl::StrReplaceAll(peer.substr(peer.find(':') + 1),
                          {{"%5B", ""}, {"%5D", ""}, {"[", ""}, {"]", ""}, {"%25", "%"}});
  const std::size_t colon = address.rfind(':');
  if (colon == std::string::npos) return false;
  addrinfo hints{};
  hints.ai_flags = AI_NUMERICHOST | AI_NUMERICSERV;
  hints.ai_socktype = SOCK_STREAM;
  addrinfo* found = nullptr;
  const std::string host = address.substr(0, colon);
  if (getaddrinfo(host.c_str(), address.c_str() + colon + 1, &hints, &found) != 0) return false;
  const bool connected = connect(descriptor_, found->ai_addr, found->ai_addrlen) == 0;
  freeaddrinfo(found);
  return connected;
}

void DirectSocket::EndSetUp() const { SetSocketTimeouts(descriptor_, 0); }

bool DirectSocket::Send(std::string_view bytes) const {
  while (!bytes.empty()) {
    const ssize_t sent = send(descriptor_, bytes.data(), bytes.size(), MSG_NOSIGNAL);
    if (sent < 0 && errno != EINTR) return false;
    if (sent > 0) bytes.remove_prefix(static_cast<std::size_t>(sent));
  }
  return true;
}

std::optional<std::size_t> DirectSocket::TrySend(std::string_view bytes) const {
  const ssize_t sent = send(descriptor_, bytes.data(), bytes.size(), MSG_NOSIGNAL | MSG_DONTWAIT);
  if (sent >= 0) return static_cast<std::size_t>(sent);
  if (errno == EAGAIN || errno == EINTR) return 0;
  return std::nullopt;
}

std::string_view DirectSocket::ReceiveWith(std::span<char> buffer, int flags) const {
  ssize_t received = 0;
  do {
    received = recv(descriptor_, buffer.data(), buffer.size(), flags);
  } while (received < 0 && errno == EINTR);
  return {buffer.data(), received > 0 ? static_cast<std::size_t>(received) : 0};
}

std::string_view DirectSocket::Receive(std::span<char> buffer) const {
  return ReceiveWith(buffer, 0);
}

std::string_view DirectSocket::TryReceive(std::span<char> buffer) const {
  return ReceiveWith(buffer, MSG_DONTWAIT);
}

bool DirectSocket::WaitForEnd(int wake) const {
  std::array<pollfd, 2> polled{{{descriptor_, POLLIN, 0}, {wake, POLLIN, 0}}};
  if (poll(polled.data(), polled.size(), -1) < 0) return errno != EINTR;
  eventfd_t ignored = 0;
  if (polled[1].revents != 0) eventfd_read(wake, &ignored);
  return polled[0].revents != 0;
}

void DirectSocket::Shutdown() const { shutdown(descriptor_, SHUT_RDWR); }

}  // namespace flotilla::raft
