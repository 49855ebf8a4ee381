#include "cmd/kvd/net/http_server.h"

#include <fmt/format.h>
#include <gnutls/gnutls.h>
#include <microhttpd.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <deque>
#include <string_view>
#include <utility>
#include <vector>

#include "base/mutex.h"
#include "base/openssl_handles.h"
#include "cmd/kvd/net/listening_sockets.h"
#include "cmd/kvd/net/pending_connections.h"

namespace flotilla {

struct HttpServer::Impl {
  using Daemon = std::unique_ptr<MHD_Daemon, void (*)(MHD_Daemon*)>;
  // A daemon cannot change its certificate, so each certificate gets one.
  struct TlsDaemon {
    std::shared_ptr<const TlsMaterial> material;
    Daemon daemon;
  };

  Pages pages;
  Pages refusals;
  int port = 0;
  Mutex mutex;
  // One for each listening socket, which it owns, or one without a socket. Empty after Stop().
  std::vector<Daemon> daemons ABSL_GUARDED_BY(mutex);
  // The newest is last. The others finish their requests.
  std::deque<TlsDaemon> tls_daemons ABSL_GUARDED_BY(mutex);
};

namespace {

// Each connection has a thread, so that a slow page holds up no other.
constexpr unsigned kHttpConnectionsMax = 64;
constexpr unsigned kHttpIdleSeconds = 3;
// Certificates change at most once a second.
constexpr std::size_t kHttpsDaemonsMax = 4;
constexpr char kHttpsVersions[] = "NORMAL:-VERS-ALL:+VERS-TLS1.3:+VERS-TLS1.2";

struct HttpRoute {
  std::string_view path;
  std::function<HttpServer::Page()> HttpServer::Pages::* page;
  bool is_public = false;
};
constexpr HttpRoute kHttpRoutes[] = {{"/healthz", &HttpServer::Pages::healthz, true},
                                     {"/readyz", &HttpServer::Pages::readyz, true},
                                     {"/metrics", &HttpServer::Pages::metrics}};

HttpServer::Request RequestOf(MHD_Connection* connection, std::string_view path) {
  HttpServer::Request request{.path = path};
  request.address = PeerAddressOf(
      MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd);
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

unsigned HttpCodeOf(const Status& refusal) {
  if (absl::IsUnauthenticated(refusal)) return MHD_HTTP_UNAUTHORIZED;
  if (absl::IsPermissionDenied(refusal)) return MHD_HTTP_FORBIDDEN;
  return absl::IsResourceExhausted(refusal) ? MHD_HTTP_TOO_MANY_REQUESTS
                                            : MHD_HTTP_SERVICE_UNAVAILABLE;
}

HttpServer::Page PageFor(const HttpServer::Pages& pages, MHD_Connection* connection,
                         std::string_view method, std::string_view path) {
  const auto* const route = std::ranges::find(kHttpRoutes, path, &HttpRoute::path);
  if (route == std::end(kHttpRoutes)) {
    std::string body = "not found; the pages are";
    for (const HttpRoute& one : kHttpRoutes) body += fmt::format(" {}", one.path);
    return {.code = 404, .body = body + "\n"};
  }
  if (method != "GET" && method != "HEAD") {
    return {.code = 405, .body = "method not allowed; use GET or HEAD\n"};
  }
  if (!route->is_public && pages.admit) {
    const Status admitted = pages.admit(RequestOf(connection, route->path));
    if (!admitted.ok()) {
      return {.code = static_cast<int>(HttpCodeOf(admitted)),
              .body = fmt::format("{}\n", MessageOf(admitted))};
    }
  }
  return (pages.*route->page)();
}

// Responds as soon as the headers have arrived, and closes the connection.
MHD_Result Serve(void* pages, MHD_Connection* connection, const char* path, const char* method,
                 const char* /*version*/, const char* /*body*/, std::size_t* /*body_bytes*/,
                 void** /*state*/) {
  HttpServer::Page page =
      PageFor(*static_cast<const HttpServer::Pages*>(pages), connection, method, path);
  MHD_Response* const response =
      MHD_create_response_from_buffer(page.body.size(), page.body.data(), MHD_RESPMEM_MUST_COPY);
  if (response == nullptr) return MHD_NO;
  MHD_add_response_header(response, MHD_HTTP_HEADER_CONTENT_TYPE, page.type.c_str());
  MHD_add_response_header(response, MHD_HTTP_HEADER_CONNECTION, "close");
  if (page.code == MHD_HTTP_UNAUTHORIZED) {
    MHD_add_response_header(response, MHD_HTTP_HEADER_WWW_AUTHENTICATE, "Basic realm=\"flotilla\"");
  }
  const MHD_Result queued =
      MHD_queue_response(connection, static_cast<unsigned>(page.code), response);
  MHD_destroy_response(response);
  return queued;
}

template <class... Options>
std::unique_ptr<MHD_Daemon, void (*)(MHD_Daemon*)> StartHttpDaemon(unsigned flags,
                                                                   HttpServer::Pages* pages,
                                                                   Options... options) {
  flags |= MHD_USE_POLL_INTERNAL_THREAD | MHD_USE_THREAD_PER_CONNECTION | MHD_USE_ITC;
  return {MHD_start_daemon(flags, 0, nullptr, nullptr, Serve, pages, MHD_OPTION_CONNECTION_LIMIT,
                           kHttpConnectionsMax, MHD_OPTION_CONNECTION_TIMEOUT, kHttpIdleSeconds,
                           options..., MHD_OPTION_END),
          MHD_stop_daemon};
}

Status CannotServeHttp(const std::string& address, std::string_view why) {
  return Error(Reason::kBadRequest, fmt::format("cannot serve HTTP on {}: {}; set --http-listen to "
                                                "a free port on an address of this machine",
                                                address, why));
}

}  // namespace

HttpServer::HttpServer(std::unique_ptr<Impl> impl) : impl_(std::move(impl)) {}

StatusOr<std::unique_ptr<HttpServer>> HttpServer::Start(const std::string& address, Pages pages) {
  const StatusOr<std::vector<int>> sockets = OpenListeningSockets(address);
  if (!sockets.ok()) return CannotServeHttp(address, MessageOf(sockets.status()));
  auto impl = std::make_unique<Impl>();
  impl->pages = std::move(pages);
  impl->port = PortOfSocket(sockets->front());
  for (const int socket : *sockets) {
    Impl::Daemon daemon = StartHttpDaemon(0, &impl->pages, MHD_OPTION_LISTEN_SOCKET, socket);
    if (!daemon) return CannotServeHttp(address, "no thread or file descriptor is available");
    const MutexLock lock(impl->mutex);
    impl->daemons.push_back(std::move(daemon));
  }
  return std::unique_ptr<HttpServer>(new HttpServer(std::move(impl)));
}

StatusOr<std::unique_ptr<HttpServer>> HttpServer::StartWithoutPort(Pages pages, bool plaintext) {
  auto impl = std::make_unique<Impl>();
  impl->pages = std::move(pages);
  const auto refuse = [] { return Page{.code = 400, .body = "this port needs TLS: use https\n"}; };
  impl->refusals = {refuse, refuse, refuse};
  Impl::Daemon daemon =
      StartHttpDaemon(MHD_USE_NO_LISTEN_SOCKET, plaintext ? &impl->pages : &impl->refusals);
  if (!daemon) return Error(Reason::kInternal, "cannot start the HTTP server");
  {
    const MutexLock lock(impl->mutex);
    impl->daemons.push_back(std::move(daemon));
  }
  return std::unique_ptr<HttpServer>(new HttpServer(std::move(impl)));
}

Status HttpServer::UseCertificate(std::shared_ptr<const TlsMaterial> material) {
  const MutexLock lock(impl_->mutex);
  if (impl_->daemons.empty()) return absl::OkStatus();
  Impl::Daemon daemon =
      StartHttpDaemon(MHD_USE_NO_LISTEN_SOCKET | MHD_USE_TLS, &impl_->pages,
                      MHD_OPTION_HTTPS_MEM_KEY, material->key.c_str(), MHD_OPTION_HTTPS_MEM_CERT,
                      material->chain.c_str(), MHD_OPTION_HTTPS_MEM_TRUST,
                      material->authorities.c_str(), MHD_OPTION_HTTPS_PRIORITIES, kHttpsVersions);
  if (!daemon) {
    return Error(Reason::kBadRequest, MHD_is_feature_supported(MHD_FEATURE_TLS) == MHD_YES
                                          ? "libmicrohttpd cannot use the TLS certificate"
                                          : "libmicrohttpd was built without TLS");
  }
  impl_->tls_daemons.push_back({std::move(material), std::move(daemon)});
  if (impl_->tls_daemons.size() > kHttpsDaemonsMax) impl_->tls_daemons.pop_front();
  return absl::OkStatus();
}

void HttpServer::Accept(int descriptor, bool tls) {
  const MutexLock lock(impl_->mutex);
  sockaddr_storage storage{};
  auto* const peer = reinterpret_cast<sockaddr*>(&storage);
  socklen_t size = sizeof storage;
  if ((tls ? impl_->tls_daemons.empty() : impl_->daemons.empty()) ||
      getpeername(descriptor, peer, &size) != 0) {
    close(descriptor);
    return;
  }
  // It closes the descriptor if it fails.
  MHD_add_connection(tls ? impl_->tls_daemons.back().daemon.get() : impl_->daemons.front().get(),
                     descriptor, peer, size);
}

void HttpServer::Stop() {
  const MutexLock lock(impl_->mutex);
  impl_->daemons.clear();
  impl_->tls_daemons.clear();
}

int HttpServer::port() const { return impl_->port; }

HttpServer::~HttpServer() = default;

}  // namespace flotilla
