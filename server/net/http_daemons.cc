#include "server/net/http_daemons.h"

#include <sys/socket.h>
#include <unistd.h>

#include <utility>

#include "server/net/pending_connections.h"

namespace flotilla {

int DescriptorOf(MHD_Connection* connection) {
  return MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd;
}

std::string_view HeaderOf(MHD_Connection* connection, const char* name) {
  const char* const value = MHD_lookup_connection_value(connection, MHD_HEADER_KIND, name);
  return value == nullptr ? "" : value;
}

bool HttpDaemons::Start(int socket) {
  // The console sends up to two keys of 16 KiB in a URL, in hexadecimal.
  constexpr std::size_t kHeaderBytesMax = 96 << 10;
  const unsigned flags = MHD_USE_POLL_INTERNAL_THREAD | MHD_USE_THREAD_PER_CONNECTION |
                         MHD_USE_ITC | (socket < 0 ? MHD_USE_NO_LISTEN_SOCKET : MHD_NO_FLAG);
  Daemon daemon(MHD_start_daemon(flags, 0, nullptr, nullptr, options_.serve, options_.argument,
                                 MHD_OPTION_CONNECTION_LIMIT, options_.connections_max,
                                 MHD_OPTION_CONNECTION_TIMEOUT, options_.idle_seconds,
                                 MHD_OPTION_CONNECTION_MEMORY_LIMIT, kHeaderBytesMax,
                                 MHD_OPTION_NOTIFY_COMPLETED, options_.completed, options_.argument,
                                 socket < 0 ? MHD_OPTION_END : MHD_OPTION_LISTEN_SOCKET, socket,
                                 MHD_OPTION_END),
                MHD_stop_daemon);
  if (!daemon) return false;
  const MutexLock lock(mutex_);
  daemons_.push_back(std::move(daemon));
  return true;
}

void HttpDaemons::Accept(int descriptor, const RemoteClient& client) {
  const MutexLock lock(mutex_);
  sockaddr_storage storage{};
  auto* const peer = reinterpret_cast<sockaddr*>(&storage);
  socklen_t size = sizeof storage;
  if (daemons_.empty() || getpeername(descriptor, peer, &size) != 0) {
    close(descriptor);
    return;
  }
  clients_[descriptor] = client;
  // It closes the descriptor if it fails.
  MHD_add_connection(daemons_.front().get(), descriptor, peer, size);
}

RemoteClient HttpDaemons::ClientOf(MHD_Connection* connection) const {
  const int descriptor = DescriptorOf(connection);
  const MutexLock lock(mutex_);
  const auto found = clients_.find(descriptor);
  return found != clients_.end() ? found->second : RemoteClient{PeerAddressOf(descriptor)};
}

void HttpDaemons::Stop() {
  // The requests in progress need the lock.
  std::vector<Daemon> stopping;
  const MutexLock lock(mutex_);
  stopping.swap(daemons_);
}

}  // namespace flotilla
