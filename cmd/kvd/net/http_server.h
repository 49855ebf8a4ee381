// HttpServer: /healthz, /readyz and /metrics, by libmicrohttpd on threads of its own.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <string_view>

#include "base/certificates.h"
#include "base/status.h"

namespace flotilla {

class HttpServer {
 public:
  struct Page {
    int code = 200;
    std::string type = "text/plain; charset=utf-8";
    std::string body;
  };
  struct Request {
    // It is one of the server's own literals.
    std::string_view path;
    std::string address = {};
    bool tls = false;
    // The client's certificates as PEM. They are not verified yet.
    std::string chain = {};
    std::string authorization = {};
  };
  struct Pages {
    std::function<Page()> healthz;
    std::function<Page()> readyz;
    std::function<Page()> metrics;
    // Decides about every page but the two probes. It may block.
    std::function<Status(const Request&)> admit = nullptr;
  };

  // `address` is as for OpenListeningSockets(). The error names the address and the system's
  // reason.
  static StatusOr<std::unique_ptr<HttpServer>> Start(const std::string& address, Pages pages);
  // A server that gets its connections from Accept(). Unless it serves `plaintext`, it responds to
  // such requests with 400.
  static StatusOr<std::unique_ptr<HttpServer>> StartWithoutPort(Pages pages, bool plaintext);
  ~HttpServer();

  // For later TLS connections. Any thread may call this and the next two.
  Status UseCertificate(std::shared_ptr<const TlsMaterial> material);
  // Takes over the descriptor.
  void Accept(int descriptor, bool tls);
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
