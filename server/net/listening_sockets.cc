#include "server/net/listening_sockets.h"

#include <netdb.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

namespace flotilla {
namespace {

constexpr int kListenBacklog = 1024;

union SocketAddress {
  sockaddr_in6 v6;  // first, so that {} zeroes all of the union
  sockaddr_in v4;
  sockaddr any;
};

StatusOr<std::vector<SocketAddress>> ResolveListenAddress(const std::string& address) {
  const std::size_t colon = address.rfind(':');
  std::string host = address.substr(0, colon);
  if (host.starts_with('[') && host.ends_with(']')) host = host.substr(1, host.size() - 2);
  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  hints.ai_flags = AI_PASSIVE;
  addrinfo* found = nullptr;
  // Without a host name getaddrinfo() returns the wildcard addresses of both families.
  const char* const name = host.empty() || host == "::" ? nullptr : host.c_str();
  const int failed = getaddrinfo(name, address.substr(colon + 1).c_str(), &hints, &found);
  if (failed != 0) return Error(Reason::kBadRequest, gai_strerror(failed));
  std::vector<SocketAddress> addresses;
  for (const addrinfo* one = found; one != nullptr; one = one->ai_next) {
    SocketAddress next{};
    std::memcpy(&next, one->ai_addr, std::min<std::size_t>(one->ai_addrlen, sizeof next));
    const bool repeated = std::ranges::any_of(addresses, [&](const SocketAddress& earlier) {
      return std::memcmp(&earlier.v6, &next.v6, sizeof next.v6) == 0;
    });
    if (!repeated) addresses.push_back(next);
  }
  freeaddrinfo(found);
  return addresses;
}

// Returns -1 and sets errno on an error.
int BindAndListen(const SocketAddress& address) {
  const int opened = socket(address.any.sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  if (opened < 0) return -1;
  const bool v6 = address.any.sa_family == AF_INET6;
  const int on = 1;
  setsockopt(opened, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
  if (v6) setsockopt(opened, IPPROTO_IPV6, IPV6_V6ONLY, &on, sizeof on);
  if (bind(opened, &address.any, v6 ? sizeof address.v6 : sizeof address.v4) == 0 &&
      listen(opened, kListenBacklog) == 0) {
    return opened;
  }
  const int error = errno;
  close(opened);
  errno = error;
  return -1;
}

}  // namespace

StatusOr<std::vector<int>> OpenListeningSockets(const std::string& address) {
  ASSIGN_OR_RETURN(std::vector<SocketAddress> addresses, ResolveListenAddress(address));
  std::vector<int> sockets;
  int error = EADDRNOTAVAIL;
  for (SocketAddress& one : addresses) {
    if (!sockets.empty()) {
      in_port_t& port = one.any.sa_family == AF_INET6 ? one.v6.sin6_port : one.v4.sin_port;
      port = htons(static_cast<std::uint16_t>(PortOfSocket(sockets.front())));
    }
    const int socket = BindAndListen(one);
    if (socket >= 0) {
      sockets.push_back(socket);
      continue;
    }
    error = errno;
    // Some clients of this name would reach the other process.
    if (error == EADDRINUSE) break;
  }
  if (!sockets.empty() && error != EADDRINUSE) return sockets;
  for (const int socket : sockets) close(socket);
  return Error(Reason::kBadRequest, std::strerror(error));
}

int PortOfSocket(int socket) {
  SocketAddress bound{};
  socklen_t length = sizeof bound;
  if (getsockname(socket, &bound.any, &length) != 0) return 0;
  return ntohs(bound.any.sa_family == AF_INET6 ? bound.v6.sin6_port : bound.v4.sin_port);
}

}  // namespace flotilla
