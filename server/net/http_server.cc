#include "server/net/http_server.h"

#include <fmt/format.h>
#include <microhttpd.h>

#include <algorithm>
#include <string_view>
#include <utility>
#include <vector>

#include "server/net/http_daemons.h"
#include "server/net/listening_sockets.h"

namespace flotilla {

namespace {

// Each connection has a thread, so that a slow page holds up no other.
constexpr unsigned kHttpConnectionsMax = 64;
constexpr unsigned kHttpIdleSeconds = 3;

struct HttpRoute {
  std::string_view path;
  std::function<HttpServer::Page()> HttpServer::Pages::* page;
  bool is_public = false;
};
constexpr HttpRoute kHttpRoutes[] = {{"/healthz", &HttpServer::Pages::healthz, true},
                                     {"/readyz", &HttpServer::Pages::readyz, true},
                                     {"/metrics", &HttpServer::Pages::metrics},
                                     {"/debug/strands", &HttpServer::Pages::strands}};

struct HttpSite {
  HttpServer::Pages pages;
  bool serves_plaintext = true;
  HttpDaemons* daemons = nullptr;
};

HttpServer::Request RequestOf(const HttpSite& site, MHD_Connection* connection,
                              std::string_view method, std::string_view path) {
  HttpServer::Request request{
      .path = path,
      .client = site.daemons->ClientOf(connection),
      .authorization = std::string(HeaderOf(connection, MHD_HTTP_HEADER_AUTHORIZATION)),
      .method = method,
      .host = HeaderOf(connection, MHD_HTTP_HEADER_HOST),
      .accepts_gzip = HeaderOf(connection, MHD_HTTP_HEADER_ACCEPT_ENCODING).find("gzip") !=
                      std::string_view::npos};
  const auto add = [](void* out, MHD_ValueKind, const char* name, const char* value) {
    static_cast<HttpServer::Request*>(out)->arguments[name] = value == nullptr ? "" : value;
    return MHD_YES;
  };
  MHD_get_connection_values(connection, MHD_GET_ARGUMENT_KIND, add, &request);
  return request;
}

HttpServer::Page PageFor(const HttpSite& site, HttpServer::Request request) {
  if (!site.serves_plaintext && !request.client.tls) {
    return {.code = 400, .body = "this port needs TLS: use https\n"};
  }
  const HttpServer::Pages& pages = site.pages;
  const auto* const route = std::ranges::find(kHttpRoutes, request.path, &HttpRoute::path);
  if (route == std::end(kHttpRoutes)) {
    if (pages.other) {
      if (auto page = pages.other(request)) return *std::move(page);
    }
    std::string body = "not found; the pages are";
    for (const HttpRoute& one : kHttpRoutes) body += fmt::format(" {}", one.path);
    return {.code = 404, .body = body + "\n"};
  }
  if (request.method != "GET" && request.method != "HEAD") {
    return {.code = 405, .body = "method not allowed; use GET or HEAD\n"};
  }
  if (!route->is_public && pages.admit) {
    request.path = route->path;
    const Status admitted = pages.admit(request);
    if (!admitted.ok()) {
      HttpServer::Page refusal{.code = HttpServer::CodeOf(admitted),
                               .body = fmt::format("{}\n", MessageOf(admitted))};
      if (absl::IsUnauthenticated(admitted)) {
        refusal.headers.emplace_back(MHD_HTTP_HEADER_WWW_AUTHENTICATE, "Basic realm=\"flotilla\"");
      }
      return refusal;
    }
  }
  return (pages.*route->page)();
}

// Responds as soon as the headers have arrived, and closes the connection.
MHD_Result Serve(void* argument, MHD_Connection* connection, const char* path, const char* method,
                 const char* /*version*/, const char* /*body*/, std::size_t* /*body_bytes*/,
                 void** /*state*/) {
  // The time that a page takes does not count as idle.
  MHD_set_connection_option(connection, MHD_CONNECTION_OPTION_TIMEOUT, 0U);
  const HttpSite& site = *static_cast<const HttpSite*>(argument);
  HttpServer::Page page = PageFor(site, RequestOf(site, connection, method, path));
  MHD_set_connection_option(connection, MHD_CONNECTION_OPTION_TIMEOUT, kHttpIdleSeconds);
  MHD_Response* const response =
      MHD_create_response_from_buffer(page.body.size(), page.body.data(), MHD_RESPMEM_MUST_COPY);
  if (response == nullptr) return MHD_NO;
  MHD_add_response_header(response, MHD_HTTP_HEADER_CONTENT_TYPE, page.type.c_str());
  MHD_add_response_header(response, MHD_HTTP_HEADER_CONNECTION, "close");
  for (const auto& [name, value] : page.headers) MHD_add_response_header(response, name, value);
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

struct HttpServer::Impl {
  Impl(Pages pages, bool plaintext) : site{std::move(pages), plaintext, &daemons} {}

  HttpSite site;
  int port = 0;
  HttpDaemons daemons{{.serve = Serve,
                       .argument = &site,
                       .connections_max = kHttpConnectionsMax,
                       .idle_seconds = kHttpIdleSeconds}};
};

int HttpServer::CodeOf(const Status& error) {
  if (absl::IsInvalidArgument(error)) return MHD_HTTP_BAD_REQUEST;
  if (absl::IsUnauthenticated(error)) return MHD_HTTP_UNAUTHORIZED;
  if (absl::IsPermissionDenied(error)) return MHD_HTTP_FORBIDDEN;
  if (absl::IsNotFound(error)) return MHD_HTTP_NOT_FOUND;
  return absl::IsResourceExhausted(error) ? MHD_HTTP_TOO_MANY_REQUESTS
                                          : MHD_HTTP_SERVICE_UNAVAILABLE;
}

HttpServer::HttpServer(std::unique_ptr<Impl> impl) : impl_(std::move(impl)) {}

StatusOr<std::unique_ptr<HttpServer>> HttpServer::Start(const std::string& address, Pages pages) {
  const StatusOr<std::vector<int>> sockets = OpenListeningSockets(address);
  if (!sockets.ok()) return CannotServeHttp(address, MessageOf(sockets.status()));
  auto impl = std::make_unique<Impl>(std::move(pages), /*plaintext=*/true);
  impl->port = PortOfSocket(sockets->front());
  for (const int socket : *sockets) {
    if (!impl->daemons.Start(socket)) {
      return CannotServeHttp(address, "no thread or file descriptor is available");
    }
  }
  return std::unique_ptr<HttpServer>(new HttpServer(std::move(impl)));
}

StatusOr<std::unique_ptr<HttpServer>> HttpServer::StartWithoutPort(Pages pages, bool plaintext) {
  auto impl = std::make_unique<Impl>(std::move(pages), plaintext);
  if (!impl->daemons.Start()) {
    return Error(Reason::kInternal, "cannot start the HTTP server");
  }
  return std::unique_ptr<HttpServer>(new HttpServer(std::move(impl)));
}

void HttpServer::Accept(int descriptor, const RemoteClient& client) {
  impl_->daemons.Accept(descriptor, client);
}

void HttpServer::Stop() { impl_->daemons.Stop(); }

int HttpServer::port() const { return impl_->port; }

HttpServer::~HttpServer() = default;

}  // namespace flotilla
