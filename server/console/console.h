// Console: the web console's files and its JSON API, which only reads.
//
// It runs on the HTTP server's threads, and blocks them. It sets no cookies, so another site cannot
// act for the user.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <utility>

#include "server/auth/passwords.h"
#include "server/diagnostics/collector.h"
#include "server/net/http_server.h"

namespace flotilla::console {

class Console {
 public:
  struct Options {
    // Shows values even while authentication is off.
    bool values = false;
    // The HTTP port is on a loopback address.
    bool loopback = false;
    Duration timeout = {};
  };
  // The pointers outlive the console's use.
  struct World {
    const Clock* clock = nullptr;
    Node* node = nullptr;
    diagnostics::Collector* collector = nullptr;
    auth::AccessControl* access = nullptr;
    auth::Passwords* passwords = nullptr;
    // Verifies the client's certificate.
    std::function<auth::Credentials(const HttpServer::Request&)> credentials_of;
  };
  Console(Options options, World world) : options_(options), world_(std::move(world)) {}

  // Returns nothing if the path is not the console's.
  std::optional<HttpServer::Page> Serve(const HttpServer::Request& request) const;

 private:
  // `action` is the request's path as a literal, which the audit log needs.
  StatusOr<std::string> Call(std::string_view action, const HttpServer::Request& request) const;
  StatusOr<std::string> Diagnose(const HttpServer::Request& request,
                                 const auth::Permit& permit) const;
  std::string DescribeSession(const std::string& user, const auth::Permit& permit) const;
  bool ShowsValues(const auth::Permit& permit) const {
    return options_.values || permit.enforced();
  }

  const Options options_;
  const World world_;
};

}  // namespace flotilla::console
