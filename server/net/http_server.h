// HttpServer: /healthz, /readyz, /metrics and the console, by libmicrohttpd on threads of its own.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/status.h"
#include "server/net/remote_client.h"

namespace flotilla {

class HttpServer {
 public:
  struct Page {
    int code = 200;
    std::string type = "text/plain; charset=utf-8";
    std::string body;
    std::vector<std::pair<const char*, const char*>> headers = {};
  };
  struct Request {
    // For Pages::admit, it is one of the server's own literals.
    std::string_view path;
    RemoteClient client = {};
    std::string authorization = {};
    std::string_view method = {};
    std::string_view host = {};
    bool accepts_gzip = false;
    std::map<std::string, std::string> arguments = {};
  };
  struct Pages {
    std::function<Page()> healthz;
    std::function<Page()> readyz;
    std::function<Page()> metrics;
    std::function<Page()> strands = nullptr;
    // Decides about /metrics and /debug/strands. It may block.
    std::function<Status(const Request&)> admit = nullptr;
    // Serves further paths, and checks their access itself. It may block.
    std::function<std::optional<Page>(const Request&)> other = nullptr;
  };

  // The HTTP status code for an error.
  static int CodeOf(const Status& error);

  // `address` is as for OpenListeningSockets(). The error names the address and the system's
  // reason.
  static StatusOr<std::unique_ptr<HttpServer>> Start(const std::string& address, Pages pages);
  // A server that gets its connections from Accept(). Unless it serves `plaintext`, it responds to
  // such requests with 400.
  static StatusOr<std::unique_ptr<HttpServer>> StartWithoutPort(Pages pages, bool plaintext);
  ~HttpServer();

  // Takes over the descriptor. Any thread may call this and the next.
  void Accept(int descriptor, const RemoteClient& client);
  // Waits for the requests in progress, and serves no more.
  void Stop();

  // Where it listens.
  int port() const;

 private:
  struct Impl;
  explicit HttpServer(std::unique_ptr<Impl> impl);
  std::unique_ptr<Impl> impl_;
};

}  // namespace flotilla
