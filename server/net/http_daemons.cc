#include "server/net/http_daemons.h"

#include <gnutls/gnutls.h>
#include <sys/socket.h>
#include <unistd.h>

#include <utility>

#include "base/openssl_handles.h"
#include "server/net/pending_connections.h"

namespace flotilla {
namespace {

// Certificates change at most once a second.
constexpr std::size_t kHttpsDaemonsMax = 4;
constexpr char kHttpsVersions[] = "NORMAL:-VERS-ALL:+VERS-TLS1.3:+VERS-TLS1.2";

}  // namespace

int DescriptorOf(MHD_Connection* connection) {
  return MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd;
}

HttpServer::Request RequestOf(MHD_Connection* connection, std::string_view path) {
  HttpServer::Request request{.path = path};
  request.address = PeerAddressOf(DescriptorOf(connection));
  const char* const header =
      MHD_lookup_connection_value(connection, MHD_HEADER_KIND, MHD_HTTP_HEADER_AUTHORIZATION);
  if (header != nullptr) request.authorization = header;
  const auto* const tls = MHD_get_connection_info(connection, MHD_CONNECTION_INFO_GNUTLS_SESSION);
  request.tls = tls != nullptr && tls->tls_session != nullptr;
  if (!request.tls) return request;
  unsigned count = 0;
  const gnutls_datum_t* const chain =
      gnutls_certificate_get_peers(static_cast<gnutls_session_t>(tls->tls_session), &count);
  for (unsigned i = 0; chain != nullptr && i < count; ++i) {
    const unsigned char* der = chain[i].data;
    const openssl::Certificate certificate(d2i_X509(nullptr, &der, chain[i].size));
    if (!certificate) break;
    request.chain += openssl::ToPem(*certificate);
  }
  return request;
}

template <class... More>
HttpDaemons::Daemon HttpDaemons::Start(unsigned flags, void* argument, More... more) const {
  // The console sends up to two keys of 16 KiB in a URL, in hexadecimal.
  constexpr std::size_t kHeaderBytesMax = 96 << 10;
  flags |= MHD_USE_POLL_INTERNAL_THREAD | MHD_USE_THREAD_PER_CONNECTION | MHD_USE_ITC;
  return {MHD_start_daemon(
              flags, 0, nullptr, nullptr, options_.serve, argument, MHD_OPTION_CONNECTION_LIMIT,
              options_.connections_max, MHD_OPTION_CONNECTION_TIMEOUT, options_.idle_seconds,
              MHD_OPTION_CONNECTION_MEMORY_LIMIT, kHeaderBytesMax, MHD_OPTION_NOTIFY_COMPLETED,
              options_.completed, argument, more..., MHD_OPTION_END),
          MHD_stop_daemon};
}

bool HttpDaemons::StartPlaintext(void* argument, int socket) {
  Daemon daemon = socket < 0 ? Start(MHD_USE_NO_LISTEN_SOCKET, argument)
                             : Start(0, argument, MHD_OPTION_LISTEN_SOCKET, socket);
  if (!daemon) return false;
  const MutexLock lock(mutex_);
  daemons_.push_back(std::move(daemon));
  return true;
}

Status HttpDaemons::UseCertificate(void* argument, std::shared_ptr<const TlsMaterial> material) {
  const MutexLock lock(mutex_);
  if (daemons_.empty()) return absl::OkStatus();
  Daemon daemon = Start(MHD_USE_NO_LISTEN_SOCKET | MHD_USE_TLS, argument, MHD_OPTION_HTTPS_MEM_KEY,
                        material->key.c_str(), MHD_OPTION_HTTPS_MEM_CERT, material->chain.c_str(),
                        MHD_OPTION_HTTPS_MEM_TRUST, material->authorities.c_str(),
                        MHD_OPTION_HTTPS_PRIORITIES, kHttpsVersions);
  if (!daemon) {
    return Error(Reason::kBadRequest, MHD_is_feature_supported(MHD_FEATURE_TLS) == MHD_YES
                                          ? "libmicrohttpd cannot use the TLS certificate"
                                          : "libmicrohttpd was built without TLS");
  }
  tls_daemons_.push_back({std::move(material), std::move(daemon)});
  if (tls_daemons_.size() > kHttpsDaemonsMax) tls_daemons_.pop_front();
  return absl::OkStatus();
}

void HttpDaemons::Accept(int descriptor, bool tls) {
  const MutexLock lock(mutex_);
  sockaddr_storage storage{};
  auto* const peer = reinterpret_cast<sockaddr*>(&storage);
  socklen_t size = sizeof storage;
  if ((tls ? tls_daemons_.empty() : daemons_.empty()) ||
      getpeername(descriptor, peer, &size) != 0) {
    close(descriptor);
    return;
  }
  // It closes the descriptor if it fails.
  MHD_add_connection(tls ? tls_daemons_.back().daemon.get() : daemons_.front().get(), descriptor,
                     peer, size);
}

void HttpDaemons::Stop() {
  const MutexLock lock(mutex_);
  daemons_.clear();
  tls_daemons_.clear();
}

}  // namespace flotilla
