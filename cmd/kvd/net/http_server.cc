#include "cmd/kvd/net/http_server.h"

#include <fmt/format.h>
#include <microhttpd.h>

#include <string_view>
#include <utility>
#include <vector>

#include "cmd/kvd/net/listening_sockets.h"

namespace flotilla {

struct HttpServer::Impl {
  ~Impl() {
    for (MHD_Daemon* const daemon : daemons) MHD_stop_daemon(daemon);
  }

  Pages pages;
  int port = 0;
  std::vector<MHD_Daemon*> daemons;  // one for each listening socket, which it owns
};

namespace {

// Each connection has a thread, so that a slow page holds up no other.
constexpr unsigned kHttpConnectionsMax = 64;
constexpr unsigned kHttpIdleSeconds = 3;

HttpServer::Page PageFor(const HttpServer::Pages& pages, std::string_view method,
                         std::string_view path) {
  const auto* const page = path == "/healthz"   ? &pages.healthz
                           : path == "/readyz"  ? &pages.readyz
                           : path == "/metrics" ? &pages.metrics
                                                : nullptr;
  if (page == nullptr) {
    return {.code = 404, .body = "not found; the pages are /healthz, /readyz and /metrics\n"};
  }
  if (method != "GET" && method != "HEAD") {
    return {.code = 405, .body = "method not allowed; use GET or HEAD\n"};
  }
  return (*page)();
}

// Responds as soon as the headers have arrived, and closes the connection.
MHD_Result Serve(void* pages, MHD_Connection* connection, const char* path, const char* method,
                 const char* /*version*/, const char* /*body*/, std::size_t* /*body_bytes*/,
                 void** /*state*/) {
  HttpServer::Page page = PageFor(*static_cast<const HttpServer::Pages*>(pages), method, path);
  MHD_Response* const response =
      MHD_create_response_from_buffer(page.body.size(), page.body.data(), MHD_RESPMEM_MUST_COPY);
  if (response == nullptr) return MHD_NO;
  MHD_add_response_header(response, MHD_HTTP_HEADER_CONTENT_TYPE, page.type.c_str());
  MHD_add_response_header(response, MHD_HTTP_HEADER_CONNECTION, "close");
  const MHD_Result queued =
      MHD_queue_response(connection, static_cast<unsigned>(page.code), response);
  MHD_destroy_response(response);
  return queued;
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
  constexpr unsigned kFlags =
      MHD_USE_POLL_INTERNAL_THREAD | MHD_USE_THREAD_PER_CONNECTION | MHD_USE_ITC;
  for (const int socket : *sockets) {
    MHD_Daemon* const daemon =
        MHD_start_daemon(kFlags, 0, nullptr, nullptr, Serve, &impl->pages, MHD_OPTION_LISTEN_SOCKET,
                         socket, MHD_OPTION_CONNECTION_LIMIT, kHttpConnectionsMax,
                         MHD_OPTION_CONNECTION_TIMEOUT, kHttpIdleSeconds, MHD_OPTION_END);
    if (daemon != nullptr) impl->daemons.push_back(daemon);
  }
  if (impl->daemons.size() < sockets->size()) {
    return CannotServeHttp(address, "no thread or file descriptor is available");
  }
  return std::unique_ptr<HttpServer>(new HttpServer(std::move(impl)));
}

int HttpServer::port() const { return impl_->port; }

HttpServer::~HttpServer() = default;

}  // namespace flotilla
