#include "server/net/connection_counters.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

#include <array>

#include "server/net/pending_connections.h"

namespace flotilla {

void ConnectionCounters::Add(int descriptor) {
  std::string& address = addresses_[descriptor];
  const auto old = descriptors_.find(address);
  if (old != descriptors_.end() && old->second == descriptor) descriptors_.erase(old);
  address = PeerAddressOf(descriptor);
  descriptors_[address] = descriptor;
}

std::uint64_t ConnectionCounters::BytesFrom(const std::string& address) const {
  const auto found = descriptors_.find(address);
  if (found == descriptors_.end() || PeerAddressOf(found->second) != address) return 0;
  // The kernel's tcp_info up to tcpi_bytes_received, which glibc's declaration lacks.
  std::array<std::uint64_t, 17> info{};
  socklen_t size = sizeof info;
  getsockopt(found->second, IPPROTO_TCP, TCP_INFO, info.data(), &size);
  return info.back();
}

}  // namespace flotilla
